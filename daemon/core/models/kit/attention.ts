/**
 * The block of grouped-query attention with RoPE, kernels/contract/DET-1.md §7 and §8.
 *
 *   projections ──▶ norms of q and k ──▶ RoPE ──▶ attention ──▶ gate ──▶ output projection
 *
 * A family whose projections differ writes those itself and calls `attend` (phi3.ts).
 */

import type { Register } from '../forward.ts';
import { type Bias, BRANCH, type LayerBuilder } from './layer-builder.ts';
import type { Rope } from './rope-config.ts';
import { ropeTables } from './rope-hparams.ts';

interface Heads {
  readonly hidden: number;
  readonly heads: number;
  readonly kvHeads: number;
  readonly headDim: number;
  readonly rope: Rope;
}

/** Names in the checkpoint, where they are not the usual ones. */
interface Names {
  readonly module?: string;
  /** What follows `q_` and `k_`. */
  readonly norm?: string;
  readonly output?: string;
  readonly sinks?: string;
}

interface AttendOptions {
  readonly names?: Names;
  /** Whether q and k are normalized before RoPE: each head, or all heads together. */
  readonly qkNorm?: boolean | 'whole';
  /** In place of the model's; false for a layer without RoPE. */
  readonly rope?: Rope | false;
  /** Keys that a query sees, itself among them; all by default. */
  readonly window?: number;
  /** Of the scores; 1 / √headDim by default. */
  readonly scale?: number;
  readonly sinks?: boolean;
  /** In q, the rows of each head are followed by as many rows for its output gate. */
  readonly gated?: boolean;
  /** Output gates from a matrix of their own (`outputGates`). */
  readonly gates?: Register;
  readonly outputBias?: Bias;
}

export interface AttentionOptions extends AttendOptions {
  /**
   * Whether llama.cpp uses interleaved RoPE, while transformers rotates the two halves of a head: then a GGUF
   * has the rows of q and k in another order.
   */
  readonly interleaved?: boolean;
  /** Of q, k and v; optional by default. */
  readonly bias?: Bias;
}

export function attention(
  l: LayerBuilder,
  x: Register,
  h: Heads,
  options: AttentionOptions = {},
): Register {
  projectHeads(l, x, h, options);
  return attend(l, h, options);
}

/** @param rows one for each head, or for each of its numbers */
export function outputGates(l: LayerBuilder, x: Register, source: string, rows: number): Register {
  return l.linear(x, `self_attn.${source}`, 'attn_gate', { into: 'gates', rows });
}

/** Fills the registers `queries`, `keys` and `values`. */
export function projectHeads(
  l: LayerBuilder,
  x: Register,
  h: Heads,
  options: AttentionOptions,
): void {
  const { interleaved, gated, bias = 'optional', names: { module = 'self_attn' } = {} } = options;
  const { heads, kvHeads, headDim } = h;
  const project = (part: string, into: Register, count: number, headRows?: number): Register => {
    const shape = { into, rows: count * headDim, bias, headRows };
    return l.linear(x, `${module}.${part}_proj`, `attn_${part}`, shape);
  };
  const projectForRope = (part: string, into: Register, count: number): void => {
    // The kernels rotate halves.
    if (interleaved && l.isGguf)
      l.ops.unpair(into, project(part, `paired ${into}`, count), headDim);
    else project(part, into, count, interleaved ? headDim : undefined);
  };
  if (gated) {
    l.ops.split(project('q', 'gated queries', 2 * heads), { queries: headDim, gates: headDim });
  } else projectForRope('q', 'queries', heads);
  projectForRope('k', 'keys', kvHeads);
  project('v', 'values', kvHeads);
}

/** Everything after the projections, which are in the registers `queries`, `keys` and `values`. */
export function attend(l: LayerBuilder, h: Heads, options: AttendOptions = {}): Register {
  const { headDim: width } = h;
  const { rope = h.rope, window = 0, scale = 1 / Math.sqrt(width) } = options;
  const {
    module = 'self_attn',
    norm = 'norm',
    output = 'o_proj',
    sinks: sinkName = 'sinks',
  } = options.names ?? {};
  const position = (part: string, from: 'queries' | 'keys'): void => {
    const normed = options.qkNorm === 'whole' ? { from } : { from, width };
    if (options.qkNorm) l.norm(`${module}.${part}_${norm}`, `attn_${part}_norm`, normed);
    if (rope === false) return;
    const tables = ropeTables(rope, width);
    const numbers = { keys: l.table(tables.keys), queries: l.table(tables.queries) };
    l.ops.rope(from, width, numbers[from], rope.width);
  };
  position('q', 'queries');
  position('k', 'keys');
  const sinks = options.sinks
    ? l.tensor(`${module}.${sinkName}`, 'attn_sinks.weight', [h.heads])
    : undefined;
  const registers = { into: 'queries', queries: 'queries', keys: 'keys', values: 'values' };
  l.ops.attention({ ...registers, width, window, scale, sinks });
  if (options.gated) l.ops.gate('queries', 'gates', 'queries', 'sigmoid');
  if (options.gates) l.ops.gate('gated', options.gates, 'queries', 'sigmoid');
  const shape = { into: BRANCH, rows: h.hidden, bias: options.outputBias };
  return l.linear(options.gates ? 'gated' : 'queries', `${module}.${output}`, 'attn_output', shape);
}
