/** The rows (hparams.ts) of multi-head latent attention, and the two matrices per head that llama.cpp wants. */

import { ConfigReader, isJsonObject } from '../../checkpoint/config.ts';
import type { JsonObject } from '../../checkpoint/json.ts';
import { ln } from '../forward/rope-angles.ts';
import type { TensorName } from '../forward.ts';
import { f32, u32 } from '../key-values.ts';
import { cutOut, withForm } from '../stored-form.ts';
import { HEAD_DIM_MAX, readHeadDim } from './decoder-hparams.ts';
import {
  derived,
  fixed,
  type Hparam,
  hasTensor,
  integer,
  refuse,
  refuseUnimplemented,
  type ValuesOf,
} from './hparams.ts';
import type { LayerBuilder } from './layer-builder.ts';
import { holderOf, type Rope, readRope, ropeType } from './rope-config.ts';
import { parametersOf, rope } from './rope-hparams.ts';

type Widths = Readonly<Record<'kvRank' | 'ropeDim', number>>;

export const ropeDim: Hparam<number> = {
  ...integer('qk_rope_head_dim', 'rope.dimension_count'),
  read: (config) => readHeadDim(config, 'qk_rope_head_dim', 64),
};

const statedRank = integer('q_lora_rank', 'attention.q_lora_rank');
const queryRank: Hparam<number> = {
  ...statedRank,
  read: (config, h, checkpoint) =>
    config.values['q_lora_rank'] === null
      ? refuseUnimplemented(
          config,
          'q_lora_rank',
          'quantd does not support the form with a single query matrix',
        )
      : statedRank.read(config, h, checkpoint),
};

const nopeDim: Hparam<number, Widths> = {
  read: (config) => config.integer('qk_nope_head_dim', { min: 1, max: HEAD_DIM_MAX }),
  write: (size, h) => [u32('attention.key_length_mla', size + h.ropeDim)],
  readBack: (facts) => ({
    qk_nope_head_dim:
      facts.number('attention.key_length_mla') - facts.number('rope.dimension_count'),
  }),
};

/** With these architectures llama.cpp ignores the two keys, and takes these values. */
export const YARN_BETAS = { beta_fast: 32, beta_slow: 1 };

/** config.json as llama.cpp understands it. */
function withUsualBetas({ file, values }: ConfigReader): ConfigReader {
  const parts = ['rope_scaling', 'rope_parameters'].flatMap((key) => {
    const part = values[key];
    return isJsonObject(part) && Object.keys(part).length > 0
      ? [[key, { ...part, ...YARN_BETAS }]]
      : [];
  });
  return new ConfigReader(file, { ...values, ...Object.fromEntries(parts) });
}

export function betaNotices(config: ConfigReader): string[] {
  const stated = Object.entries(YARN_BETAS).flatMap(([name, usual]) => {
    const value = holderOf(config, name).values[name];
    return typeof value === 'number' && value !== usual
      ? [`--yarn-${name.replace('_', '-')} ${value}`]
      : [];
  });
  if (ropeType(config) !== 'yarn' || stated.length === 0) return [];
  return [
    `llama.cpp takes 32 and 1 for YaRN's beta_fast and beta_slow, whatever the file says, and quantd measures likewise: run it with ${stated.join(' ')}`,
  ];
}

/** YaRN scales the scores here, not cosines and sines. */
const latentRope: Hparam<Rope, Widths> = {
  read: (config, h) => {
    const type = ropeType(config);
    if (type !== 'default' && type !== 'yarn')
      refuseUnimplemented(config, 'rope_type', 'this family supports default and yarn');
    const { base, factors, growth } = readRope(withUsualBetas(config), h.ropeDim, {});
    const { scaling } = readRope(config, h.ropeDim, {});
    if (scaling?.type === 'yarn' && (scaling.logMultiplier !== 1 || growth !== undefined)) {
      refuse(config, 'mscale_all_dim', 'with YaRN it must be 1, and queries must not grow');
    }
    return { base, factors, scaling };
  },
  write: (found, h, config) => [
    ...(rope().write?.(found, { headDim: h.ropeDim }, config) ?? []),
    ...(found.scaling === undefined ? [] : [f32('rope.scaling.yarn_log_multiplier', 0.1)]),
  ],
  readBack: (facts): JsonObject => {
    const multiplier = facts.number('rope.scaling.yarn_log_multiplier', 0);
    const mscale_all_dim = Math.fround(multiplier / Math.fround(0.1));
    return { rope_parameters: { ...parametersOf(facts), mscale_all_dim } };
  },
};

export const latentHparams = {
  // To llama.cpp the latent vector is the one key head, and its front the one value head.
  kvHeads: derived('attention.head_count_kv', () => 1),
  keyLength: derived('attention.key_length', (h: Widths) => h.kvRank + h.ropeDim),
  valueLength: derived('attention.value_length', (h: Widths) => h.kvRank),
  queryRank,
  kvRank: integer('kv_lora_rank', 'attention.kv_lora_rank', { max: HEAD_DIM_MAX / 2 }),
  valueDim: integer('v_head_dim', 'attention.value_length_mla', { max: HEAD_DIM_MAX }),
  nopeDim,
  ropeDim,
  rope: latentRope,
  // MLX saves kv_b_proj in the two parts that a GGUF has.
  hasHeadMatrices: hasTensor('self_attn.embed_q.weight'),
  interleaved: fixed('rope_interleave', true, 'llama.cpp rotates neighbouring dimensions'),
};

type Latent = ValuesOf<typeof latentHparams> & { readonly heads: number };

export function scoreScale({ rope: { scaling }, nopeDim: plain, ropeDim: turned }: Latent): number {
  const magnitude = 1 + 0.1 * ln(scaling?.factor ?? 1);
  return (magnitude * magnitude) / Math.sqrt(plain + turned);
}

/** `kv_b_proj` has the key rows of each head, then its value rows. A GGUF has them apart, the keys transposed. */
export function headMatrices(
  l: LayerBuilder,
  h: Pick<Latent, 'heads' | 'kvRank' | 'nopeDim' | 'valueDim' | 'hasHeadMatrices'>,
): Record<'keyUp' | 'valueUp', TensorName> {
  const { heads, kvRank, nopeDim: keys, valueDim: values } = h;
  if (h.hasHeadMatrices) {
    return {
      keyUp: l.tensor('self_attn.embed_q.weight', 'attn_k_b.weight', [heads, kvRank, keys]),
      valueUp: l.tensor('self_attn.unembed_out.weight', 'attn_v_b.weight', [heads, values, kvRank]),
    };
  }
  const stride = keys + values;
  const keyUp = l.tensor('self_attn.kv_b_proj.weight', 'attn_k_b.weight', [heads, kvRank, keys], {
    sourceShape: [heads * stride, kvRank],
    convert: (tensor) => {
      const ofKeys = cutOut(tensor, { start: 0, rows: keys, stride });
      const ofValues = cutOut(tensor, { start: keys, rows: values, stride });
      const shape = [keys, kvRank, ...ofKeys.shape.slice(2)];
      return [
        withForm({ ...ofKeys, shape }, { isTransposed: true }),
        { ...ofValues, name: tensor.name.replace('attn_k_b', 'attn_v_b') },
      ];
    },
  });
  return { keyUp, valueUp: l.tensor(undefined, 'attn_v_b.weight', [heads, values, kvRank]) };
}
