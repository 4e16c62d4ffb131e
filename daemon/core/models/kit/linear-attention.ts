/**
 * The block of linear attention (gated delta rule), kernels/DET-1.md §13.
 *
 *   matmuls ──▶ convolution ──▶ q, k, v ──▶ gated delta recurrence ──▶ norm, gate ──▶ matmul
 *
 * A checkpoint has the value heads of one key head side by side. A GGUF has the first of each key head, then
 * the second of each, and so on.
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
const WIDTHS = { min: 1, max: 256, default: 128 };
const TAPS = { min: 2, max: 8, default: 4 };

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
  const { ops, epsilon } = l;
  const { taps, keyHeads, valueHeads: heads, stateSize: width, innerSize: values } = h;
  const keys = keyHeads * width;
  const channels = 2 * keys + values;
  // Each register is named after its tensor.
  const project = (part: string, name: string, rows: number, before = 0): Register => {
    const convert = (tensor: ModelTensor) => moveRows(tensor, h, before);
    return l.linear(x, `linear_attn.in_proj_${part}`, name, { into: name, rows, convert });
  };
  const qkv = project('qkv', 'attn_qkv', channels, 2 * keyHeads);
  const gate = project('z', 'attn_gate', values);
  const strengths = project('b', 'ssm_beta', heads);
  const decays = project('a', 'ssm_alpha', heads);

  const kernel = l.tensor('linear_attn.conv1d.weight', 'ssm_conv1d.weight', [channels, taps], {
    keepF32: true,
    sourceShape: [channels, 1, taps],
    convert: (tensor) => moveRows({ ...tensor, shape: [taps, channels] }, h, 2 * keyHeads),
  });
  ops.convolve(qkv, kernel);
  ops.split(qkv, { queries: keys, keys, values });
  // Normalizes heads to length 1, and query heads to 1 / √width.
  for (const [register, divisor] of Object.entries({ queries: width, keys: Math.sqrt(width) })) {
    ops.norm(register, register, { width, epsilon: Math.fround(epsilon) / width });
    ops.scale(register, 1 / divisor);
  }

  const bias = l.tensor('linear_attn.dt_bias', 'ssm_dt.bias', [heads], {
    convert: (tensor) => moveColumns(tensor, h, 1),
  });
  ops.bias(decays, bias);
  const weight = l.tensor('linear_attn.A_log', 'ssm_a', [heads], {
    convert: (tensor) => withForm(moveColumns(tensor, h, 1), { change: 'negative-exp' }),
  });
  ops.delta({ into: 'values', queries: 'queries', keys: 'keys', decays, strengths, weight, width });

  // Unlike the other norms, this one is never zero-centered.
  const norm = l.tensor('linear_attn.norm.weight', 'ssm_norm.weight', [width]);
  ops.norm('values', 'values', { width, weight: norm, epsilon });
  ops.gate('values', gate, 'values', activation);
  return l.linear('values', 'linear_attn.out_proj', 'ssm_out', {
    into: BRANCH,
    rows: ops.width(x),
    convert: (tensor) => moveColumns(tensor, h, width),
  });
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
  const why = 'in FP8 a head must have whole blocks of rows';
  return withRuns(tensor, order) ?? refuse({ file: 'config.json' }, VALUE_WIDTH, why);
}
