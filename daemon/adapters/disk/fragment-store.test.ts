import {
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  truncateSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { SourceTouched } from '../../../proto/source-changed.ts';
import { DiskFragmentStore } from './fragment-store.ts';

const run = 'a'.repeat(32);
const other = 'b'.repeat(32);
const key = (digit: string): string => digit.repeat(64);
let directory: string;
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'quantd-fragments-'));
});
afterEach(() => rmSync(directory, { recursive: true, force: true }));

const bytes = (length: number, value: number): Uint8Array => new Uint8Array(length).fill(value);

test('stored data is read back, also by the next process', async () => {
  const store = await DiskFragmentStore.open(directory, 1000);
  await store.put(run, key('1'), bytes(100, 7));
  const again = await DiskFragmentStore.open(directory, 1000);
  const into = new Uint8Array(100);
  expect(await again.read(run, key('1'), into)).toBe(true);
  expect(into).toEqual(bytes(100, 7));
  expect(again.bytes).toBe(100);
});

test('data that is absent, torn or of another length counts as missing', async () => {
  const store = await DiskFragmentStore.open(directory, 1000);
  await store.put(run, key('1'), bytes(100, 7));
  truncateSync(join(directory, run, key('1')), 99);
  expect(await store.read(run, key('1'), new Uint8Array(100))).toBe(false);
  expect(await store.read(run, key('2'), new Uint8Array(100))).toBe(false);
  expect(await store.read(other, key('1'), new Uint8Array(100))).toBe(false);
});

test('a piece put twice counts once', async () => {
  const store = await DiskFragmentStore.open(directory, 1000);
  await store.put(run, key('1'), bytes(100, 7));
  await store.put(run, key('1'), bytes(100, 8));
  expect(store.bytes).toBe(100);
  expect(readdirSync(join(directory, run))).toHaveLength(1);
});

test('a piece is replaced only if its bytes differ', async () => {
  const store = await DiskFragmentStore.open(directory, 1000);
  const path = store.path(run, key('1'));
  await store.put(run, key('1'), bytes(100, 7));
  const { ino } = statSync(path);
  await store.put(run, key('1'), bytes(60, 7), bytes(40, 7));
  expect(statSync(path).ino).toBe(ino);
  await store.put(run, key('1'), bytes(60, 7), bytes(40, 8));
  expect(readFileSync(path).at(-1)).toBe(8);
  expect(store.bytes).toBe(100);
  expect(readdirSync(join(directory, run))).toHaveLength(1);
});

test('a run stays within the disk quota, and older runs are evicted to make space', async () => {
  const store = await DiskFragmentStore.open(directory, 250);
  await store.put(other, key('1'), bytes(100, 1));
  await store.put(run, key('1'), bytes(100, 1));
  await store.put(run, key('2'), bytes(100, 1));
  expect(readdirSync(directory)).toEqual([run]);
  const late = store.put(run, key('3'), bytes(100, 1));
  await expect(late).rejects.toMatchObject({ kind: { code: 'QD-8302' } });
  expect(store.bytes).toBe(200);
});

test('deletes dropped runs and unfinished pieces, but no other files', async () => {
  const store = await DiskFragmentStore.open(directory, 1000);
  await store.put(run, key('1'), bytes(100, 7));
  await store.drop(run);
  expect(store.bytes).toBe(0);
  expect(readdirSync(directory)).toEqual([]);
  writeFileSync(join(directory, 'stray'), 'x');
  await store.put(run, key('2'), bytes(10, 7));
  writeFileSync(join(directory, run, `${key('2')}.0.part`), 'half');
  const again = await DiskFragmentStore.open(directory, 1000);
  expect(readdirSync(directory)).toEqual([run, 'stray']);
  expect(readdirSync(join(directory, run))).toEqual([key('2')]);
  expect(again.bytes).toBe(statSync(join(directory, run, key('2'))).size);
});

test('a name that could leave the directory is refused', async () => {
  const store = await DiskFragmentStore.open(directory, 1000);
  await expect(store.put('../escape', key('1'), bytes(1, 1))).rejects.toThrow('no name');
});

test('a mapped piece that another program changes fails all its users, and is deleted', async () => {
  const store = await DiskFragmentStore.open(directory, 1000);
  await store.put(run, key('1'), bytes(100, 7));
  const checks = [store.watch(run, key('1')), store.watch(run, key('1'))];
  await checks[0]?.();
  writeFileSync(store.path(run, key('1')), bytes(100, 8));
  // File times advance in steps of a few milliseconds.
  utimesSync(store.path(run, key('1')), 1, 1);
  for (const check of checks) await expect(check()).rejects.toThrow('have changed on this disk');
  expect(store.bytes).toBe(0);
  await store.put(run, key('1'), bytes(100, 7));
  await store.watch(run, key('1'))();
});

test('mapped pieces that are overwritten with their mtime restored are deleted, and the run resumes once', async () => {
  const store = await DiskFragmentStore.open(directory, 1000);
  const keys = [key('1'), key('2')];
  for (const each of keys) {
    await store.put(run, each, bytes(100, 7));
    utimesSync(store.path(run, each), 1, 1);
  }
  const checks = keys.map((each) => store.watch(run, each));
  for (const check of checks) await check();
  await delay(20);
  for (const each of keys) {
    writeFileSync(store.path(run, each), bytes(100, 8));
    utimesSync(store.path(run, each), 1, 1);
  }
  await expect(checks[0]?.()).rejects.toBeInstanceOf(SourceTouched);
  expect(store.bytes).toBe(0);
  await expect(checks[1]?.()).rejects.toBeInstanceOf(SourceTouched);
});

test('a mapped piece may be stored again, or deleted by the store itself', async () => {
  const store = await DiskFragmentStore.open(directory, 1000);
  await store.put(run, key('1'), bytes(100, 7));
  const check = store.watch(run, key('1'));
  await check();
  await store.put(run, key('1'), bytes(100, 7));
  await check();
  await store.drop(run);
  await expect(check()).resolves.toBeUndefined();
});
