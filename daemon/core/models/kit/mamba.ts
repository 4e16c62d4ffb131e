/**
 * The Mamba-2 layer, and its rows (hparams.ts).
 *
 *   matmul ──▶ convolution ──▶ u, B, C ──▶ selective scan ──▶ gate, norm ──▶ matmul
 */

import type { ConfigReader } from '../../checkpoint/config.ts';
import type { ModelTensor } from '../family.ts';
import type { Register } from '../forward.ts';
import { withForm } from '../stored-form.ts';
import { HEADS_MAX } from './decoder-hparams.ts';
import { fixed, type Hparam, integer, refuse, type ValuesOf } from './hparams.ts';
import { BRANCH, type LayerBuilder } from './layer-builder.ts';
import { STATE_MAX, TAPS } from './linear-attention.ts';

/** Δ never gets this large. */
const NO_LIMIT = 1e30;

const stepLimit: Hparam<void> = {
  read: (config) => {
    const { time_step_limit: limit = null } = config.values;
    if (limit === null) return;
    const [least, most] = Array.isArray(limit) && limit.length === 2 ? limit : [];
    const isOpen =
      typeof most === 'number'
        ? most >= NO_LIMIT
        : JSON.stringify(most) === '{"__float__":"Infinity"}';
    if (least !== 0 || !isOpen)
      refuse(config, 'time_step_limit', 'llama.cpp never clamps the time step');
  },
};

type Names = Readonly<
  Record<'heads' | 'groups' | 'stateSize' | 'taps' | 'convolutionBias', string>
>;

/** A family adds `innerSize`. @param names in config.json */
export function mambaHparams(names: Names) {
  const groups: Hparam<number, { readonly mambaHeads: number }> = {
    ...integer(names.groups, 'ssm.group_count'),
    read: (config: ConfigReader, { mambaHeads: heads }) => {
      const count = config.integer(names.groups, { min: 1, max: heads });
      if (heads % count === 0) return count;
      return config.wrong(names.groups, `${heads} heads are not divisible by ${count}`);
    },
  };
  return {
    taps: integer(names.taps, 'ssm.conv_kernel', TAPS),
    stateSize: integer(names.stateSize, 'ssm.state_size', { max: STATE_MAX }),
    stateGroups: groups,
    mambaHeads: integer(names.heads, 'ssm.time_step_rank', { max: HEADS_MAX }),
    stepLimit,
    convolutionBias: fixed(names.convolutionBias, true, "llama.cpp needs the convolution's bias"),
    projectionBias: fixed('mamba_proj_bias', false, 'llama.cpp has no such bias'),
  };
}

type Mamba = ValuesOf<ReturnType<typeof mambaHparams>> & { readonly innerSize: number };

/** @param source the module in the checkpoint */
export function mamba(l: LayerBuilder, x: Register, h: Mamba, source: string): Register {
  const { ops, epsilon } = l;
  const { innerSize: inner, mambaHeads: heads, stateGroups: groups, stateSize: width } = h;
  const shared = groups * width;
  const channels = inner + 2 * shared;
  const rows = inner + channels + heads;
  const projected = l.linear(x, `${source}.in_proj`, 'ssm_in', { into: 'projected', rows });
  ops.split(projected, { gates: inner, convolved: channels, steps: heads });

  const kernel = l.kernel(`${source}.conv1d`, 'ssm_conv1d', channels, h.taps);
  ops.convolve('convolved', kernel, undefined, { isLinear: true });
  ops.bias('convolved', l.tensor(`${source}.conv1d.bias`, 'ssm_conv1d.bias', [channels]));
  ops.apply('convolved', 'silu');
  ops.split('convolved', { values: inner, keys: shared, queries: shared });

  // A vector of the checkpoint that a GGUF has as a matrix.
  const reshaped = (part: string, name: string, count: number, columns: number) => {
    const reshape = (tensor: ModelTensor): ModelTensor => ({ ...tensor, shape: [columns, count] });
    return l.tensor(`${source}.${part}`, name, [count, columns], {
      keepF32: true,
      sourceShape: [count * columns],
      convert: (tensor) =>
        part === 'A_log' ? withForm(reshape(tensor), { change: 'negative-exp' }) : reshape(tensor),
    });
  };
  ops.bias('steps', l.tensor(`${source}.dt_bias`, 'ssm_dt.bias', [heads]));
  const weight = reshaped('A_log', 'ssm_a', heads, 1);
  const skip = reshaped('D', 'ssm_d', heads, 1);
  ops.scan({
    into: 'values',
    keys: 'keys',
    queries: 'queries',
    steps: 'steps',
    weight,
    skip,
    width,
  });

  ops.gate('values', 'gates', 'values', 'silu');
  ops.norm('values', 'values', { width: inner / groups, epsilon });
  ops.multiply('values', reshaped('norm.weight', 'ssm_norm.weight', groups, inner / groups));
  return l.linear('values', `${source}.out_proj`, 'ssm_out', { into: BRANCH, rows: ops.width(x) });
}
