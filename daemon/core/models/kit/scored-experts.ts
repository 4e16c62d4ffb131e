/**
 * The mixture of experts of DeepSeek V3, which GLM and Kimi have too: its rows (hparams.ts) and its block.
 *
 * The router scores each expert with a sigmoid, and adds a bias only to choose. The first layers are dense.
 */

import type { Register } from '../forward.ts';
import { bool, f32s, u32 } from '../key-values.ts';
import { expertCounts } from './decoder-hparams.ts';
import { experts, mlp, scoredRouter } from './feed-forward.ts';
import {
  factor,
  fixed,
  type Hparam,
  integer,
  LAYERS_MAX,
  refuse,
  refuseUnimplemented,
  type ValuesOf,
} from './hparams.ts';
import type { LayerBuilder } from './layer-builder.ts';

/** Values of `expert_gating_func`. */
export const gatingFunctions = { sigmoid: 2, sqrtsoftplus: 4 } as const;

export function scoring(name: keyof typeof gatingFunctions): Hparam<void> {
  return {
    read: (config) => {
      if (config.string('scoring_func', { default: name }) !== name)
        refuseUnimplemented(config, 'scoring_func', `it must be ${name}`);
    },
    // Without the key llama.cpp guesses from the size of the model.
    write: () => [u32('expert_gating_func', gatingFunctions[name])],
  };
}

export const normalizesWeights: Hparam<boolean> = {
  read: (config) => config.boolean('norm_topk_prob', { default: true }),
  write: (isSet) => [bool('expert_weights_norm', isSet)],
  readBack: (facts) => ({ norm_topk_prob: facts.flag('expert_weights_norm', false) }),
};

/** The rows that DeepSeek V4 has kept. @param scale the default of `routed_scaling_factor` */
export function routedExperts(scale: number) {
  return {
    ...expertCounts(['n_routed_experts', 'num_local_experts']),
    method: fixed('topk_method', 'noaux_tc', 'it must be noaux_tc'),
    expertWidth: integer('moe_intermediate_size', 'expert_feed_forward_length'),
    sharedExperts: integer('n_shared_experts', 'expert_shared_count', { max: 16, default: 1 }),
    expertScale: factor('routed_scaling_factor', 'expert_weights_scale', {
      default: scale,
      ggufDefault: 1,
    }),
    normalizesWeights,
  };
}

/** The defaults of the family's config class. */
interface Defaults {
  readonly scale: number;
  readonly dense: number;
  readonly groups?: readonly [count: number, used: number];
}

type Counts = { readonly experts: number; readonly expertsUsed: number };

export function expertGroups([usual, usualUsed]: readonly [number, number]): Hparam<
  readonly [number, number],
  Counts
> {
  return {
    read: (config, h) => {
      const count = config.integer('n_group', { min: 1, max: h.experts, default: usual });
      const used = config.integer('topk_group', { min: 1, max: count, default: usualUsed });
      if (used === count) return [1, 1];
      const size = h.experts / count;
      if (!Number.isInteger(size) || size < 2) {
        config.wrong(
          'n_group',
          `${h.experts} experts are not ${count} equal groups of two or more`,
        );
      }
      if (used * size < h.expertsUsed) {
        config.wrong('topk_group', `${used} groups have fewer than ${h.expertsUsed} experts`);
      }
      return [count, used];
    },
    write: ([count, used]) => [
      u32('expert_group_count', count),
      u32('expert_group_used_count', used),
    ],
    readBack: (facts) => ({
      n_group: facts.number('expert_group_count', 0) || 1,
      topk_group: facts.number('expert_group_used_count', 0) || 1,
    }),
  };
}

function denseLayers(usual: number): Hparam<number, { readonly layers: number }> {
  const range = { min: 0, max: LAYERS_MAX, default: usual, ggufDefault: 0 };
  const row = integer('first_k_dense_replace', 'leading_dense_block_count', range);
  return {
    ...row,
    read: (config, h, checkpoint) => {
      const name = 'mlp_layer_types';
      if (!config.has(name)) return row.read(config, h, checkpoint);
      const kinds = config.strings(name, { lengthMin: h.layers, lengthMax: h.layers + 1 });
      const count = kinds.filter((kind) => kind === 'dense').length;
      const fits = kinds.every((kind, n) => kind === (n < count ? 'dense' : 'sparse'));
      return fits ? count : refuse(config, name, 'only the first layers may be dense');
    },
  };
}

export function scoredExperts(usual: Defaults) {
  return {
    ...routedExperts(usual.scale),
    scoring: scoring('sigmoid'),
    groups: expertGroups(usual.groups ?? [1, 1]),
    denseLayers: denseLayers(usual.dense),
    frequency: fixed('moe_layer_freq', 1, 'only the first layers may be dense'),
  };
}

const CLAMPS = ['swiglu_clamp_exp', 'swiglu_clamp_shexp'];

/** What gate and up are clamped to. A GGUF has it for each layer. */
export const swigluLimit: Hparam<number, { readonly layers: number; readonly mtpLayers?: number }> =
  {
    read: factor('swiglu_limit', '', { default: 10 }).read,
    write: (value, { layers, mtpLayers = 0 }) =>
      CLAMPS.map((key) => f32s(key, new Array(layers + mtpLayers).fill(value))),
    readBack: (facts) => {
      const values = [...new Set(CLAMPS.flatMap((key) => facts.list(key)).map(Number))];
      // Several different values are refused as a list.
      return { swiglu_limit: values.length === 1 ? (values[0] ?? 0) : values };
    },
  };

export type ScoredExperts = ValuesOf<ReturnType<typeof scoredExperts>> & {
  readonly feedForward: number;
  readonly limit?: number;
};

/** The feed-forward block of layer n. */
export function scoredMoe(l: LayerBuilder, x: Register, h: ScoredExperts, n: number): Register {
  const {
    limit,
    groups: [count, used],
  } = h;
  if (n < h.denseLayers) return mlp(l, x, h.feedForward, { limit });
  const names = { source: 'mlp.gate', bias: 'mlp.gate.e_score_correction_bias' };
  const routing = scoredRouter(l, x, { ...h, expertGroups: count, expertGroupsUsed: used }, names);
  const routed = experts(l, x, routing, h, h.expertWidth, { limit });
  const shared = { source: 'mlp.shared_experts', suffix: '_shexp', into: 'shared', limit };
  l.ops.add(routed, routed, mlp(l, x, h.sharedExperts * h.expertWidth, shared));
  return routed;
}
