import { expect, test } from 'vitest';
import type { KeyValue } from '../../gguf/metadata.ts';
import type { Model } from '../family.ts';
import { f32, u32 } from '../key-values.ts';
import { ggufCheckpoint, whyNotMeasured } from './gguf-checkpoint.ts';

// That the sums are those of the checkpoint is shown in cluster-tests/published/families.test.ts.
const general: readonly KeyValue[] = [
  ...['block_count', 'context_length', 'embedding_length', 'feed_forward_length'],
  'attention.head_count',
].map((name) => u32(`qwen3.${name}`, 2));

function modelOf(architecture: string, dtype: 'BF16' | 'Q8_0' | 'Q4_0', keys = general): Model {
  const source = {
    kind: 'gguf' as const,
    dtype,
    parts: [{ file: 'x', offset: 0, bytes: 8 }],
    shard: 0,
  };
  const tensor = { name: 'token_embd.weight', shape: [2, 2], keepF32: false, source } as const;
  const shape = { architecture, layers: 2, heads: 2, kvHeads: 2, experts: 0 };
  return { shape, tensors: [tensor], general: keys, parameters: [], vocabulary: [], leftOut: [] };
}

test('a GGUF that cannot be measured says why', () => {
  expect(whyNotMeasured(modelOf('falcon', 'BF16'))).toBe('unsupported architecture falcon');
  expect(whyNotMeasured(modelOf('qwen3', 'Q4_0'))).toBe(
    'token_embd.weight is Q4_0, which has lost too much precision',
  );
  expect(whyNotMeasured(modelOf('qwen3', 'Q8_0'))).toBeUndefined();
  expect(whyNotMeasured(modelOf('qwen3', 'BF16'))).toBeUndefined();
});

test('the error names a missing value that the forward pass needs', () => {
  const measure = (keys: readonly KeyValue[]) => () =>
    ggufCheckpoint(modelOf('qwen3', 'BF16', keys), [], undefined);
  expect(measure(general)).toThrow(
    expect.objectContaining({
      detail: expect.objectContaining({ key: 'qwen3.attention.layer_norm_rms_epsilon' }),
    }),
  );
  const epsilon = f32('qwen3.attention.layer_norm_rms_epsilon', 1e-6);
  expect(measure([...general, epsilon])().config).toMatchObject({ hidden_size: 2, head_dim: 1 });
});
