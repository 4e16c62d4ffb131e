/**
 * Goal: outputs of others take no more of this machine's disk than it offers, and give it back.
 * Method: real folders and the real store of fragments, with files that somebody else writes.
 */

import { existsSync } from 'node:fs';
import { mkdtemp, rm, truncate, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { DiskFragmentStore } from '../../adapters/disk/fragment-store.ts';
import { openHeldOutputs } from '../../adapters/disk/held-outputs.ts';
import { ReleaseFolders } from './release-folders.ts';

const OFFERED = 1000;
const [RELEASE, OTHER, RUN] = ['a'.repeat(32), 'b'.repeat(32), 'c'.repeat(32)];
const noHasher = {
  sha256File: () => Promise.reject(new Error('nothing is hashed here')),
  sha256Pieces: () => Promise.reject(new Error('nothing is hashed here')),
  lockFile: () => 0,
};

let directory: string;
let store: DiskFragmentStore;
let folders: ReleaseFolders;
beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'quantd-folders-'));
  await begin();
});
afterEach(() => rm(directory, { recursive: true, force: true }));

/** What a process does when it starts. */
async function begin(): Promise<void> {
  store = await DiskFragmentStore.open(join(directory, 'leaves'), OFFERED);
  folders = new ReleaseFolders(openHeldOutputs(join(directory, 'outputs'), noHasher), store);
  await folders.begin();
}

const wanted = (
  file: string,
  bytes: number,
  release = RELEASE,
): { release: string; file: string; bytes: number; run: string } => {
  return { release, file, bytes, run: RUN };
};

/** An output of which nothing is written yet, as the disk has it. */
async function grow(file: string, bytes: number, release = RELEASE): Promise<string> {
  await folders.requireSpace(wanted(file, bytes, release));
  const folder = await folders.open(release);
  const path = `${folders.path(release, file)}.part`;
  await writeFile(join(dirname(path), '.quantd', `${file}.runs`), '');
  await writeFile(path, '');
  await truncate(path, bytes);
  await folder.close();
  return path;
}

test('outputs and fragments share the disk quota, even after a restart', async () => {
  await grow('one.gguf', 600);
  await expect(folders.requireSpace(wanted('two.gguf', 401))).rejects.toThrow('QD-6003');
  await store.put(RUN, RUN, new Uint8Array(400));
  await expect(store.put(RUN, OTHER, new Uint8Array(1))).rejects.toThrow('QD-8302');
  await begin();
  await expect(store.put(RUN, OTHER, new Uint8Array(1))).rejects.toThrow('QD-8302');
  // What it has already needs no more space; fragments of its own run are not dropped for another.
  await folders.requireSpace(wanted('one.gguf', 600));
  await expect(folders.requireSpace(wanted('two.gguf', 1))).rejects.toThrow('QD-6003');
});

test('fragments left by another run are evicted to make space', async () => {
  await store.put(OTHER, OTHER, new Uint8Array(900));
  await grow('one.gguf', 600);
  expect(store.bytes).toBe(0);
});

test('deleting an output frees its space, and deleting the last one removes the folder', async () => {
  const one = await grow('one.gguf', 500);
  const two = await grow('two.gguf', 500);
  await folders.remove(RELEASE, 'one.gguf');
  expect([existsSync(one), existsSync(two)]).toEqual([false, true]);
  await grow('three.gguf', 500, OTHER);
  await folders.remove(RELEASE, 'two.gguf');
  expect(existsSync(join(directory, 'outputs', RELEASE))).toBe(false);
  expect(existsSync(join(directory, 'outputs', OTHER))).toBe(true);
  await store.put(RUN, RUN, new Uint8Array(500));
});

test('a folder opens while its last user is still giving up the lock', async () => {
  const held = openHeldOutputs(join(directory, 'outputs'), noHasher);
  let isLocked = false;
  const open: typeof held.open = async (release) => {
    if (isLocked) throw new Error('the folder is locked');
    isLocked = true;
    const opened = await held.open(release);
    const close = async (): Promise<void> => {
      await opened.close();
      isLocked = false;
    };
    return { ...opened, close };
  };
  const locking = new ReleaseFolders({ ...held, open }, store);
  const closing = (await locking.open(RELEASE)).close();
  const next = await locking.open(RELEASE);
  await closing;
  expect(isLocked).toBe(true);
  await next.close();
  expect(isLocked).toBe(false);
});

test('a file name cannot escape the release folder', async () => {
  for (const file of ['../x', 'a/b', '.quantd', '..', '']) {
    expect(() => folders.path(RELEASE, file)).toThrow('is no name of an output');
  }
  expect(() => folders.path('../x', 'one.gguf')).toThrow('is no name of a release');
});
