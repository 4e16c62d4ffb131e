/**
 * Hyper-connections, which replace the residual add where the hidden state has several streams.
 *
 *   streams ──▶ a weighted sum ──▶ attention or experts ──▶ added to each stream with a share of its own
 *
 * DeepSeek V4 also mixes the streams, by a matrix from Sinkhorn's normalization (kernels/contract/DET-1.md §15).
 * Qwen4 gates each number of the sum.
 */

import type { Spellings } from '../../checkpoint/normalize/saved-forms.ts';
import type { Register } from '../forward.ts';
import { factor, integer } from './hparams.ts';
import { HIDDEN, type LayerBuilder, NORMED } from './layer-builder.ts';

export interface Streams {
  /** The width of each stream. */
  readonly hidden: number;
  readonly streams: number;
}

/** Attention or the experts: gets its input, and returns its result. */
type Branch = (x: Register) => Register;

const NORMED_STREAMS: Register = 'normed streams';
const SPREAD: Register = 'spread';

/** In the input stage: every stream starts as the token's embedding. */
export function spreadStreams(l: LayerBuilder, h: Streams, embedded: Register): void {
  l.ops.join(HIDDEN, new Array<Register>(h.streams).fill(embedded));
  l.ops.leave(HIDDEN);
}

/** An RMS norm of each stream, with its own part of the weight. */
export function normStreams(
  l: LayerBuilder,
  h: Streams,
  [source, name]: readonly [source: string, name: string],
  { from, into = from }: { readonly from: Register; readonly into?: Register },
): Register {
  l.ops.norm(into, from, { width: h.hidden, epsilon: l.epsilon });
  l.ops.multiply(into, l.normWeight(source, name, h.streams * h.hidden));
  return into;
}

export function meanOfStreams(l: LayerBuilder, h: Streams): Register {
  l.ops.mix(NORMED, HIDDEN, h.hidden);
  l.ops.scale(NORMED, 1 / h.streams);
  return NORMED;
}

export const sinkhornHparams = {
  streams: integer('hc_mult', 'hyper_connection.count', { min: 4, max: 4, default: 4 }),
  sinkhornIterations: integer('hc_sinkhorn_iters', 'hyper_connection.sinkhorn_iterations', {
    max: 100,
    default: 20,
  }),
  streamEpsilon: factor('hc_eps', 'hyper_connection.epsilon', {
    min: 1e-12,
    max: 0.1,
    default: 1e-6,
  }),
};

export const sinkhornSpellings: Spellings = {
  'attn_hc.fn': 'hc_attn_fn',
  'attn_hc.base': 'hc_attn_base',
  'attn_hc.scale': 'hc_attn_scale',
  'ffn_hc.fn': 'hc_ffn_fn',
  'ffn_hc.base': 'hc_ffn_base',
  'ffn_hc.scale': 'hc_ffn_scale',
};

export interface SinkhornStreams extends Streams {
  readonly sinkhornIterations: number;
  readonly streamEpsilon: number;
}

export function sinkhornConnection(
  l: LayerBuilder,
  h: SinkhornStreams,
  part: 'attn' | 'ffn',
  branch: Branch,
): void {
  const { ops } = l;
  const { hidden, streams } = h;
  const shares = sharesOf(l, h, [`hc_${part}`, `hc_${part}`], true);
  ops.split(shares, { 'shares in': streams, 'shares out': streams, 'shares kept': streams ** 2 });
  ops.mix(NORMED, HIDDEN, hidden, 'shares in');
  ops.mix(SPREAD, branch(NORMED), hidden, 'shares out');
  ops.mix('kept', HIDDEN, hidden, 'shares kept');
  ops.add(HIDDEN, 'kept', SPREAD);
}

/** The sum of the streams that the last norm takes. */
export function sinkhornHead(l: LayerBuilder, h: SinkhornStreams): Register {
  l.ops.mix(NORMED, HIDDEN, h.hidden, sharesOf(l, h, ['hc_head', 'output_hc'], false));
  return NORMED;
}

/** @param isOfLayer false for the head, which only sums the streams and is not measured */
function sharesOf(
  l: LayerBuilder,
  { hidden, streams, sinkhornIterations: iterations, streamEpsilon: epsilon }: SinkhornStreams,
  [source, name]: readonly [source: string, name: string],
  isOfLayer: boolean,
): Register {
  const rows = isOfLayer ? streams * (2 + streams) : streams;
  const tensor = (part: string, shape: number[]) =>
    l.tensor(`${source}_${part}`, `${name}_${part}.weight`, shape, { keepF32: true });
  const weight = tensor('fn', [rows, streams * hidden]);
  l.ops.norm(NORMED_STREAMS, HIDDEN, { epsilon: l.epsilon });
  if (isOfLayer) l.ops.collect(NORMED_STREAMS, weight);
  l.ops.matmul('shares', NORMED_STREAMS, weight);
  const [scales, bias] = [tensor('scale', [isOfLayer ? 3 : 1]), tensor('base', [rows])];
  l.ops.connect({ into: 'shares', scales, bias, streams, iterations, epsilon });
  return 'shares';
}

export interface GatedStreams extends Streams {
  readonly streamRank: number;
}

export function gatedConnection(
  l: LayerBuilder,
  h: GatedStreams,
  source: string,
  name: string,
  branch: Branch,
): void {
  const { ops } = l;
  const x = gatedMean(l, h, [source, name], true);
  const injected = { into: 'shares', rows: h.streams };
  const shares = l.linear(
    NORMED_STREAMS,
    `${source}.block_inject_weight`,
    `${name}_inject`,
    injected,
  );
  ops.scale(shares, 1 / h.streams);
  ops.apply(shares, 'sigmoid');
  ops.scale(shares, 2);
  ops.mix(SPREAD, branch(x), h.hidden, shares);
  ops.add(HIDDEN, HIDDEN, SPREAD);
}

/** The input of the output matrix. */
export function gatedHead(
  l: LayerBuilder,
  h: GatedStreams,
  source: string,
  name: string,
): Register {
  return gatedMean(l, h, [source, name], false);
}

function gatedMean(
  l: LayerBuilder,
  h: GatedStreams,
  [source, name]: readonly [source: string, name: string],
  isMeasured: boolean,
): Register {
  const { ops } = l;
  const linear = (from: Register, part: string, rows: number): Register => {
    const shape = [rows, ops.width(from)];
    const weight = l.tensor(
      `${source}.input_mix_weight_${part}.weight`,
      `${name}_${part}.weight`,
      shape,
    );
    if (isMeasured) ops.collect(from, weight);
    ops.matmul(`streams ${part}`, from, weight);
    return `streams ${part}`;
  };
  const registers = { from: HIDDEN, into: NORMED_STREAMS };
  const normed = normStreams(l, h, [`${source}.hc_norm`, `${name}_norm`], registers);
  const low = linear(normed, 'down', h.streamRank);
  ops.scale(low, 1 / h.streams);
  // silu
  ops.gate(low, low, low, 'sigmoid');
  const gates = linear(low, 'up', h.streams * h.hidden);
  ops.gate(gates, gates, normed, 'sigmoid');
  ops.mix(NORMED, gates, h.hidden);
  ops.scale(NORMED, 1 / h.streams);
  return NORMED;
}
