/**
 * The attention block of DeepSeek V4: a sliding window, and a summary of each earlier block of positions.
 *
 *   x ──▶ queries, one key that is also the value ──▶ attention ──▶ RoPE back ──▶ output in groups
 *    └──▶ compressor (kernels/contract/DET-1.md §16) ──▶ summaries ──┘
 */

import type { Register } from '../forward.ts';
import { BRANCH, type LayerBuilder } from './layer-builder.ts';
import type { Rope } from './rope-config.ts';
import { ropeTables } from './rope-hparams.ts';

export interface CompressedHeads {
  readonly hidden: number;
  readonly heads: number;
  readonly headDim: number;
  /** How many of the last numbers of a head are rotated. */
  readonly ropeDim: number;
  readonly queryRank: number;
  readonly outputGroups: number;
  /** Of each group. */
  readonly outputRank: number;
  readonly window: number;
}

interface CompressedOptions {
  readonly rope: Rope;
  /** Positions per summary; 0 means no summaries. */
  readonly ratio: number;
  /** Declares and measures the tensors of an indexer. */
  readonly indexer?: (queryLatent: Register) => void;
}

/** With this ratio a summary covers the block before its own too. */
const OVERLAPPING_RATIO = 4;

export function compressedAttention(
  l: LayerBuilder,
  x: Register,
  h: CompressedHeads,
  { rope, ratio, indexer }: CompressedOptions,
): Register {
  const { ops, epsilon } = l;
  const { heads, headDim: width, outputGroups } = h;
  const rotation = { width, table: l.table(ropeTables(rope, h.ropeDim).keys), rotated: h.ropeDim };
  const rotate = (into: Register) => ops.ropeLast({ ...rotation, into, pairing: 'neighbours' });

  const latent = l.linear(x, 'attn.wq_a', 'attn_q_a', { into: 'query latent', rows: h.queryRank });
  l.norm('attn.q_norm', 'attn_q_a_norm', { from: latent });
  const queries = l.linear(latent, 'attn.wq_b', 'attn_q_b', {
    into: 'queries',
    rows: heads * width,
  });
  indexer?.(latent);
  ops.norm(queries, queries, { width, epsilon });
  rotate(queries);
  const keys = l.linear(x, 'attn.wkv', 'attn_kv', { into: 'keys', rows: width });
  rotate(l.norm('attn.kv_norm', 'attn_kv_a_norm', { from: keys }));
  const more = ratio === 0 ? undefined : { summaries: compress(l, x, width, ratio), ratio };
  if (more) rotate(more.summaries);

  const sinks = l.tensor('attn.attn_sink', 'attn_sinks.weight', [heads]);
  const registers = { into: queries, queries, keys, values: keys, ...more };
  ops.attention({ ...registers, width, window: h.window, scale: 1 / Math.sqrt(width), sinks });
  ops.ropeLast({ ...rotation, into: queries, pairing: 'neighbours back' });

  const shape = [outputGroups * h.outputRank, (heads * width) / outputGroups];
  ops.matmulRuns('groups', queries, l.tensor('attn.wo_a.weight', 'attn_output_a.weight', shape));
  return l.linear('groups', 'attn.wo_b', 'attn_output_b', { into: BRANCH, rows: h.hidden });
}

function compress(l: LayerBuilder, x: Register, width: number, ratio: number): Register {
  const rows = ratio === OVERLAPPING_RATIO ? 2 * width : width;
  const linear = (part: string): Register =>
    l.linear(x, `attn.compressor.w${part}`, `attn_compressor_${part}`, {
      into: `pooled ${part}`,
      rows,
    });
  const weight = l.tensor('attn.compressor.ape', 'attn_compressor_ape.weight', [ratio, rows], {
    keepF32: true,
  });
  l.ops.pool({ into: 'summaries', values: linear('kv'), gate: linear('gate'), weight }, width);
  return l.norm('attn.compressor.norm', 'attn_compressor_norm', { from: 'summaries' });
}
