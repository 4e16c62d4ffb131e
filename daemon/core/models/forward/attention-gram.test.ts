/** Goal: only heads that the kernels can round together get Gram matrices. cluster-tests/refine/ has real families. */

import { expect, test } from 'vitest';
import type { Layer } from '../forward.ts';
import { listHeadTensors, withAttentionGram } from './attention-gram.ts';

function attentionLayer(width: number): Layer {
  const sizes = { heads: 2, keyHeads: 1, width, window: 0, scale: 1 };
  return {
    operations: [
      { kind: 'product', into: 'q', from: 'x', weight: 'attn_q' },
      { kind: 'product', into: 'k', from: 'x', weight: 'attn_k' },
      { kind: 'attention', into: 'y', queries: 'q', keys: 'k', values: 'v', ...sizes },
    ],
    ...{ weights: [], statistics: [], registers: new Map() },
    ...{ reads: [], leaves: [], inputs: [], multiplications: 0 },
  };
}

test.each([
  [64, ['attn_q', 'attn_k']],
  [512, ['attn_q', 'attn_k']],
  [514, []],
  [63, []],
])('heads of width %i have Gram matrices in %j', (width, tensors) => {
  expect([...listHeadTensors([withAttentionGram(attentionLayer(width))])]).toEqual(tensors);
});
