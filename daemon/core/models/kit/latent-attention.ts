/**
 * The block of multi-head latent attention, in the absorbed form that llama.cpp runs and measures.
 *
 *   x ──▶ query latent ──▶ heads ──× attn_k_b──▶ attention ──× attn_v_b──▶ output projection
 *    └──▶ latent of keys and values, which all heads share ──┘
 */

import type { Register, TensorName } from '../forward.ts';
import { BRANCH, type LayerBuilder } from './layer-builder.ts';
import type { Rope } from './rope-config.ts';
import { ropeTables } from './rope-hparams.ts';

export interface LatentHeads {
  readonly hidden: number;
  readonly heads: number;
  readonly queryRank: number;
  readonly kvRank: number;
  /** The numbers of a query head without RoPE, and with it. */
  readonly nopeDim: number;
  readonly ropeDim: number;
  readonly valueDim: number;
  /** Absent if `ropeDim` is 0. */
  readonly rope?: Rope;
}

interface LatentOptions {
  /** Of the scores. */
  readonly scale: number;
  /** (heads, kvRank, nopeDim) */
  readonly keyUp: TensorName;
  /** (heads, valueDim, kvRank) */
  readonly valueUp: TensorName;
  /** Declares and measures the tensors of an indexer. */
  readonly indexer?: (queryLatent: Register) => void;
}

export function latentAttention(
  l: LayerBuilder,
  x: Register,
  h: LatentHeads,
  { scale, keyUp, valueUp, indexer }: LatentOptions,
): Register {
  const { ops } = l;
  const { heads, kvRank, nopeDim, ropeDim } = h;
  const linear = (from: Register, source: string, name: string, rows: number): Register =>
    l.linear(from, `self_attn.${source}`, name, { into: name, rows });
  const latent = linear(x, 'q_a_proj', 'attn_q_a', h.queryRank);
  l.norm('self_attn.q_a_layernorm', 'attn_q_a_norm', { from: latent });
  const projected = linear(latent, 'q_b_proj', 'attn_q_b', heads * (nopeDim + ropeDim));
  indexer?.(latent);
  const width = kvRank + ropeDim;
  const compress = (): Register => linear(x, 'kv_a_proj_with_mqa', 'attn_kv_a_mqa', width);
  const normalize = (from: Register): Register =>
    l.norm('self_attn.kv_a_layernorm', 'attn_kv_a_norm', { from });
  // The values are the start of the keys.
  const attend = (keys: Register): void => {
    const registers = { into: 'queries', queries: 'queries', keys, values: keys };
    ops.attention({ ...registers, width, window: 0, scale: Math.fround(scale) });
  };
  if (h.rope === undefined) {
    ops.matmulRuns('queries', projected, keyUp);
    attend(normalize(compress()));
  } else {
    ops.split(projected, { 'plain queries': nopeDim, 'rotary queries': ropeDim });
    ops.matmulRuns('absorbed queries', 'plain queries', keyUp);
    ops.join('queries', ['absorbed queries', 'rotary queries'], heads);
    ops.split(compress(), { latent: kvRank, 'rotary key': ropeDim });
    ops.join('keys', [normalize('latent'), 'rotary key']);
    const table = l.table(ropeTables(h.rope, ropeDim).keys);
    for (const into of ['queries', 'keys']) {
      ops.ropeLast({ into, width, table, rotated: ropeDim, pairing: 'neighbours' });
    }
    attend('keys');
  }
  // What attention makes of the rotated numbers is dropped.
  ops.truncate('attended', 'queries', width, kvRank);
  ops.matmulRuns('values', 'attended', valueUp);
  return l.linear('values', 'self_attn.o_proj', 'attn_output', { into: BRANCH, rows: h.hidden });
}
