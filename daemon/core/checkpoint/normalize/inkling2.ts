/** Inkling 2 has packed experts, and the queries of all layers outside of them. */

import { isJsonObject } from '../config.ts';
import type { JsonObject } from '../json.ts';
import { asMicroscaled } from '../microscaled.ts';
import { type Normalizer, renameAll, renamed, splitRows, type Tensor } from './rewrite.ts';

const QUERY = /^model\.attn_res\.(attn|mlp)_queries\.(\d{1,9})$/;
const EXPERTS = /\.experts\.w(?:13|2)_weight$/;
const CROSS_PASS = 'model.middle_cycle_cross_pass';
// As many as a model may have layers.
const LOOPED_LAYERS_MAX = 1024;

export const inklingLayout: Normalizer = (tensors, config) => {
  const named = renameAll(withPackedExperts(tensors), moveQueryToLayer);
  const start = loopStart(config);
  const inLayers = withMessageQueries(named, start).flatMap((tensor) =>
    splitMessageQueries(tensor, start),
  );
  return withoutPaddingRows(inLayers, config);
};

function moveQueryToLayer(name: string): string {
  const [, branch, number] = QUERY.exec(name) ?? [];
  if (branch === undefined) return name;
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

/** transformers holds the same rows in one tensor, with a matrix for each looped layer. */
function splitMessageQueries(tensor: Tensor, start: unknown): Tensor[] {
  const [length = 0, ...shape] = tensor.shape;
  const fits = shape.length === 2 && length <= LOOPED_LAYERS_MAX && typeof start === 'number';
  if (!fits || !tensor.name.endsWith('.message_input.query')) return [tensor];
  const names = Array.from({ length }, (_, n) => `model.layers.${start + n}.message_query`);
  return splitRows(tensor, names).map((matrix) => ({ ...matrix, shape }));
}

/** transformers drops the padding rows of the head, and a GGUF needs as many in the embedding. */
function withoutPaddingRows(
  tensors: readonly Tensor[],
  { text_config: text }: JsonObject,
): readonly Tensor[] {
  const [tokens = 0] = tensors.find(({ name }) => name === 'lm_head.weight')?.shape ?? [];
  if (!isJsonObject(text) || text['unpadded_vocab_size'] !== tokens) return tensors;
  return tensors.map((tensor) => {
    const [rows = 0] = tensor.shape;
    if (!tensor.name.endsWith('model.embed_tokens.weight') || rows <= tokens) return tensor;
    return {
      ...tensor,
      shape: tensor.shape.with(0, tokens),
      bytes: (tensor.bytes / rows) * tokens,
    };
  });
}
