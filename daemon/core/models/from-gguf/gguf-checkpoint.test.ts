import { expect, test } from 'vitest';
import type { BlockTypeName } from '../../gguf/block-types.ts';
import type { KeyValue } from '../../gguf/metadata.ts';
import type { Model } from '../family.ts';
import { f32, u32 } from '../key-values.ts';
import { ggufCheckpoint, whyNotMeasured } from './gguf-checkpoint.ts';
import { checkExpertsStacked, olderName } from './older-forms.ts';

// That the sums are those of the checkpoint is shown in cluster-tests/published/families.test.ts.
const general: readonly KeyValue[] = [
  ...['block_count', 'context_length', 'embedding_length', 'feed_forward_length'],
  'attention.head_count',
].map((name) => u32(`qwen3.${name}`, 2));

function modelOf(architecture: string, dtype: BlockTypeName, keys = general): Model {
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

function withTensors(model: Model, ...names: string[]): Model {
  const [first] = model.tensors;
  return { ...model, tensors: first ? names.map((name) => ({ ...first, name })) : [] };
}

test('experts in MXFP4 are precise only in a family that is published so', () => {
  const packed = (architecture: string) =>
    withTensors(modelOf(architecture, 'MXFP4'), 'blk.0.ffn_up_exps.weight');
  expect(whyNotMeasured(packed('qwen3moe'))).toContain('is MXFP4');
  expect(whyNotMeasured(packed('gpt-oss'))).toBeUndefined();
  expect(whyNotMeasured(packed('deepseek4'))).toBeUndefined();
});

test('older forms of attention and of experts are named', () => {
  const latent = withTensors(modelOf('deepseek2', 'Q8_0'), 'blk.0.attn_kv_b.weight');
  expect(whyNotMeasured(latent)).toContain('attn_kv_b');
  const single = olderName('blk.3.ffn_up_exps.weight');
  expect(single).toBe('blk.3.ffn_up.0.weight');
  expect(() => checkExpertsStacked(withTensors(modelOf('llama', 'Q8_0'), single))).toThrow(
    /QD-3308/,
  );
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
