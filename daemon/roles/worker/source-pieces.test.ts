import { setImmediate } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { PieceQueue } from './source-pieces.ts';

const listPieces = (file: string) =>
  Array.from({ length: 20 }, (_, at) => ({
    file,
    fileDigest: file,
    offset: 8 * at,
    bytes: 8,
    rows: 1,
  }));

test('the next layer starts once all pieces of the first are requested, before they arrive', async () => {
  const queue = new PieceQueue();
  const events: string[] = [];
  const provide = async ({ file }: { file: string }): Promise<void> => {
    events.push(`begin ${file}`);
    await setImmediate();
    events.push(`end ${file}`);
  };
  await Promise.all(['a', 'b'].map((file) => queue.provideAll(listPieces(file), provide)));
  expect(events).toHaveLength(80);
  expect(events.indexOf('begin b')).toBeGreaterThan(events.lastIndexOf('begin a'));
  expect(events.indexOf('begin b')).toBeLessThan(events.lastIndexOf('end a'));
});

test('a failed layer does not block the next', async () => {
  const queue = new PieceQueue();
  const failed = queue.provideAll(listPieces('a'), () => Promise.reject(new Error('offline')));
  await expect(failed).rejects.toThrow('offline');
  await expect(queue.provideAll(listPieces('b'), async () => undefined)).resolves.toBeUndefined();
});
