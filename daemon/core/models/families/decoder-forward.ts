/**
 * The forward pass that most language models share.
 *
 *   DecoderConfig + the model's tensors ──▶ plainForward ──▶ Forward
 *
 * Each layer runs a norm, attention and a residual add, then a norm, a gated feed-forward (SiLU) or experts,
 * and another residual add. Biases, sinks, head norms and a shared expert apply if the layer has their tensors.
 * The numbers follow kernels/DET-1.md, the entries of an importance matrix are those that llama-imatrix
 * collects. Read next: layer-writer.ts.
 */

import { assert } from '../../../util/assert.ts';
import type { ModelTensor } from '../family.ts';
import { LayerWriter, type Weights, weightsOf } from '../forward/layer-writer.ts';
import type { Activation, Forward, InputStage, Layer, Register, RopeTable } from '../forward.ts';
import type { DecoderConfig } from './decoder-config.ts';
import { type LinearHeads, linearAttention } from './linear-attention.ts';

const EMBEDDING = 'token_embd.weight';
const DOWN_SCALE = 'ffn_down_exps.scale';
const HIDDEN: Register = 'hidden';
/** The normalized hidden state, the input of the matmuls that follow. */
const NORMED: Register = 'normed';
/** What is added to the hidden state. */
const BRANCH: Register = 'branch';

/** An index into `tablesOf`. */
const USUAL_TABLE = 0;
const GROWING_TABLE = 1;

interface PlainOptions {
  /** The rows of q and k are interleaved, as in a GGUF that uses interleaved RoPE. */
  readonly isPaired?: boolean;
  /** In q, the rows of each head are followed by as many rows for its output gate. */
  readonly hasGatedHeads?: boolean;
  /** Of the layers that have linear attention. */
  readonly linear?: LinearHeads;
  /** Keys that a query of the layer sees; 0 is all. */
  readonly windowOf?: (layer: number) => number;
  /** The experts' activation; SiLU by default. */
  readonly activation?: Activation;
}

export function plainForward(
  config: DecoderConfig,
  tensors: readonly ModelTensor[],
  options: PlainOptions,
): Forward {
  const weights = weightsOf(tensors);
  const state = [{ register: HIDDEN, width: config.hidden }];
  return {
    hiddenWidth: config.hidden,
    vocabulary: config.vocabulary,
    front: inputStageOf(weights),
    layers: Array.from({ length: config.layers }, (_, n) =>
      layerOf({ ...config, ...options }, weights, n),
    ),
    head: headOf(config, weights),
    tables: tablesOf(config),
    boundaries: Array.from({ length: config.layers + 1 }, () => state),
  };
}

function inputStageOf(weights: Weights): InputStage {
  const table = weights.get(EMBEDDING);
  assert(table !== undefined, `the model has no ${EMBEDDING}`);
  const front = new LayerWriter(weights, '');
  front.read(HIDDEN, table.shape[0] ?? 0);
  front.leave(HIDDEN);
  return { lookups: [{ into: HIDDEN, table, factor: 1 }], layer: front.finish() };
}

/** The register that RoPE applies to, and the tensor that it comes from. */
const rotated = [
  ['queries', 'attn_q'],
  ['keys', 'attn_k'],
] as const;

function layerOf(c: DecoderConfig & PlainOptions, weights: Weights, n: number): Layer {
  const { epsilon, linear } = c;
  const layer = new LayerWriter(weights, `blk.${n}.`);
  layer.read(HIDDEN, c.hidden);

  layer.norm(NORMED, HIDDEN, { weight: 'attn_norm.weight', epsilon });
  if (linear !== undefined && layer.has('ssm_a')) {
    linearAttention(layer, { ...linear, into: BRANCH, from: NORMED, epsilon });
  } else attention(layer, c, n);
  layer.add(HIDDEN, HIDDEN, BRANCH);

  const weight = layer.has('ffn_norm.weight') ? 'ffn_norm.weight' : 'post_attention_norm.weight';
  layer.norm(NORMED, HIDDEN, { weight, epsilon });
  if (c.moe === undefined) feedForward(layer, BRANCH);
  else moe(layer, c.moe.used, c.activation);
  layer.add(HIDDEN, HIDDEN, BRANCH);

  layer.leave(HIDDEN);
  return layer.finish();
}

/** Fills queries, keys and values. */
function project(layer: LayerWriter, c: DecoderConfig & PlainOptions): void {
  const { headDim: width } = c;
  layer.collect(NORMED, ['attn_q.weight', 'attn_k.weight', 'attn_v.weight']);
  for (const [register, name] of rotated) {
    if (c.isPaired) {
      matmul(layer, `paired ${register}`, NORMED, name);
      layer.unpair(register, `paired ${register}`, width);
    } else if (c.hasGatedHeads && register === 'queries') {
      matmul(layer, 'gated queries', NORMED, name);
      layer.split('gated queries', { queries: width, gates: width });
    } else matmul(layer, register, NORMED, name);
  }
  matmul(layer, 'values', NORMED, 'attn_v');
}

function attention(layer: LayerWriter, c: DecoderConfig & PlainOptions, n: number): void {
  const { epsilon, headDim: width } = c;
  project(layer, c);
  for (const [register, name] of rotated) {
    const weight = `${name}_norm.weight`;
    if (layer.has(weight)) layer.norm(register, register, { width, weight, epsilon });
    if (c.rotates?.[n] === false) continue;
    const grows = register === 'queries' && c.rope.growth !== undefined;
    layer.rope(register, width, grows ? GROWING_TABLE : USUAL_TABLE, c.rope.width);
  }
  const heads = { into: 'queries', queries: 'queries', keys: 'keys', values: 'values' };
  const window = c.windowOf?.(n) ?? 0;
  layer.attention({
    ...heads,
    width,
    window,
    scale: 1 / Math.sqrt(width),
    sinks: 'attn_sinks.weight',
  });
  if (c.hasGatedHeads) layer.gate('queries', 'gates', 'queries', 'sigmoid');
  layer.collect('queries', ['attn_output.weight']);
  matmul(layer, BRANCH, 'queries', 'attn_output');
}

/** With its bias, where the model has one. */
function matmul(layer: LayerWriter, into: Register, from: Register, name: string): void {
  layer.matmul(into, from, `${name}.weight`);
  if (layer.has(`${name}.bias`)) layer.bias(into, `${name}.bias`);
}

/** @param ending the suffix of its tensor names */
function feedForward(layer: LayerWriter, into: Register, ending = ''): void {
  layer.collect(NORMED, [`ffn_gate${ending}.weight`, `ffn_up${ending}.weight`]);
  matmul(layer, 'gate', NORMED, `ffn_gate${ending}`);
  matmul(layer, 'up', NORMED, `ffn_up${ending}`);
  layer.gate('gate', 'gate', 'up', 'silu');
  layer.collect('gate', [`ffn_down${ending}.weight`]);
  matmul(layer, into, 'gate', `ffn_down${ending}`);
}

function moe(layer: LayerWriter, used: number, activation: Activation = 'silu'): void {
  layer.collect(NORMED, ['ffn_gate_inp.weight']);
  matmul(layer, 'router', NORMED, 'ffn_gate_inp');
  layer.route('routing', 'router', used, layer.has(DOWN_SCALE) ? DOWN_SCALE : undefined);
  layer.experts({
    into: BRANCH,
    from: NORMED,
    routing: 'routing',
    used,
    activation,
    down: 'ffn_down_exps.weight',
    gateBias: 'ffn_gate_exps.bias',
    upBias: 'ffn_up_exps.bias',
    downBias: 'ffn_down_exps.bias',
  });
  if (!layer.has('ffn_gate_inp_shexp.weight')) return;
  layer.collect(NORMED, ['ffn_gate_inp_shexp.weight']);
  matmul(layer, 'share', NORMED, 'ffn_gate_inp_shexp');
  feedForward(layer, 'shared', '_shexp');
  layer.gate('gated shared', 'share', 'shared', 'sigmoid');
  layer.add(BRANCH, BRANCH, 'gated shared');
}

export function headOf(
  c: Pick<DecoderConfig, 'tied' | 'hidden' | 'epsilon'>,
  weights: Weights,
  softcap = 0,
): Layer {
  const head = new LayerWriter(weights, '');
  const weight = c.tied ? EMBEDDING : 'output.weight';
  head.read(HIDDEN, c.hidden);
  head.input('targets', 1);
  head.norm(NORMED, HIDDEN, { weight: 'output_norm.weight', epsilon: c.epsilon });
  head.collect(NORMED, [weight]);
  head.loss({ into: 'loss', from: NORMED, weight, targets: 'targets', softcap });
  head.leave('loss');
  return head.finish();
}

/** One table for keys, and a separate one for queries if they are scaled by position. */
function tablesOf({ headDim, rope }: DecoderConfig): RopeTable[] {
  const { width = headDim, base, factors, magnitude, growth } = rope;
  const table = { width, base, factors, magnitude };
  return growth === undefined ? [table] : [table, { ...table, growth }];
}
