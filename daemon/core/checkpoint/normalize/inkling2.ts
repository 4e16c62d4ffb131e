/** Inkling 2 has names of its own, packed experts, and the queries of all layers outside of them. */

import { isJsonObject } from '../config.ts';
import type { JsonObject } from '../json.ts';
import { asMicroscaled } from '../microscaled.ts';
import { classOf, type Normalizer, renamed, type Tensor } from './rewrite.ts';

const ends: ReadonlyMap<string, string> = new Map([
  ['model.embed.weight', 'model.embed_tokens.weight'],
  ['model.unembed.weight', 'lm_head.weight'],
]);
const QUERY = /^model\.attn_res\.(attn|mlp)_queries\.(\d{1,9})$/;
const EXPERTS = /\.experts\.w(?:13|2)_weight$/;
const CROSS_PASS = 'model.middle_cycle_cross_pass';
// As many as a model may have layers.
const LOOPED_LAYERS_MAX = 1024;

export const inkling2: Normalizer = (tensors, config) => {
  if (!classOf(config).startsWith('Inkling2')) return tensors;
  const named = withPackedExperts(tensors).map((tensor) => {
    const name = usualName(tensor.name);
    return name === tensor.name ? tensor : renamed(tensor, name);
  });
  return withMessageQueries(named, loopStart(config));
};

function usualName(stored: string): string {
  const name = stored.replace(/^model\.llm\./, 'model.');
  const [, branch, number] = QUERY.exec(name) ?? [];
  if (branch === undefined) return ends.get(name) ?? name;
  // Attention in layer 0 has no earlier state to choose from.
  return `model.layers.${Number(number) + (branch === 'attn' ? 1 : 0)}.${branch}_query`;
}

/** The tensors decide: config.json names NVFP4 alone, and hf_quant_config.json has wrong blocks for MXFP8. */
function withPackedExperts(tensors: readonly Tensor[]): Tensor[] {
  const byName = new Map(tensors.map((tensor) => [tensor.name, tensor]));
  const replaced = new Map<Tensor | undefined, Tensor[]>();
  for (const codes of tensors.filter(({ name }) => EXPERTS.test(name))) {
    const parts = ['scale', 'amax', 'outer_scale_denominator'].map((suffix) =>
      byName.get(`${codes.name}_${suffix}`),
    );
    const [scales, multiplier, divisor] = parts;
    if (scales === undefined || !multiplier !== !divisor) continue;
    const weight = asMicroscaled(multiplier ? 'NVFP4' : 'MXFP8', codes, {
      scales,
      multiplier,
      divisor,
    });
    if (weight === undefined) continue;
    replaced.set(codes, [weight]);
    for (const part of parts) replaced.set(part, []);
  }
  return tensors.flatMap((tensor) => replaced.get(tensor) ?? tensor);
}

function loopStart({ text_config: text }: JsonObject): unknown {
  const loop = isJsonObject(text) ? text['loop_config'] : undefined;
  return isJsonObject(loop) ? loop['core_start'] : undefined;
}

/** Two tensors have two rows each for every looped layer, which gets them in the order q, k, v, feed-forward. */
function withMessageQueries(tensors: readonly Tensor[], start: unknown): readonly Tensor[] {
  const [own, kv] = ['queries', 'kv_queries'].map((suffix) =>
    tensors.find(({ name }) => name === `${CROSS_PASS}_${suffix}`),
  );
  if (own === undefined || own.dtype !== kv?.dtype || `${own.shape}` !== `${kv.shape}`)
    return tensors;
  const [rows = 0, columns = 0, ...more] = own.shape;
  const fits = rows % 2 === 0 && rows <= 2 * LOOPED_LAYERS_MAX && more.length === 0;
  if (!fits || typeof start !== 'number') return tensors;
  const bytes = own.bytes / rows;
  const rowOf = ({ file, offset }: Tensor, row: number) => ({
    file,
    offset: offset + row * bytes,
    bytes,
  });
  const ofLayers = Array.from({ length: rows / 2 }, (_, n) => {
    const pieces = [
      rowOf(own, 2 * n),
      rowOf(kv, 2 * n),
      rowOf(kv, 2 * n + 1),
      rowOf(own, 2 * n + 1),
    ];
    const joined = { ...own, shape: [pieces.length, columns], bytes: pieces.length * bytes };
    return renamed(joined, `model.layers.${start + n}.message_query`, { pieces });
  });
  return [...tensors.filter((tensor) => tensor !== own && tensor !== kv), ...ofLayers];
}
