/**
 * Plain decoder: the forward pass that most language models share.
 *
 *   DecoderConfig + the model's tensors ──▶ plainForward ──▶ Forward
 *
 * In each layer norm, attention and its sum with the hidden state, then norm, a gated feed-forward
 * (silu) or experts of that kind, and their sum. The numbers follow kernels/DET-1.md, the entries of an
 * importance matrix are those that llama-imatrix collects. Read next: layer-writer.ts.
 */

import { assert } from '../../../proto/assert.ts';
import type { DecoderConfig } from './decoder-config.ts';
import type { ModelTensor } from './family.ts';
import type { Forward, Front, Layer, Register, RotationTable } from './forward.ts';
import { LayerWriter, type Weights, weightsOf } from './layer-writer.ts';

const EMBEDDING = 'token_embd.weight';
const HIDDEN: Register = 'hidden';
/** What a norm makes of the hidden state, for the products after it. */
const NORMED: Register = 'normed';
/** What is added to the hidden state. */
const BRANCH: Register = 'branch';

/** Of `tablesOf`. */
const USUAL_TABLE = 0;
const GROWING_TABLE = 1;

interface PlainOptions {
  /** The rows of q and k stand in pairs, as in a GGUF whose reader rotates neighbours. */
  readonly isPaired: boolean;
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
    front: frontOf(weights),
    layers: Array.from({ length: config.layers }, (_, n) =>
      layerOf({ ...config, ...options }, weights, n),
    ),
    head: headOf(config, weights),
    tables: tablesOf(config),
    cuts: Array.from({ length: config.layers + 1 }, () => state),
  };
}

function frontOf(weights: Weights): Front {
  const table = weights.get(EMBEDDING);
  assert(table !== undefined, `the model has no ${EMBEDDING}`);
  const front = new LayerWriter(weights, '');
  front.read(HIDDEN, table.shape[0] ?? 0);
  front.leave(HIDDEN);
  return { lookups: [{ into: HIDDEN, table, factor: 1 }], layer: front.finish() };
}

/** What is rotated, and the tensor that it comes from. */
const rotated = [
  ['queries', 'attn_q'],
  ['keys', 'attn_k'],
] as const;

function layerOf(c: DecoderConfig & PlainOptions, weights: Weights, n: number): Layer {
  const { epsilon, headDim: width } = c;
  const layer = new LayerWriter(weights, `blk.${n}.`);
  layer.read(HIDDEN, c.hidden);

  layer.norm(NORMED, HIDDEN, { weight: 'attn_norm.weight', epsilon });
  layer.collect(NORMED, ['attn_q.weight', 'attn_k.weight', 'attn_v.weight']);
  for (const [register, name] of rotated) {
    const made = c.isPaired ? `paired ${register}` : register;
    product(layer, made, NORMED, name);
    if (c.isPaired) layer.unpair(register, made, width);
  }
  product(layer, 'values', NORMED, 'attn_v');
  for (const [register, name] of rotated) {
    const weight = `${name}_norm.weight`;
    if (layer.has(weight)) layer.norm(register, register, { width, weight, epsilon });
    if (c.rotates?.[n] === false) continue;
    const grows = register === 'queries' && c.rope.growth !== undefined;
    layer.rotate(register, width, grows ? GROWING_TABLE : USUAL_TABLE);
  }
  const heads = { into: 'queries', queries: 'queries', keys: 'keys', values: 'values' };
  layer.attention({ ...heads, width, window: 0, scale: 1 / Math.sqrt(width) });
  layer.collect('queries', ['attn_output.weight']);
  product(layer, BRANCH, 'queries', 'attn_output');
  layer.add(HIDDEN, HIDDEN, BRANCH);

  layer.norm(NORMED, HIDDEN, { weight: 'ffn_norm.weight', epsilon });
  if (c.mixture === undefined) feedForward(layer);
  else mixture(layer, c.mixture.used);
  layer.add(HIDDEN, HIDDEN, BRANCH);

  layer.leave(HIDDEN);
  return layer.finish();
}

/** With its bias, where the model has one. */
function product(layer: LayerWriter, into: Register, from: Register, name: string): void {
  layer.product(into, from, `${name}.weight`);
  if (layer.has(`${name}.bias`)) layer.bias(into, `${name}.bias`);
}

function feedForward(layer: LayerWriter): void {
  layer.collect(NORMED, ['ffn_gate.weight', 'ffn_up.weight']);
  product(layer, 'gate', NORMED, 'ffn_gate');
  product(layer, 'up', NORMED, 'ffn_up');
  layer.gate('gate', 'gate', 'up', 'silu');
  layer.collect('gate', ['ffn_down.weight']);
  product(layer, BRANCH, 'gate', 'ffn_down');
}

function mixture(layer: LayerWriter, used: number): void {
  layer.collect(NORMED, ['ffn_gate_inp.weight']);
  layer.product('router', NORMED, 'ffn_gate_inp.weight');
  layer.route('routing', 'router', used);
  layer.experts({
    into: BRANCH,
    from: NORMED,
    routing: 'routing',
    used,
    activation: 'silu',
    gateUp: ['ffn_gate_exps.weight', 'ffn_up_exps.weight'],
    down: 'ffn_down_exps.weight',
  });
}

function headOf(c: DecoderConfig, weights: Weights): Layer {
  const head = new LayerWriter(weights, '');
  const weight = c.tied ? EMBEDDING : 'output.weight';
  head.read(HIDDEN, c.hidden);
  head.input('targets', 1);
  head.norm(NORMED, HIDDEN, { weight: 'output_norm.weight', epsilon: c.epsilon });
  head.collect(NORMED, [weight]);
  head.loss({ into: 'loss', from: NORMED, weight, targets: 'targets', softcap: 0 });
  head.leave('loss');
  return head.finish();
}

/** One for keys, and for queries one of their own where they grow. */
function tablesOf({ headDim: width, rope }: DecoderConfig): RotationTable[] {
  const { base, factors, magnitude, growth } = rope;
  const table = { width, base, factors, magnitude };
  return growth === undefined ? [table] : [table, { ...table, growth }];
}
