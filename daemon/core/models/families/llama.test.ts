import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';
import { readCheckpoint } from '../../../../cluster-tests/damage/checkpoint-directory.ts';
import { FaultError } from '../../../../proto/fault.ts';
import type { Checkpoint } from '../../checkpoint/checkpoint.ts';
import type { JsonObject } from '../../checkpoint/json.ts';
import { describeModel, forwardOf } from '../families.ts';
import type { DescribeOptions } from '../family.ts';

// What the tensors and keys of these models are to be is compared in cluster-tests/published/.
const read = (name: string): Promise<Checkpoint> =>
  readCheckpoint(fileURLToPath(new URL(`../../../../fixtures/published/${name}`, import.meta.url)));
const llama3 = await read('llama3');

const withConfig = (change: JsonObject): Checkpoint => {
  return { ...llama3, config: { ...llama3.config, ...change } };
};
const withTokenizer = (change: JsonObject): Checkpoint => {
  return { ...llama3, tokenizer: { ...llama3.tokenizer, ...change } };
};
const codeOf = (checkpoint: Checkpoint): string | undefined => {
  try {
    describeModel(checkpoint, 'x');
  } catch (error) {
    if (error instanceof FaultError) return error.kind.code;
    throw error;
  }
  return undefined;
};
const keyOf = (checkpoint: Checkpoint, key: string, options?: DescribeOptions): unknown =>
  describeModel(checkpoint, 'x', options).vocabulary.find((entry) => entry.key === key)?.value
    .value;

test.each([
  ['another activation', { hidden_act: 'gelu' }],
  ['a sliding window', { use_sliding_window: true }],
  ['an unknown RoPE type', { rope_parameters: { rope_type: 'longrope', factor: 4 } }],
])('%s is refused, since a GGUF of this family cannot express it', (_what, change) => {
  expect(codeOf(withConfig(change))).toBe('QD-2307');
});

test('SmolLM3 is accepted only with the RoPE layer pattern that llama.cpp assumes', async () => {
  const smollm3 = await read('smollm3');
  const { no_rope_layers: _, ...config } = smollm3.config;
  const codeWith = (change: JsonObject) => codeOf({ ...smollm3, config: { ...config, ...change } });
  expect(codeOf(smollm3)).toBeUndefined();
  expect(codeWith({})).toBeUndefined();
  expect(codeWith({ no_rope_layer_interval: 2 })).toBe('QD-2307');
  expect(codeWith({ no_rope_layers: [1, 1, 1, 1, 1] })).toBe('QD-2307');
});

test('linear RoPE scaling reaches the forward pass and the metadata', () => {
  const scaled = withConfig({
    rope_parameters: { rope_type: 'linear', factor: 4, rope_theta: 10_000 },
  });
  const [table] = forwardOf(scaled).tables;
  expect(table).toEqual({ width: 32, base: 10_000, factors: new Float32Array(16).fill(4) });
  const keys = new Map(describeModel(scaled, 'x').parameters.map(({ key, value }) => [key, value]));
  expect(keys.get('llama.rope.scaling.type')?.value).toBe('linear');
  expect(keys.get('llama.rope.scaling.factor')?.value).toBe(4);
});

test('an unknown pre-tokenizer is refused unless the user names its type', () => {
  const split = { type: 'Split', pattern: { Regex: '\\w+' }, behavior: 'Isolated', invert: false };
  const bytes = { type: 'ByteLevel', add_prefix_space: false, use_regex: false };
  const strange = withTokenizer({
    pre_tokenizer: { type: 'Sequence', pretokenizers: [split, bytes] },
  });
  expect(codeOf(strange)).toBe('QD-2408');
  expect(keyOf(strange, 'tokenizer.ggml.pre', { preTokenizer: 'dbrx' })).toBe('dbrx');
});

test('a fine-tune without a BOS template sets add_bos_token to false', () => {
  const bare = withTokenizer({ post_processor: null });
  expect(keyOf(llama3, 'tokenizer.ggml.add_bos_token')).toBe(true);
  expect(keyOf(bare, 'tokenizer.ggml.add_bos_token')).toBe(false);
});
