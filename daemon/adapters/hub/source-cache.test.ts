/**
 * Goal: a source is downloaded once for several commands, the cache stays bounded, and looking never waits.
 * Method: the loopback hub, which counts what it serves.
 */

import { createHash } from 'node:crypto';
import { mkdtempSync, readdirSync, readFileSync, rmSync, utimesSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { hashPieces } from '../../../cluster-tests/support/hub/hash-pieces.ts';
import { type LoopbackHub, startHub } from '../../../cluster-tests/support/hub/loopback-hub.ts';
import { memoryRepository } from '../../../cluster-tests/support/hub/repository.ts';
import type { Source } from '../../ports/index.ts';
import { CACHED_MARK } from '../disk/own-files.ts';
import { openHub } from './open-hub.ts';
import { trimSourceCache } from './source-cache.ts';

const FILE = 'model.safetensors';
const repository = memoryRepository({ 'config.json': '{}', [FILE]: 'weights' }, { name: 'o/m' });
let directory: string;
let hub: LoopbackHub;

beforeEach(async () => {
  directory = mkdtempSync(join(tmpdir(), 'source-cache-'));
  hub = await startHub(repository);
});
afterEach(async () => {
  await hub.close();
  rmSync(directory, { recursive: true });
});

const hashFile = async (path: string) => createHash('sha256').update(readFileSync(path)).digest();
const open = (
  options: { keep?: boolean; dryRun?: boolean; isLongLived?: boolean } = {},
): Promise<Source> =>
  openHub('hf:o/m', {
    directory,
    access: { url: hub.url },
    hashPieces,
    keep: false,
    hashFile,
    ...options,
  });

async function download(keep = false): Promise<Source> {
  const source = await open({ keep });
  await source.remote?.fetch([FILE], () => undefined, new AbortController().signal);
  return source;
}

async function finish(source: Source): Promise<void> {
  await source.remote?.forget(false);
  await source.close();
}

test('the next run downloads nothing, until the source expires', async () => {
  await finish(await download());
  await finish(await download());
  expect(hub.served.get(FILE)).toBe('weights'.length);
  const old = new Date(Date.now() - 25 * 3600 * 1000);
  utimesSync(join(directory, 'o--m', repository.commit, CACHED_MARK), old, old);
  await trimSourceCache(directory);
  expect(readdirSync(directory)).toEqual([]);
});

test('trimming the cache spares sources that are needed, in use or kept', async () => {
  await finish(await download());
  expect(await trimSourceCache(directory, 0, 'hf:o/m')).toBe(false);
  const inUse = await open();
  expect(await trimSourceCache(directory, 0)).toBe(false);
  await inUse.close();
  expect(await trimSourceCache(directory, 0)).toBe(true);
  await finish(await download());
  await finish(await download(true));
  expect(await trimSourceCache(directory, 0)).toBe(false);
});

test('a dry run can read during a run, and leaves no files behind', async () => {
  const running = await download();
  const beside = await open({ dryRun: true });
  expect(await beside.remote?.missingBytes([FILE])).toBe(0);
  await beside.close();
  expect(readdirSync(join(directory, 'o--m'))).toEqual([repository.commit]);
  await running.checkUnchanged();
  await running.close();
});

test('a dry run keeps reading after a concurrent run deletes the source files', async () => {
  const running = await download();
  await running.read('config.json', 0, new Uint8Array(2));
  const beside = await open({ dryRun: true });
  const read = async (file: string, bytes: number): Promise<string> => {
    const into = Buffer.alloc(bytes);
    await beside.read(file, 0, into);
    return into.toString();
  };
  expect(await read(FILE, 7)).toBe('weights');
  await running.partial?.evict(FILE, 0);
  await running.remote?.forget(true);
  expect(await read('config.json', 2)).toBe('{}');
  expect(await read(FILE, 7)).toBe('weights');
  await beside.close();
});

test('a run waits for a dry run instead of failing', async () => {
  const looking = await open({ dryRun: true });
  const waiting = open();
  expect(await Promise.race([waiting, setTimeout(300, 'waits')])).toBe('waits');
  await looking.close();
  await (await waiting).close();
});

test('a run does not wait for a long-lived reader, such as the upload that it overtakes', async () => {
  const collecting = await open({ dryRun: true, isLongLived: true });
  await finish(await download());
  await collecting.close();
  expect(readdirSync(join(directory, 'o--m'))).toEqual([repository.commit]);
});
