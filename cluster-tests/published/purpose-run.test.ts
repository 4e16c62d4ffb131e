/**
 * Goal: what a model is for, and which head it has, is the same for whole runs, also from a hub.
 * Method: processes against the loopback hub, which counts what it serves.
 *
 * @module-tag long
 */

import { stat } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { headerBytes } from '../download/streamed.ts';
import { startHub } from '../support/hub/loopback-hub.ts';
import { directoryRepository } from '../support/hub/repository.ts';
import { makeScratch, mustRunQuantd } from '../support/quantd.ts';
import { openPublished } from './edited.ts';
import { listGguf } from './listing.ts';

let scratch: Awaited<ReturnType<typeof makeScratch>>;
beforeAll(async () => {
  scratch = await makeScratch('purpose-run');
});
afterAll(() => scratch.remove());

test('an embedding model whose head duplicates its embedding is downloaded only once', async () => {
  const edited = await openPublished('qwen3');
  const embedding = edited.tensors.get('model.embed_tokens.weight');
  if (embedding === undefined) throw new Error('no embedding');
  edited.tensors.set('lm_head.weight', embedding);
  edited.text('modules.json', '[{"type":"x.Pooling","path":"1_Pooling"}]');
  edited.text('1_Pooling/config.json', '{"pooling_mode_cls_token":true}');
  const folder = await edited.write(scratch.path);
  const repository = await directoryRepository(folder, { name: 'test-org/vectors' });
  const hub = await startHub(repository);
  try {
    const out = join(scratch.path, 'vectors.gguf');
    const args = ['convert', 'test-org/vectors', '--type', 'F16', '--out', out];
    await mustRunQuantd([...args, '--hub-url', hub.url]);
    const { keys, tensors } = await listGguf(out);
    expect(keys['qwen3.pooling_type']?.value).toBe(2);
    expect(tensors.map(({ name }) => name)).not.toContain('output.weight');
    const { size } = await stat(join(folder, 'model.safetensors'));
    expect(hub.served.get('model.safetensors')).toBe(size + (await headerBytes(repository)));
  } finally {
    await hub.close();
  }
});

test('a reranker is calibrated with its full head, although its file keeps only two rows', async () => {
  const edited = await openPublished('qwen3');
  const embedding = edited.tensors.get('model.embed_tokens.weight');
  if (embedding === undefined) throw new Error('no embedding');
  const bytes = Uint8Array.from(embedding.bytes).reverse();
  edited.tensors.set('lm_head.weight', { ...embedding, bytes });
  edited.edit('config.json', (config) => ({ ...config, tie_word_embeddings: false }));
  edited.text('README.md', '---\npipeline_tag: text-ranking\n---\n');
  const folder = await edited.write(join(scratch.path, 'ranked'));
  const out = join(scratch.path, 'ranked.gguf');
  const measuring = ['--calibration', 'default', '--ctx', '64', '--chunks', '2'];
  await mustRunQuantd(['imatrix', folder, ...measuring, '--process-output', '--out', out]);
  const { tensors } = await listGguf(out);
  expect(tensors.map(({ name }) => name)).toContain('output.weight.in_sum2');
});
