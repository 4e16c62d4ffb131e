/**
 * Goal: a source on a hub gives the bytes that the repository names, also while its files are incomplete.
 * Method: the loopback hub of the tests.
 */

import { createHash } from 'node:crypto';
import {
  existsSync,
  readdirSync,
  readFileSync,
  statSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { describe, expect, test } from 'vitest';
import {
  BIG,
  BIG_BYTES,
  CONFIG,
  contents,
  directory,
  faultOf,
  fetchAll,
  hub,
  MIB,
  named,
  open,
  opened,
  pattern,
  repository,
  SMALL,
  setUpDownloading,
  TEMPLATE,
  TOTAL,
  waits,
  whole,
} from '../../../cluster-tests/support/hub/downloading.ts';
import { memoryRepository } from '../../../cluster-tests/support/hub/repository.ts';
import { firstState } from '../../core/plan/file-segments.ts';
import type { Source } from '../../ports/index.ts';

setUpDownloading();

describe('a healthy repository', () => {
  test('is listed, read and fetched, with only the header served twice', async () => {
    const source = await open({ keep: true });
    expect(await source.list()).toEqual([
      { file: TEMPLATE, bytes: 14 },
      { file: 'config.json', bytes: CONFIG.length },
      { file: BIG, bytes: BIG_BYTES },
      { file: SMALL, bytes: MIB + 1 },
    ]);
    const header = new Uint8Array(100);
    await source.read(BIG, 8, header);
    expect(Buffer.from(header)).toEqual(Buffer.from(contents[BIG].subarray(8, 108)));
    expect(hub.served.get(BIG)).toBe(MIB + header.length);
    expect(named()).toEqual([]);
    expect(await source.remote?.missingBytes([BIG, SMALL])).toBe(TOTAL - MIB);
    expect(await fetchAll(source)).toBe(TOTAL - MIB);
    for (const file of [BIG, SMALL, 'config.json', TEMPLATE] as const) {
      expect((await whole(source, file)).equals(Buffer.from(contents[file]))).toBe(true);
      expect(hub.served.get(file)).toBe(contents[file].length + (file === BIG ? header.length : 0));
    }
    expect(readFileSync(source.path?.(BIG) ?? '').equals(Buffer.from(contents[BIG]))).toBe(true);
    expect(waits).toEqual([]);
  });

  test('reads of different files overlap, and only the bytes that were read early are served twice', async () => {
    const source = await open();
    const reached = async (): Promise<void> => await source.read(SMALL, 0, new Uint8Array(8));
    hub.rule({ at: 'storage', path: BIG, trouble: { kind: 'stall', afterBytes: 8, reached } });
    await Promise.all([
      source.read(BIG, 0, new Uint8Array(8)),
      source.read(BIG, 8, new Uint8Array(8)),
    ]);
    await Promise.all([source.read(BIG, MIB, new Uint8Array(8)), fetchAll(source)]);
    // The third read of BIG may find the file complete.
    expect([BIG_BYTES + 16, BIG_BYTES + 24]).toContain(hub.served.get(BIG));
    expect(hub.served.get(SMALL)).toBe(MIB + 1 + 8);
    expect(waits).toEqual([]);
  });

  test('reports digests that match its files', async () => {
    const source = await open();
    for (const file of [BIG, 'config.json'] as const) {
      const digest = createHash('sha256').update(contents[file]).digest('hex');
      expect(await source.digest(file)).toBe(digest);
    }
    // That of a file kept by LFS is known without a byte of it.
    expect(hub.served.get(BIG)).toBe(undefined);
    await source.checkUnchanged();
  });

  test('does not switch to a commit that is pushed after it was opened', async () => {
    const source = await open();
    hub.serve({ ...memoryRepository({ 'config.json': '{}' }), name: repository.name });
    expect(await faultOf(whole(source, 'config.json'))).toMatch(/QD-2503/);
  });

  test('kept files are not fetched again, and changed ones are not used', async () => {
    await fetchAll(await open());
    await opened.pop()?.close();
    const served = new Map(hub.served);
    const second = await open();
    expect(await fetchAll(second)).toBe(0);
    expect(hub.served).toEqual(served);
    await opened.pop()?.close();
    const path = second.path?.(SMALL) ?? '';
    writeFileSync(path, pattern(MIB + 1, 3));
    const third = await open();
    expect(await faultOf(fetchAll(third))).toMatch(/QD-2514.*00002-of-00002/);
    expect(named()).toEqual([BIG]);
    expect(await fetchAll(third)).toBe(MIB + 1);
  });

  test('is deleted after use, but a dry run keeps earlier downloads', async () => {
    const planned = await open({ keep: false });
    await whole(planned, 'config.json');
    await planned.remote?.forget(true);
    expect(readdirSync(directory)).toEqual([]);
    await fetchAll(await open({ keep: false }), [SMALL]);
    await opened.pop()?.close();
    await (await open({ keep: false })).remote?.forget(true);
    await opened.pop()?.close();
    expect(named()).toEqual([SMALL]);
    await (await open({ keep: false })).remote?.forget(false);
    expect(readdirSync(directory)).toEqual([]);
  });

  test('cannot be opened by two runs at once', async () => {
    await open();
    expect(await faultOf(open())).toMatch(/QD-2521/);
  });

  test('naming one part of a split GGUF also lists its sibling parts', async () => {
    const parts = {
      'q/m-00001-of-00002.gguf': 'one',
      'q/m-00002-of-00002.gguf': 'two',
      'm-00002-of-00002.gguf': 'other',
    };
    hub.serve(memoryRepository(parts, { name: 'a/b', revisions: ['main', 'v1/x'] }));
    const source = await open({ name: 'a/b/q/m-00001-of-00002.gguf@v1/x' });
    expect(source.named).toBe('q/m-00001-of-00002.gguf');
    expect((await source.list()).map(({ file }) => file)).toEqual([
      'q/m-00001-of-00002.gguf',
      'q/m-00002-of-00002.gguf',
    ]);
    await opened.pop()?.close();
    expect(await faultOf(open({ name: 'a/b/none.gguf' }))).toMatch(/QD-2515/);
  });
});

describe('ranges of incomplete files', () => {
  const { signal } = new AbortController();
  const range = { file: BIG, offset: 2 * MIB + 5, bytes: MIB + 100 };
  const expected = contents[BIG].subarray(range.offset, range.offset + range.bytes);

  async function readsRange(source: Source): Promise<boolean> {
    const into = Buffer.alloc(range.bytes);
    await source.read(BIG, range.offset, into);
    return into.equals(expected);
  }

  test('a segment is a file of its own size, so it needs no sparse files', async () => {
    const source = await open();
    await source.partial?.fetchSegments([range], signal);
    const { path = '' } = source.partial?.locate(range) ?? {};
    expect(statSync(path).size).toBe(range.bytes);
    expect(await readsRange(source)).toBe(true);
    await source.partial?.deleteSegment(range);
    expect(existsSync(path)).toBe(false);
    expect(await source.partial?.listSegments()).toEqual([]);
  });

  test('the next process finds a segment, and does not download it again', async () => {
    const first = await open();
    await first.partial?.fetchSegments([range], signal);
    await first.close();
    const second = await open();
    expect(await second.partial?.listSegments()).toMatchObject([range]);
    await second.partial?.fetchSegments([range], signal);
    expect(await readsRange(second)).toBe(true);
    expect(hub.served.get(BIG)).toBe(range.bytes);
  });

  test('the hash sees the header that was read, not a second download of it', async () => {
    const source = await open();
    await source.read(BIG, 0, new Uint8Array(8));
    const all = { file: BIG, offset: 0, bytes: BIG_BYTES };
    await source.partial?.fetchSegments([all], signal);
    const { digest = [] } = (await source.partial?.hashSegment(all, firstState(), signal)) ?? {};
    expect(Buffer.from(digest).toString('hex')).toBe(await source.digest(BIG));
    expect(hub.served.get(BIG)).toBe(BIG_BYTES + 8);
  });

  test.each(['a segment', 'a complete part'])(
    '%s that changes on the disk after its hash fails every use',
    async (kind) => {
      const source = await open();
      const all = { file: BIG, offset: 0, bytes: BIG_BYTES };
      const ignore = (): void => undefined;
      if (kind === 'a segment') await source.partial?.fetchSegments([all], signal);
      else await source.partial?.prefetch([[all]], ignore, signal, ignore);
      const place = source.partial?.locate(all) ?? expect.unreachable();
      await place.checkUnchanged();
      writeFileSync(place.path, 'wrong', { flag: 'r+' });
      // File times advance in steps of a few milliseconds.
      utimesSync(place.path, 1, 1);
      await expect(source.read(BIG, 0, new Uint8Array(8))).rejects.toThrow('QD-2514');
      await expect(place.checkUnchanged()).rejects.toThrow('QD-2514');
      expect(existsSync(place.path)).toBe(false);
    },
  );

  test('a prefetched range can be read at once, and becomes part of the whole file', async () => {
    const source = await open();
    await source.partial?.prefetch(
      [[range]],
      () => undefined,
      signal,
      () => undefined,
    );
    expect(await readsRange(source)).toBe(true);
    expect(named()).not.toContain(BIG);
    await fetchAll(source);
    expect(source.partial?.locate(range)).toBeUndefined();
    expect(await readsRange(source)).toBe(true);
    expect(hub.served.get(BIG)).toBe(BIG_BYTES);
  });

  test('evicting an unfinished file keeps only its header', async () => {
    const source = await open();
    await source.read(BIG, 0, new Uint8Array(3 * MIB));
    await source.partial?.evict(BIG, 8);
    expect(await fetchAll(source, [BIG])).toBe(BIG_BYTES - MIB);
  });
});
