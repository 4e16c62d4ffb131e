/**
 * The blocks of linear attention (gated delta rule), kernels/contract/DET-1.md §13.
 *
 *   matmuls ──▶ convolution ──▶ q, k, v ──▶ gated delta recurrence ──▶ norm, gate ──▶ matmul
 *
 * A checkpoint has the value heads of one key head side by side. A GGUF has the first of each key head, then
 * the second of each, and so on; only that of Qwen3-Next keeps the checkpoint's order.
 */

import type { ModelTensor } from '../family.ts';
import type { Activation, Register } from '../forward.ts';
import { u32 } from '../key-values.ts';
import { withForm, withRuns } from '../stored-form.ts';
import { type Hparam, integer, refuse, type ValuesOf } from './hparams.ts';
import { BRANCH, type LayerBuilder } from './layer-builder.ts';

// Published models have up to 16 key heads and 64 value heads. Each head of q, k and v may be one of the 256
// pieces of a lease.
const KEY_HEADS_MAX = 48;
const VALUE_HEADS_MAX = 128;
// The limits of the kernels; published models use 128 and 4.
export const STATE_MAX = 256;
const WIDTHS = { min: 1, max: STATE_MAX, default: 128 };
export const TAPS = { min: 2, max: 8, default: 4 };

const VALUE_HEADS = 'linear_num_value_heads';
const VALUE_WIDTH = 'linear_value_head_dim';

const valueHeads: Hparam<number, { readonly keyHeads: number }> = {
  ...integer(VALUE_HEADS, 'ssm.time_step_rank'),
  read: (config, { keyHeads }) => {
    const heads = config.integer(VALUE_HEADS, { min: 1, max: VALUE_HEADS_MAX, default: 32 });
    if (heads % keyHeads === 0) return heads;
    return config.wrong(VALUE_HEADS, `${heads} is not divisible by ${keyHeads} key heads`);
  },
};

const innerSize: Hparam<number, { readonly valueHeads: number; readonly stateSize: number }> = {
  read: (config, h) => {
    if (config.integer(VALUE_WIDTH, WIDTHS) === h.stateSize) return h.valueHeads * h.stateSize;
    return refuse(config, VALUE_WIDTH, 'it must equal linear_key_head_dim');
  },
  write: (size) => [u32('ssm.inner_size', size)],
  readBack: (facts) => ({
    [VALUE_WIDTH]: facts.number('ssm.inner_size') / facts.number('ssm.time_step_rank'),
  }),
};

export const linearHparams = {
  taps: integer('linear_conv_kernel_dim', 'ssm.conv_kernel', TAPS),
  stateSize: integer('linear_key_head_dim', 'ssm.state_size', WIDTHS),
  keyHeads: integer('linear_num_key_heads', 'ssm.group_count', { max: KEY_HEADS_MAX, default: 16 }),
  valueHeads,
  innerSize,
};

type Heads = ValuesOf<typeof linearHparams>;

/** @param activation of the output's gate */
export function linearAttention(
  l: LayerBuilder,
  x: Register,
  h: Heads,
  activation: Activation = 'silu',
): Register {
  const { keyHeads, valueHeads: heads, stateSize: width, innerSize: values } = h;
  // Each register is named after its tensor.
  const project = (part: string, name: string, rows: number, before = 0): Register => {
    const convert = (tensor: ModelTensor) => moveRows(tensor, h, before);
    return l.linear(x, `linear_attn.in_proj_${part}`, name, { into: name, rows, convert });
  };
  const qkv = project('qkv', 'attn_qkv', 2 * keyHeads * width + values, 2 * keyHeads);
  const gate = project('z', 'attn_gate', values);
  const strengths = project('b', 'ssm_beta', heads);
  const decays = project('a', 'ssm_alpha', heads);
  return gatedDelta(l, x, h, { qkv, gate, strengths, decays, activation });
}

/** Qwen3-Next's form: one matrix has q, k, v and z of each key head in turn, and another has b and a. */
export function groupedLinearAttention(
  l: LayerBuilder,
  x: Register,
  h: Heads & { readonly hasJoinedInput: boolean },
): Register {
  const { keyHeads, valueHeads: heads } = h;
  const each = heads / keyHeads;
  const { qkv, gate } = h.hasJoinedInput ? projectJoined(l, x, h) : projectApart(l, x, h);
  const both = l.linear(x, 'linear_attn.in_proj_ba', 'ssm_ba', { into: 'ssm_ba', rows: 2 * heads });
  l.ops.split(both, { strengths: each, decays: each });
  return gatedDelta(l, x, h, {
    qkv,
    gate,
    strengths: 'strengths',
    decays: 'decays',
    activation: 'silu',
    isGrouped: true,
  });
}

function projectApart(l: LayerBuilder, x: Register, h: Heads): Pick<Projected, 'qkv' | 'gate'> {
  const { keyHeads, valueHeads: heads, stateSize: width, innerSize: values } = h;
  const each = heads / keyHeads;
  const stride = 2 + 2 * each;
  const headsAt = (first: number, count: number): number[] =>
    Array.from(
      { length: keyHeads * count },
      (_, n) => Math.floor(n / count) * stride + first + (n % count),
    );
  const gather = (tensor: ModelTensor, order: number[]) =>
    reordered(tensor, order, keyHeads * stride);
  const qkv = l.linear(x, 'linear_attn.in_proj_qkvz', 'attn_qkv', {
    into: 'attn_qkv',
    rows: 2 * keyHeads * width + values,
    sourceShape: [keyHeads * stride * width, l.ops.width(x)],
    convert: (all) => [
      gather(all, [...headsAt(0, 1), ...headsAt(1, 1), ...headsAt(2, each)]),
      gather({ ...all, name: all.name.replace('qkv', 'gate') }, headsAt(2 + each, each)),
    ],
  });
  const gate = l.linear(x, undefined, 'attn_gate', { into: 'attn_gate', rows: values });
  return { qkv, gate };
}

/** The first GGUFs of Qwen3-Next have the checkpoint's matrix unchanged. */
function projectJoined(l: LayerBuilder, x: Register, h: Heads): Pick<Projected, 'qkv' | 'gate'> {
  const { keyHeads, stateSize: width, innerSize } = h;
  const all = l.linear(x, 'linear_attn.in_proj_qkvz', 'ssm_in', {
    into: 'ssm_in',
    rows: 2 * (keyHeads * width + innerSize),
  });
  const values = innerSize / keyHeads;
  l.ops.split(all, { queries: width, keys: width, values, attn_gate: values });
  l.ops.join('attn_qkv', ['queries', 'keys', 'values']);
  return { qkv: 'attn_qkv', gate: 'attn_gate' };
}

interface Projected extends Readonly<Record<'qkv' | 'gate' | 'strengths' | 'decays', Register>> {
  readonly activation: Activation;
  /** Set if the value heads keep the checkpoint's order. */
  readonly isGrouped?: true;
}

/** Everything after the projections. */
function gatedDelta(l: LayerBuilder, x: Register, h: Heads, projected: Projected): Register {
  const { ops, epsilon } = l;
  const { qkv, gate, strengths, decays, activation, isGrouped } = projected;
  const { taps, keyHeads, valueHeads: heads, stateSize: width, innerSize: values } = h;
  const keys = keyHeads * width;
  const moved = (tensor: ModelTensor, run: number) =>
    isGrouped ? tensor : moveColumns(tensor, h, run);
  const kernel = l.kernel('linear_attn.conv1d', 'ssm_conv1d', 2 * keys + values, taps, (tensor) =>
    isGrouped ? tensor : moveRows(tensor, h, 2 * keyHeads),
  );
  ops.convolve(qkv, kernel);
  ops.split(qkv, { queries: keys, keys, values });
  normalizeHeads(l, width, epsilon);

  const bias = l.tensor('linear_attn.dt_bias', 'ssm_dt.bias', [heads], {
    convert: (tensor) => moved(tensor, 1),
  });
  ops.bias(decays, bias);
  const weight = l.tensor('linear_attn.A_log', 'ssm_a', [heads], {
    convert: (tensor) => withForm(moved(tensor, 1), { change: 'negative-exp' }),
  });
  const registers = { into: 'values', queries: 'queries', keys: 'keys', decays, strengths };
  ops.delta({ ...registers, weight, width, ...(isGrouped && { isGrouped }) });

  // Unlike the other norms, this one is never zero-centered.
  const norm = l.tensor('linear_attn.norm.weight', 'ssm_norm.weight', [width]);
  ops.norm('values', 'values', { width, weight: norm, epsilon });
  ops.gate('values', gate, 'values', activation);
  return l.linear('values', 'linear_attn.out_proj', 'ssm_out', {
    into: BRANCH,
    rows: ops.width(x),
    convert: (tensor) => moved(tensor, width),
  });
}

/** Normalizes key heads to length 1, and query heads to 1 / √width. */
function normalizeHeads({ ops }: LayerBuilder, width: number, epsilon: number): void {
  for (const [register, divisor] of Object.entries({ queries: width, keys: Math.sqrt(width) })) {
    ops.norm(register, register, { width, epsilon: Math.fround(epsilon) / width });
    ops.scale(register, 1 / divisor);
  }
}

type ChannelHeads = Readonly<
  Record<'heads' | 'stateSize' | 'taps' | 'lowerBound' | 'innerEpsilon', number>
>;

/** GLM's form: each number of a key has a decay of its own, and decays and gates have a low rank. */
export function channelDeltaAttention(l: LayerBuilder, x: Register, h: ChannelHeads): Register {
  const { ops } = l;
  const { heads, stateSize: width, taps, lowerBound } = h;
  const channels = heads * width;
  const linear = (
    from: Register,
    part: string,
    name: string,
    rows: number,
    into = name,
  ): Register => l.linear(from, `self_attn.${part}_proj`, name, { into, rows });
  const lowRank = (part: string): Register =>
    linear(linear(x, `${part}_a`, `ssm_${part}_a`, width), `${part}_b`, `ssm_${part}_b`, channels);
  const written = (tensor: ModelTensor) => ({ ...tensor, writtenShape: [taps, 1, channels, 1] });
  for (const [part, into] of Object.entries({ q: 'queries', k: 'keys', v: 'values' })) {
    linear(x, part, `attn_${part}`, channels, into);
    ops.convolve(
      into,
      l.kernel(`self_attn.${part}_conv1d`, `ssm_conv1d_${part}`, channels, taps, written),
    );
  }
  normalizeHeads(l, width, h.innerEpsilon);
  const [decays, gate, strengths] = [lowRank('f'), lowRank('g'), linear(x, 'b', 'ssm_beta', heads)];
  ops.bias(decays, l.tensor('self_attn.dt_bias', 'ssm_dt.bias', [channels]));
  const weight = l.tensor('self_attn.A_log', 'ssm_a', [heads], {
    convert: (tensor) => withForm(tensor, { change: 'negative-exp' }),
  });
  ops.delta({
    into: 'values',
    queries: 'queries',
    keys: 'keys',
    decays,
    strengths,
    weight,
    width,
    lowerBound,
  });
  l.norm('self_attn.o_norm', 'ssm_norm', { from: 'values', width });
  ops.gate('values', gate, 'values', 'sigmoid');
  return linear('values', 'o', 'attn_output', ops.width(x), BRANCH);
}

function moveColumns(tensor: ModelTensor, h: Heads, run: number): ModelTensor {
  return h.valueHeads === h.keyHeads ? tensor : withForm(tensor, { groups: h.keyHeads, run });
}

/** @param before heads of q and k in front of the value heads, which stay */
function moveRows(tensor: ModelTensor, h: Heads, before: number): ModelTensor {
  const { valueHeads: heads, keyHeads } = h;
  if (heads === keyHeads) return tensor;
  const order = Array.from({ length: before + heads }, (_, place) => {
    const head = place - before;
    if (head < 0) return place;
    return before + (head % keyHeads) * (heads / keyHeads) + Math.floor(head / keyHeads);
  });
  return reordered(tensor, order);
}

function reordered(tensor: ModelTensor, order: readonly number[], runs?: number): ModelTensor {
  const why = 'in FP8 a head must have whole blocks of rows';
  return withRuns(tensor, order, runs) ?? refuse({ file: 'config.json' }, VALUE_WIDTH, why);
}
