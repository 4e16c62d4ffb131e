/**
 * The row (hparams.ts) of a model's RoPE settings.
 *
 *   readRope (rope-config.ts) ──▶ Rope ──▶ `rope.*` keys, rope_freqs.weight, tables of angles
 */

import type { JsonObject } from '../../checkpoint/json.ts';
import type { KeyValue } from '../../gguf/metadata.ts';
import type { ModelTensor } from '../family.ts';
import type { RopeTable } from '../forward.ts';
import type { GgufMetadata } from '../gguf-facts.ts';
import { bool, f32, i32s, str, u32 } from '../key-values.ts';
import { derived, type Hparam, refuse, refuseUnimplemented, WIDTH_MAX } from './hparams.ts';
import {
  holderOf,
  type Rope,
  type RopeDefaults,
  readRope,
  ropeType,
  STORED,
} from './rope-config.ts';

interface RopeOptions extends RopeDefaults {
  /** Set if llama.cpp ignores rope_freqs.weight with this architecture. */
  readonly lacksFactors?: boolean;
}

export function rope(options: RopeOptions = {}): Hparam<Rope, { readonly headDim: number }> {
  return {
    read: (config, { headDim }, { isGguf }) => {
      const found = readRope(config, headDim, options);
      if (options.lacksFactors && !isGguf && storedFactors(found) !== undefined) {
        refuse(config, 'rope_type', 'this family supports default, linear and yarn');
      }
      return found;
    },
    write: (found) => [...scalingKeys(found), f32('rope.freq_base', found.base)],
    readBack: (facts) => ({ rope_parameters: parametersOf(facts) }),
    tensors: (found) => {
      const factors = storedFactors(found);
      return factors === undefined ? [] : [generated('rope_freqs.weight', factors)];
    },
  };
}

/** For a family whose layers with a window rotate, since llama.cpp does not scale RoPE in those. */
export function unscaledRope(options: RopeDefaults = {}): ReturnType<typeof rope> {
  return {
    ...rope(),
    read: (config, { headDim }) =>
      ropeType(config) === 'default'
        ? readRope(config, headDim, options)
        : refuseUnimplemented(config, 'rope_type', 'this family supports only default'),
  };
}

type Head = { readonly rope: Rope; readonly headDim: number };

/** The key of a family with partial RoPE. */
export const rotated: Hparam<number, Head> = {
  ...derived('rope.dimension_count', (h: Head) => h.rope.width ?? h.headDim),
  readBack: (facts) => {
    const size = facts.number('attention.key_length');
    return { partial_rotary_factor: facts.number('rope.dimension_count', size) / size };
  },
};

/** Scaling that no keys express. */
function storedFactors({ factors, scaling }: Rope): Float32Array | undefined {
  return scaling === undefined ? factors : undefined;
}

export function generated(name: string, values: Float32Array): ModelTensor {
  return { name, shape: [values.length], keepF32: true, source: { kind: 'generated', values } };
}

function scalingKeys({ scaling }: Rope): KeyValue[] {
  if (scaling === undefined) return [];
  const { type, factor } = scaling;
  const common = [str('rope.scaling.type', type), f32('rope.scaling.factor', factor)];
  if (type === 'linear') return common;
  return [
    ...common,
    u32('rope.scaling.original_context_length', scaling.positions),
    ...(scaling.rounds ? [] : [bool('rope.scaling.yarn_truncate', false)]),
    f32('rope.scaling.yarn_beta_fast', scaling.betaFast),
    f32('rope.scaling.yarn_beta_slow', scaling.betaSlow),
  ];
}

export function parametersOf(facts: GgufMetadata): JsonObject {
  const rope_theta = facts.number('rope.freq_base', 10_000);
  if (facts.factors !== undefined) {
    return { rope_theta, rope_type: STORED, factors: facts.factors };
  }
  const rope_type = facts.text('rope.scaling.type') ?? 'none';
  if (rope_type === 'none') return { rope_theta, rope_type: 'default' };
  const scaling = { rope_theta, rope_type, factor: facts.number('rope.scaling.factor') };
  if (rope_type !== 'yarn') return scaling;
  return {
    ...scaling,
    original_max_position_embeddings: facts.number('rope.scaling.original_context_length'),
    beta_fast: facts.number('rope.scaling.yarn_beta_fast', 32),
    beta_slow: facts.number('rope.scaling.yarn_beta_slow', 1),
    mscale_all_dim: facts.number('rope.scaling.yarn_log_multiplier', 0),
    llama_4_scaling_beta: facts.number('attention.temperature_scale', 0),
  };
}

/** The tables of keys and of queries, which differ if queries are scaled by position. */
export function ropeTables(found: Rope, headDim: number): Record<'keys' | 'queries', RopeTable> {
  const { width = headDim, base, factors, magnitude, growth } = found;
  const keys = { width, base, factors, magnitude };
  return { keys, queries: growth === undefined ? keys : { ...keys, growth } };
}

/** The M-RoPE sections for time, height and width; for text all three are the same position. */
export function mropeSections(usual: readonly number[]): Hparam<readonly number[]> {
  const range = { min: 0, max: WIDTH_MAX, lengthMin: 3, lengthMax: 4, default: usual };
  return {
    read: (config) => holderOf(config, 'mrope_section').integers('mrope_section', range),
    write: (sections) => [i32s('rope.dimension_sections', [...sections, 0].slice(0, 4))],
  };
}
