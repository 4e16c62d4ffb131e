/**
 * Qwen3.5's tensor names and shapes, and what conversion changes in them.
 *
 *   Qwen35Config + Checkpoint ──▶ matchQwen35 ──▶ ModelTensor[]
 *
 * A checkpoint has the value heads of one key head side by side. A GGUF has the first of each key head, then
 * the second of each, and so on.
 */

import type { Checkpoint } from '../../checkpoint/checkpoint.ts';
import type { ModelTensor } from '../family.ts';
import { withForm, withRuns } from '../stored-form.ts';
import {
  expectTensors,
  inGguf,
  type Matched,
  matchTensors,
  otherEncoders,
  tiedHead,
} from '../tensor-table.ts';
import { refuse } from './decoder-config.ts';
import {
  attentionRows,
  endRows,
  feedForwardRows,
  layer,
  matrix,
  needless,
  norm,
  type Row,
  withExpertsApart,
} from './decoder-tensors.ts';
import type { LinearHeads } from './linear-attention.ts';
import type { Qwen35Config } from './qwen35-config.ts';

export function matchQwen35(c: Qwen35Config, checkpoint: Checkpoint): Matched {
  const isGguf = checkpoint.isGguf === true;
  const where = (isLinear: boolean, rows: readonly Row[]): Row[] =>
    rows.map((row) => ({
      ...row,
      shape: (_, n) => (c.isLinear[n] === isLinear ? row.shape(c, n) : undefined),
    }));
  const rows = [
    norm('input_layernorm', 'attn_norm'),
    ...where(true, linearRows(c, isGguf)),
    ...where(false, attentionRows({ hasHeadNorms: true, hasGatedHeads: true })),
    norm('post_attention_layernorm', 'post_attention_norm'),
    ...feedForwardRows({}),
    ...sharedRows(c, isGguf),
  ];
  if (isGguf) {
    const table = inGguf([...endRows, ...rows.map(layer)]);
    const mtp = {
      pattern: new RegExp(`^blk\\.${c.textLayers}\\.`),
      reason: 'the MTP layer does not run',
    };
    return matchTensors(expectTensors(table, c, c.layers), checkpoint, [mtp]);
  }
  const table = [...endRows, ...rows.map(layer), ...mtpRows(c)].map(plusOne);
  const inMtp = (name: string): string =>
    name.replace(`model.layers.${c.textLayers}.`, 'mtp.layers.0.');
  const expected = expectTensors(table, c, c.layers).map((each) => ({
    ...each,
    source: inMtp(each.source),
    perExpert: each.perExpert.map(inMtp),
  }));
  const leaveOut = [...needless, otherEncoders, ...(c.tied ? [tiedHead] : [])];
  return matchTensors(expected, withExpertsApart(checkpoint), leaveOut);
}

/** A checkpoint stores the weights of these norms minus one. */
function plusOne(row: Row): Row {
  if (!/(?<!ssm_)norm\.weight$/.test(row.name)) return row;
  return { ...row, convert: (tensor) => withForm(tensor, { change: 'plus-one' }) };
}

function linearRows({ linear, hidden, taps }: Qwen35Config, isGguf: boolean): Row[] {
  const { heads, keyHeads, width } = linear;
  const values = heads * width;
  const channels = 2 * keyHeads * width + values;
  const input = (part: string, name: string, rows: number, before = 0): Row => ({
    ...matrix(`linear_attn.in_proj_${part}`, name, () => [rows, hidden]),
    convert: (tensor) => moveRows(tensor, linear, before),
  });
  const moveColumns = (tensor: ModelTensor, run: number): ModelTensor =>
    heads === keyHeads ? tensor : withForm(tensor, { groups: keyHeads, run });
  const ofHeads = { shape: () => [heads], keepF32: true };
  return [
    input('qkv', 'attn_qkv', channels, 2 * keyHeads),
    input('z', 'attn_gate', values),
    input('a', 'ssm_alpha', heads),
    input('b', 'ssm_beta', heads),
    {
      ...ofHeads,
      source: 'linear_attn.A_log',
      name: 'ssm_a',
      convert: (tensor) => withForm(moveColumns(tensor, 1), { change: 'negative-exp' }),
    },
    {
      ...ofHeads,
      source: 'linear_attn.dt_bias',
      name: 'ssm_dt.bias',
      convert: (tensor) => moveColumns(tensor, 1),
    },
    {
      ...matrix('linear_attn.conv1d', 'ssm_conv1d', () =>
        isGguf ? [channels, taps] : [channels, 1, taps],
      ),
      keepF32: true,
      convert: (tensor) => moveRows({ ...tensor, shape: [taps, channels] }, linear, 2 * keyHeads),
    },
    norm('linear_attn.norm', 'ssm_norm', () => [width]),
    {
      ...matrix('linear_attn.out_proj', 'ssm_out', () => [hidden, values]),
      convert: (tensor) => moveColumns(tensor, width),
    },
  ];
}

/** @param before heads of q and k in front of the value heads, which stay */
function moveRows(
  tensor: ModelTensor,
  { heads, keyHeads }: LinearHeads,
  before: number,
): ModelTensor {
  if (heads === keyHeads) return tensor;
  const order = Array.from({ length: before + heads }, (_, place) => {
    const head = place - before;
    if (head < 0) return place;
    return before + (head % keyHeads) * (heads / keyHeads) + Math.floor(head / keyHeads);
  });
  const why = 'in FP8 a head must have whole blocks of rows';
  return withRuns(tensor, order) ?? refuse({ file: 'config.json' }, 'linear_value_head_dim', why);
}

function sharedRows({ shared, hidden }: Qwen35Config, isGguf: boolean): Row[] {
  if (shared === undefined) return [];
  return [
    matrix('mlp.shared_expert.gate_proj', 'ffn_gate_shexp', () => [shared, hidden]),
    matrix('mlp.shared_expert.up_proj', 'ffn_up_shexp', () => [shared, hidden]),
    matrix('mlp.shared_expert.down_proj', 'ffn_down_shexp', () => [hidden, shared]),
    {
      ...matrix('mlp.shared_expert_gate', 'ffn_gate_inp_shexp', () =>
        isGguf ? [hidden] : [1, hidden],
      ),
      keepF32: true,
      // llama.cpp's converter keeps this dimension of 1.
      convert: (tensor) => ({ ...tensor, shape: [hidden, 1] }),
    },
  ];
}

/** What the MTP layer has beyond a layer of full attention. */
function mtpRows({ layers, textLayers, hidden }: Qwen35Config): Row[] {
  if (layers === textLayers) return [];
  const own = `blk.${textLayers}.nextn`;
  return [
    matrix('mtp.fc', `${own}.eh_proj`, () => [hidden, 2 * hidden]),
    norm('mtp.pre_fc_norm_embedding', `${own}.enorm`),
    norm('mtp.pre_fc_norm_hidden', `${own}.hnorm`),
    norm('mtp.norm', `${own}.shared_head_norm`),
  ];
}
