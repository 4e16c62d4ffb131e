import { expect, test } from 'vitest';
import { madeModel as model } from '../../../cluster-tests/forward/made-layers.ts';
import { InputEmbeddings, type InputEmbeddingsParts } from './input-embeddings.ts';

// Goal: a chunk whose rows cannot be read is a failure of whoever asked for it, and of nobody else.
// Method: its rows are still being read while the next chunk fills the memory for all of them.
test('a chunk that fails after eviction rejects once, and is read again on the next request', async () => {
  const width = 20 * 1024 * 1024;
  const reads: { resolve: () => void; reject: (error: Error) => void }[] = [];
  const locate = () =>
    new Promise((resolve, reject) => reads.push({ resolve: () => resolve({}), reject }));
  const hidden = { register: 'hidden', width };
  const layer = { reads: [hidden], leaves: [], operations: [] };
  const lookups = [{ into: 'hidden', table: { tensor: 'embedding' }, factor: 1 }];
  const embedding = new InputEmbeddings({
    ...{ model, tokens: () => Int32Array.of(1), kernels: { embed: async () => undefined } },
    findEmbedding: () => ({ embedding: { lookups, layer }, locate }),
  } as unknown as InputEmbeddingsParts);

  const first = embedding.state(0);
  const second = embedding.state(1);
  reads[1]?.resolve();
  expect(await second).toHaveLength(1);
  reads[0]?.reject(new Error('the disk is gone'));
  await expect(first).rejects.toThrow('the disk is gone');
  // A promise that nobody has heard would end the process, and here the test.
  await new Promise((resolve) => setImmediate(resolve));

  const again = embedding.state(0);
  expect(reads).toHaveLength(3);
  reads[2]?.resolve();
  expect(await again).toHaveLength(1);
});
