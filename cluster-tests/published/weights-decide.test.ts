/**
 * Goal: where config.json contradicts the weights, the weights decide.
 * Method: published checkpoints with another head or embedding than their config.json says.
 */

import { describe, expect, test } from 'vitest';
import { forwardOf } from '../../daemon/core/models/families.ts';
import {
  decodeDescription,
  encodeDescription,
} from '../../daemon/core/models/forward/description.ts';
import { openCheckpoint } from '../../daemon/roles/inputs/open-checkpoint.ts';
import { readHeaders } from '../../daemon/roles/inputs/read-headers.ts';
import { type Edited, openPublished, type Stored } from './edited.ts';

const HEAD = 'lm_head.weight';
const EMBEDDING = 'model.embed_tokens.weight';

function embeddingOf({ tensors }: Edited): Stored {
  const found = tensors.get(EMBEDDING);
  if (found === undefined) throw new Error('no embedding');
  return found;
}

/** A tied model, whose head is stored, too; with another byte at `changed`. */
async function withHead(changed?: (bytes: number) => number): Promise<Edited> {
  const edited = await openPublished('qwen3');
  const embedding = embeddingOf(edited);
  const bytes = Uint8Array.from(embedding.bytes);
  const at = changed?.(bytes.length);
  if (at !== undefined) bytes[at] = (bytes[at] ?? 0) ^ 1;
  edited.tensors.set(HEAD, { ...embedding, bytes });
  return edited;
}

const original = async () => await (await openPublished('qwen3')).describe();

test('an output head identical to the embedding is dropped', async () => {
  const { model } = await (await withHead()).describe();
  const { model: wanted } = await original();
  expect(model.tensors.map(({ name }) => name)).toEqual(wanted.tensors.map(({ name }) => name));
  expect(model.leftOut).toEqual([{ count: 1, reason: expect.stringContaining('embedding') }]);
});

describe.each<[string, (bytes: number) => number]>([
  ['first', () => 0],
  ['last', (bytes) => bytes - 1],
  ['some', (bytes) => Math.floor(bytes / 3)],
])('an output head that differs from the embedding in its %s byte', (_, changed) => {
  test('is written even though config.json says that it is tied', async () => {
    const { model, notices } = await (await withHead(changed)).describe();
    const head = model.tensors.find(({ name }) => name === 'output.weight');
    expect(head?.source).toMatchObject({ parts: [{ name: HEAD }] });
    expect(notices).toEqual([expect.stringContaining('lm_head differs')]);
  });

  test('is used for calibration on every machine', async () => {
    const source = (await withHead(changed)).source();
    const { checkpoint } = await openCheckpoint(source);
    const files = checkpoint.files.map((each) => ({ ...each, digest: '0'.repeat(64) }));
    const headers = await readHeaders(source, checkpoint, files);
    const sent = encodeDescription({
      ...headers,
      positions: 8,
      pass: { kind: 'imatrix', head: { perplexity: true, output: true } },
    });
    const { head } = forwardOf(decodeDescription(sent).checkpoint);
    expect(head.weights.map(({ tensor }) => tensor)).toContain('output.weight');
  });
});

test('comparing a head with the embedding stops early only if they differ', async () => {
  const headOf = async (edited: Edited): Promise<number> => {
    const source = edited.source();
    await openCheckpoint(source);
    return source.weightsRead / embeddingOf(edited).bytes.length;
  };
  expect(await headOf(await withHead(() => 0))).toBeLessThan(0.6);
  expect(await headOf(await withHead())).toBeGreaterThan(2);
});

test('a model without an output head uses tied embeddings', async () => {
  const edited = await openPublished('llama3');
  expect(edited.json('config.json')['tie_word_embeddings']).toBe(false);
  edited.tensors.delete(HEAD);
  const { model, notices } = await edited.describe();
  expect(model.tensors.map(({ name }) => name)).not.toContain('output.weight');
  expect(notices).toEqual([expect.stringContaining('the embedding is used')]);
});

test('the vocabulary size follows the number of embedding rows', async () => {
  const edited = await openPublished('qwen3');
  edited.edit('config.json', (config) => ({ ...config, vocab_size: 500 }));
  const { model, notices } = await edited.describe();
  const { model: wanted } = await original();
  expect(model).toEqual(wanted);
  expect(notices).toEqual([expect.stringContaining('512 rows')]);
});
