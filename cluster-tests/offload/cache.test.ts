/**
 * Goal: --cache-type counts the KV cache that llama.cpp makes, and only where llama.cpp can make it.
 * Method: libllama opens the headers of files at published shapes, and logs the sizes of its caches.
 *
 * @module-tag long
 */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { open, readFile, truncate, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, describe, expect, test } from 'vitest';
import { openSourceDirectory } from '../../daemon/adapters/disk/source/source-directory.ts';
import { plansOf } from '../../daemon/core/advice/choose-type.ts';
import { cacheBytes, cacheTypeOf } from '../../daemon/core/advice/memory.ts';
import { describeModel } from '../../daemon/core/models/families.ts';
import { openCheckpoint } from '../../daemon/roles/inputs/open-checkpoint.ts';
import { libraries, whyNoOracle } from '../oracle/llama.ts';
import { root } from '../support/built.ts';
import { writeSparseModel } from '../support/checkpoints/real-shapes.ts';
import { makeScratch } from '../support/quantd.ts';
import { sampleCases } from '../support/soak.ts';

const CONTEXT = 8192;
const TYPES = [
  [undefined, 1],
  ['q8_0', 8],
  ['q4_0', 2],
] as const;
const MODELS = [
  'gpt-oss-20b',
  'gemma-4-31B-it',
  'gemma-4-E4B-it',
  'Qwen3.6-27B',
  'Qwen3-8B',
  'GLM-4.7-Flash',
  'granite-4.0-h-tiny',
  'LFM2-1.2B',
];

const scratch = await makeScratch('cache');
afterAll(scratch.remove);

/** In MiB, for each type; undefined where the cache cannot have that type. */
async function measure(directory: string, name: string) {
  const source = await openSourceDirectory(directory, { hashFile: async () => new Uint8Array(32) });
  const { checkpoint } = await openCheckpoint(source, new AbortController().signal);
  await source.close();
  const model = describeModel(checkpoint, name);
  const [{ layout } = expect.unreachable()] = plansOf('Q8_0', {
    model,
    name,
    importance: undefined,
  });
  const gguf = join(scratch.path, `${name}.gguf`);
  await writeFile(gguf, layout.header);
  await truncate(gguf, layout.fileBytes);
  const child = join(import.meta.dirname, 'cache-child.mjs');
  const args = [child, libraries, gguf, CONTEXT, ...TYPES.map(([, id]) => id)].map(String);
  // llama.cpp drops lines when a pipe is full.
  await using log = await open(`${gguf}.log`, 'w');
  const [code] = await once(
    spawn(process.execPath, args, { stdio: ['ignore', 'ignore', log.fd] }),
    'exit',
  );
  expect(code).toBe(0);
  const [, ...logs] = (await readFile(`${gguf}.log`, 'utf8')).split('\nnext type\n');
  const theirs = logs.map((log) => {
    const sizes = [...log.matchAll(/^llama_kv_cache: size = +([\d.]+) MiB/gm)];
    return log.includes('\nno context\n')
      ? undefined
      : sizes.reduce((sum, [, size]) => sum + Number(size), 0);
  });
  const ours = TYPES.map(([cacheType]) =>
    cacheTypeOf(model, cacheType) === cacheType
      ? cacheBytes(model, CONTEXT, { cacheType }) / 1024 ** 2
      : undefined,
  );
  return { ours, theirs };
}

describe.skipIf(whyNoOracle() !== undefined)('the KV cache', () => {
  test.each(sampleCases(MODELS, MODELS.slice(0, 1)))('of %s has the same sizes', async (name) => {
    const directory = join(scratch.path, name);
    await writeSparseModel(name, directory, 'marked weights');
    const { ours, theirs } = await measure(directory, name);
    expect(ours).toEqual(theirs.map((size = 0) => expect.closeTo(size, 1)));
  });

  test('is not quantized if a head is narrower than a block', async () => {
    const { ours, theirs } = await measure(join(root, 'fixtures/published/mixtral'), 'narrow');
    expect(theirs).toEqual([expect.any(Number), undefined, undefined]);
    expect(ours.slice(1)).toEqual([undefined, undefined]);
  });
});
