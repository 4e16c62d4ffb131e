/**
 * Goal: a folder on an SMB share has one owner, whose name others hear, and is free after a crash.
 * Method: as on Linux since 5.5, a locked file can be read only through the handle that has the lock; all
 * else gives EACCES. Several "machines" see the same folder.
 */

import { existsSync, mkdtempSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { constants, tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test, vi } from 'vitest';
import { takeLock } from './lock-file.ts';
import { spell, whoWeAre } from './lock-owner.ts';

const share = vi.hoisted(() => ({ locked: new Set<string>() }));
vi.mock('node:fs/promises', async (original) => {
  const real = await original<typeof import('node:fs/promises')>();
  return {
    ...real,
    readFile: (path: string, ...rest: ['utf8']) =>
      share.locked.has(path)
        ? Promise.reject(Object.assign(new Error('permission denied'), { code: 'EACCES' }))
        : real.readFile(path, ...rest),
    // A network drive.
    statfs: async () => ({ type: 0xfe534d42 }),
  };
});

const folder = mkdtempSync(join(tmpdir(), 'quantd-smb-'));
afterAll(() => rmSync(folder, { recursive: true }));
const path = join(folder, 'lock');
const nas = { ...whoWeAre(), boot: 'another', host: 'nas', pid: 1 };
const beatMs = 50;

const lock = (): number => {
  if (share.locked.has(path)) return constants.errno.EACCES;
  share.locked.add(path);
  return 0;
};

test('a second machine is told which machine has locked the folder', async () => {
  const owner = await takeLock(path, lock, { self: nas, beatMs });
  await owner.check();
  await expect(takeLock(path, lock, { beatMs })).rejects.toThrow(/QD-6103.*process 1 of nas/);
  await owner.release();
  share.locked.clear();
  expect(existsSync(path)).toBe(false);
  expect(existsSync(`${path}-owner`)).toBe(false);
});

test('after a crash, the same command reacquires the folder', async () => {
  writeFileSync(path, `${spell(nas)} 7\n`);
  writeFileSync(`${path}-owner`, spell(nas));
  const next = await takeLock(path, lock, { self: { ...nas, pid: 2 }, beatMs });
  await next.check();
  expect(statSync(path).size).toBeGreaterThan(0);
  await next.release();
});
