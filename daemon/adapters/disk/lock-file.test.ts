/**
 * Goal: a directory has one owner, whatever container or machine it is seen from.
 * Method: the kernel's own locks, and a drive that knows none, on which machines have only the file.
 */

import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { constants, tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { addonPath } from '../../../cluster-tests/support/built.ts';
import { loadFileLock } from '../native/kernels.ts';
import { type LockOptions, takeLock } from './lock-file.ts';
import { spell, whoWeAre } from './lock-owner.ts';

const scratch = mkdtempSync(join(tmpdir(), 'quantd-locks-'));
afterAll(() => rmSync(scratch, { recursive: true }));

const kernelLock = loadFileLock(addonPath);
const noLocks = (): number => constants.errno.ENOLCK;
const self = whoWeAre();
const elsewhere = { ...self, boot: 'another', host: 'attic', pid: 1 };
// Short, and long enough for a machine that has much else to do.
const beatMs = 250;
const pathOf = (name: string): string => join(scratch, name);

test('the kernel lock decides ownership, whatever the lock file contains', async () => {
  const path = pathOf('kernel');
  const lock = await takeLock(path, kernelLock);
  writeFileSync(path, '');
  await expect(takeLock(path, kernelLock)).rejects.toThrow(/QD-6103/);
  await lock.release();
  expect(existsSync(path)).toBe(false);
  // Left by a process of another container, by one before the machine was started again, by 0.1.0.
  const inContainer = { ...self, namespace: 'pid:[1]' };
  for (const text of [spell(inContainer), spell(elsewhere), '999999999 1', '']) {
    writeFileSync(path, text);
    const next = await takeLock(path, kernelLock);
    expect(readFileSync(path, 'utf8')).toContain(spell(self));
    await next.release();
    await next.release();
  }
});

test('on a drive without shared locks, the owner is the machine that keeps refreshing the lock file', async () => {
  const path = pathOf('drive');
  const taken = (options: LockOptions) => takeLock(path, noLocks, { beatMs, ...options });
  const first = await taken({ self: elsewhere });
  await expect(taken({})).rejects.toThrow(/QD-6103.*process 1 of attic/);
  await first.check();
  await first.release();
  // Its machine lost power.
  writeFileSync(path, `${spell(elsewhere)} 17`);
  const second = await taken({});
  await second.check();
  await expect(taken({})).rejects.toThrow(/QD-6103/);
  await second.release();
});

test('a process that was suspended too long detects that it lost the lock', async () => {
  const path = pathOf('woken');
  const asleep = await takeLock(path, noLocks, { self: elsewhere, beatMs: 1e6 });
  const awake = await takeLock(path, noLocks, { beatMs });
  await expect(asleep.check()).rejects.toThrow(/QD-6105/);
  await asleep.release();
  await awake.check();
  await awake.release();
});
