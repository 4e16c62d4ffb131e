/**
 * What the indexers of sparse attention share. An indexer chooses the keys that a query sees.
 *
 * In a chunk that is no longer than its top-k it chooses all. So it never runs: its matrices are only measured, and
 * longer chunks are refused.
 */

import type { Register } from '../forward.ts';
import { HEAD_DIM_MAX, HEADS_MAX } from './decoder-hparams.ts';
import { CONTEXT_MAX, integer } from './hparams.ts';
import type { LayerBuilder, TensorOptions } from './layer-builder.ts';

/** The arguments are the names in config.json. */
export function indexerHparams(
  heads = 'index_n_heads',
  width = 'index_head_dim',
  topK = 'index_topk',
) {
  return {
    indexerHeads: integer(heads, 'attention.indexer.head_count', { max: HEADS_MAX }),
    indexerDim: integer(width, 'attention.indexer.key_length', { max: HEAD_DIM_MAX }),
    indexerTopK: integer(topK, 'attention.indexer.top_k', { max: CONTEXT_MAX }),
  };
}

/** Declares a matrix whose input goes into the importance matrix, but which is not multiplied. */
export function measured(
  l: LayerBuilder,
  from: Register,
  [source, name]: readonly [source: string, name: string],
  rows: number,
  options?: TensorOptions,
): void {
  const shape = [rows, l.ops.width(from)];
  l.ops.measure(from, l.tensor(`${source}.weight`, `${name}.weight`, shape, options));
}
