import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { readCheckpoint } from '../../../../cluster-tests/damage/checkpoint-directory.ts';
import { models, promptsOf, published } from '../../../../cluster-tests/published/families.ts';
import { FaultError } from '../../../../proto/fault.ts';
import { openTextTokenizer } from '../../../adapters/text/text-tokenizer.ts';
import { vocabularyOf } from '../../calibration/vocabulary.ts';
import type { Checkpoint } from '../../checkpoint/checkpoint.ts';
import type { JsonObject } from '../../checkpoint/json.ts';
import { describeModel } from '../families.ts';

// With tokenizer.model all keys are compared in cluster-tests/published/.
const mistral = await readCheckpoint(join(published, 'mistral'));
const { pieceModel = new Uint8Array(), ...without } = mistral;

const keyOf = (checkpoint: Checkpoint, key: string): unknown =>
  describeModel(checkpoint, 'x').vocabulary.find((entry) => entry.key === key)?.value.value;
const codeOf = (pieces: Uint8Array): string | undefined => {
  try {
    describeModel({ ...mistral, pieceModel: pieces }, 'x');
  } catch (error) {
    if (error instanceof FaultError) return error.kind.code;
    throw error;
  }
  return undefined;
};

// Goal: transformers 5 saves no tokenizer.model, and the GGUF of such a fine-tune must not cut text
// otherwise than it does. Method: the ids that its tokenizer gives.
test("without tokenizer.model, text is tokenized as the checkpoint's tokenizer does it", async () => {
  // These are raw prompts, which get the first space that a chat lacks.
  const vocabulary = { ...vocabularyOf(describeModel(without, 'x')), addsSpace: true };
  const tokenizer = openTextTokenizer(vocabulary, { parseSpecial: true });
  const model = models.find(({ name }) => name === 'mistral');
  if (model === undefined) throw new Error('there is a model');
  const prompts = await promptsOf(model);
  // llama.cpp puts a space behind [INST], and in front of a text that has one.
  const alike = prompts.filter(({ text }) => !text.startsWith(' ') && !text.includes('[INST]'));
  expect(alike.length).toBe(2);
  for (const { text, ids } of alike) {
    expect([vocabulary.bos, ...(await tokenizer.encode(text))], text).toEqual(ids);
  }
  expect(keyOf(without, 'tokenizer.ggml.token_type')).toEqual(
    keyOf(mistral, 'tokenizer.ggml.token_type'),
  );
});

test('tokens that an older tokenizer_config.json lists are special ones', async () => {
  const file = join(published, 'mistral', 'tokenizer_config-4.json');
  const tokenizerConfig = JSON.parse(await readFile(file, 'utf8')) as JsonObject;
  const older = { ...mistral, tokenizerConfig };
  const types = keyOf(older, 'tokenizer.ggml.token_type') as readonly number[];
  const scores = keyOf(older, 'tokenizer.ggml.scores') as readonly number[];
  expect([types[0], types[14], types[15]]).toEqual([3, 3, 6]);
  expect([scores[0], scores[14], scores[15]]).toEqual([-1000, -1000, 0]);
  expect(keyOf(older, 'tokenizer.ggml.add_space_prefix')).toBe(true);
});

test('a tokenizer.model that is damaged, or of a kind without merges, is refused', () => {
  expect(codeOf(pieceModel)).toBeUndefined();
  expect(codeOf(pieceModel.subarray(0, 1000))).toBe('QD-2228');
  expect(codeOf(new TextEncoder().encode('version https://git-lfs'))).toBe('QD-2228');
  // Its field 2, with the field 3 of that: unigram.
  expect(codeOf(Uint8Array.of(...pieceModel, 0x12, 2, 0x18, 1))).toBe('QD-2409');
});
