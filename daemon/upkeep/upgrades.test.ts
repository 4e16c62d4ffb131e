/**
 * Goal: an upgrade cuts off no run, and a failed installer is not downloaded again and again.
 * Method: a signed package whose installer only ends with a chosen status, and a clock that the test moves.
 */

import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { create } from 'tar';
import { expect, onTestFinished, test, vi } from 'vitest';
import { loadIdentity } from '../adapters/disk/cluster-store.ts';
import { peerIdOf } from '../core/membership/peer-id.ts';
import { signPackage } from './signed-package.ts';
import { type UpgradeParts, Upgrades } from './upgrades.ts';

const HOUR_MS = 60 * 60_000;

async function openMember(installerStatus: number) {
  const folder = mkdtempSync(join(tmpdir(), 'quantd-upgrades-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const files = {
    'quantd.cjs': '',
    'package/package.json': JSON.stringify({ version: '2.0.0', engines: { node: '>=26.0.0' } }),
    'package/cli/installer/install.sh': '',
    'package/build/installer.mjs': `process.exit(${installerStatus})`,
  };
  for (const [name, text] of Object.entries(files)) {
    mkdirSync(dirname(join(folder, name)), { recursive: true });
    writeFileSync(join(folder, name), text);
  }
  await create({ cwd: folder, file: join(folder, 'new.tgz'), gzip: true }, ['package']);
  const identity = await loadIdentity(folder);
  const owner = peerIdOf(identity.publicKey);
  const bytes = readFileSync(join(folder, 'new.tgz'));
  const ask = vi.fn(async () => signPackage({ version: '2.0.0', bytes }, identity));
  const [hasRuns, restart, write] = [vi.fn(() => false), vi.fn(() => true), vi.fn()];
  let [nowMs, look] = [0, (): void => undefined];
  const upgrades = new Upgrades({
    settings: { version: '1.0.0', buildDirectory: join(folder, 'versions/old/build') },
    cluster: {
      view: () => ({ state: 'member', owner, members: [{ peer: owner, version: '2.0.0' }] }),
      resume: async () => undefined,
      requests: { answer: () => undefined, ask },
    },
    limits: { store: { limits: { upgradesItself: true } }, pauses: { why: () => undefined } },
    clock: {
      now: () => nowMs,
      after: (_: number, work: () => void) => {
        look = work;
      },
    },
    ...{ log: { write }, hasRuns, restart },
  } as unknown as UpgradeParts);
  const pass = async (milliseconds: number): Promise<void> => {
    nowMs += milliseconds;
    look();
    await new Promise(setImmediate);
  };
  return { upgrades, ask, hasRuns, restart, write, pass };
}

test('a run that begins during an upgrade puts off the restart until it has ended', async () => {
  const { upgrades, ask, hasRuns, restart, pass } = await openMember(0);
  hasRuns.mockImplementation(() => ask.mock.calls.length > 0);
  const waiting = { from: '1.0.0', to: '2.0.0', restarts: false, waitsForRuns: true };
  expect(await upgrades.upgrade()).toEqual(waiting);
  expect(await upgrades.upgrade()).toEqual(waiting);
  await pass(HOUR_MS);
  expect(restart).not.toHaveBeenCalled();

  hasRuns.mockReturnValue(false);
  await pass(HOUR_MS);
  await pass(HOUR_MS);
  expect(restart).toHaveBeenCalledOnce();
  expect(ask).toHaveBeenCalledOnce();
});

test('after its installer has failed, a member tries again only the next day', async () => {
  const { ask, write, pass } = await openMember(3);
  await pass(0);
  await expect.poll(() => write.mock.calls, { timeout: 30_000 }).toHaveLength(1);
  await pass(23 * HOUR_MS);
  expect(ask).toHaveBeenCalledOnce();
  await pass(HOUR_MS);
  await expect.poll(() => write.mock.calls, { timeout: 30_000 }).toHaveLength(2);
  expect(ask).toHaveBeenCalledTimes(2);
});
