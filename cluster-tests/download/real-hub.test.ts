/**
 * Goal: a published model is found by its name alone, and its small files are the published ones.
 * Method: the source that the daemon opens, against what the hub gives to anybody.
 *
 * @module-tag long
 */

import { listFiles } from '@huggingface/hub';
import { expect, test } from 'vitest';
import { openHub } from '../../daemon/adapters/hub/open-hub.ts';
import type { Source } from '../../daemon/ports/index.ts';
import { hashPieces } from '../support/hub/hash-pieces.ts';
import { makeScratch } from '../support/quantd.ts';
import { HUB, isWithoutRealModel, REAL_MODEL } from '../support/real-model.ts';

const SMALL = ['config.json', 'generation_config.json', 'tokenizer.json', 'tokenizer_config.json'];

test.skipIf(await isWithoutRealModel('a model by its name'))(
  'resolves a model name on the real hub to the right commit and files',
  async () => {
    const scratch = await makeScratch('real-hub');
    const source = await openHub(`hf:${REAL_MODEL}`, {
      directory: scratch.path,
      access: { url: HUB },
      hashPieces,
      keep: false,
      hashFile: () => Promise.reject(new Error('no large file is read here')),
    });
    try {
      const { headers } = await fetch(`${HUB}/${REAL_MODEL}/resolve/main/config.json`, {
        method: 'HEAD',
      });
      expect(source.remote?.commit).toBe(headers.get('x-repo-commit'));
      const published = new Map<string, number>();
      for await (const { path, size } of listFiles({ repo: REAL_MODEL, hubUrl: HUB }))
        published.set(path, size);
      const listed = await source.list();
      expect(listed.map(({ file }) => file)).toEqual(
        expect.arrayContaining([...SMALL, 'model.safetensors']),
      );
      for (const { file, bytes } of listed) expect(bytes, file).toBe(published.get(file));
      for (const path of SMALL) {
        const theirs = await fetch(`${HUB}/${REAL_MODEL}/resolve/main/${path}`);
        const ours = await contentOf(source, path);
        expect(ours.equals(Buffer.from(await theirs.arrayBuffer())), path).toBe(true);
      }
    } finally {
      await source.close();
      await scratch.remove();
    }
  },
);

async function contentOf(source: Source, file: string): Promise<Buffer> {
  const entry = (await source.list()).find((one) => one.file === file);
  const into = Buffer.alloc(entry?.bytes ?? 0);
  await source.read(file, 0, into);
  return into;
}
