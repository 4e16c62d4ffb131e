/**
 * Goal: one command, or none, brings a member to its coordinator's version, and nobody else can be upgraded that way.
 * Method: real installations of this program, which at first calls itself by an older version.
 *
 * @module-tag long
 */

import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, onTestFinished, test } from 'vitest';
import type { InviteMade } from '../../proto/reports/cluster.ts';
import { connectedNames, endDaemons, startDaemon } from '../support/cluster.ts';
import { addBuild, serveFolder } from '../support/install/node-mirror.ts';
import {
  editPackage,
  makeOldPackage,
  OLD_VERSION,
  providePackage,
  TARBALL,
  version,
} from '../support/install/test-package.ts';
import { makeScratch } from '../support/quantd.ts';
import { soakTest } from '../support/soak.ts';
import { type Installation, installInto, runInstalled, statusOf, typeOn, WAIT } from './lab.ts';

const scratch = await makeScratch('upgrade');
const at = (...names: string[]): string => join(scratch.path, ...names);
afterAll(async () => {
  await endDaemons();
  await scratch.remove();
});

test('a member upgrades by command or by itself, a guest never, and nobody goes back', async () => {
  const oldPackage = makeOldPackage(at('old.tgz'));
  const install = (name: string, tarball = oldPackage) => installInto(at(`${name}-home`), tarball);
  const [old, tower, mini] = [install('old'), install('tower'), install('mini')];
  const current = install('current', join(providePackage(), TARBALL));
  const start = (installed: Installation, name: string, ...args: string[]) =>
    startDaemon([...args, '--name', name, '--threads', '1'], { ...installed, data: at(name) });
  const up = (installed: Installation) => start(installed, 'nas', 'up', '--listen', '127.0.0.1:0');

  const before = await up(old);
  const invites = await typeOn(before, 'invite', '--role', 'guest', '--count', '20', '--json');
  const guests = invites
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line) as InviteMade);
  expect(new Set(guests.map(({ token }) => token)).size).toBe(20);
  const joined = await Promise.all([
    start(tower, 'tower', 'join', before.token),
    start(mini, 'mini', 'join', before.token, '--auto-upgrade', 'on'),
    start(old, 'ada', 'join', guests[6]?.token ?? ''),
  ]);
  await typeOn(before, 'revoke', 'guest-20');
  expect(await typeOn(before, 'invites')).toMatch(/spent +guest-7$.*revoked +guest-20$/ms);
  expect((await runInstalled(tower, at('tower'), 'upgrade')).output).toContain('is already');

  await before.stop();
  const nas = await up(current);
  await expect.poll(async () => connectedNames(await nas.view()), WAIT).toEqual(['mini']);
  expect((await statusOf({ data: at('tower') })).version).toBe(OLD_VERSION);
  expect(await runInstalled(tower, at('tower'), 'upgrade')).toEqual({
    code: 0,
    output: `upgraded quantd from ${OLD_VERSION} to ${version}\nThe daemon has restarted with it.\n`,
  });
  await expect.poll(async () => connectedNames(await nas.view()), WAIT).toEqual(['mini', 'tower']);
  expect(await statusOf({ data: at('tower') })).toMatchObject({ version, threads: 1 });
  expect((await runInstalled(old, at('ada'), 'upgrade')).output).toContain('QD-8611');

  await nas.stop();
  await up(old);
  const downgrade = async () => (await runInstalled(tower, at('tower'), 'upgrade')).output;
  await expect.poll(downgrade, WAIT).toContain('QD-8613');
  expect((await statusOf({ data: at('mini') })).version).toBe(version);
  expect(readdirSync(at('mini-home/.local/lib/quantd/versions'))).toHaveLength(2);

  // The command that was started before the upgrade still ends the daemon.
  await Promise.all(joined.map((daemon) => daemon.stop()));
  expect(await Promise.all(joined.map(({ ended }) => ended))).toEqual([0, 0, 0]);
  await expect(statusOf({ data: at('mini') })).rejects.toThrow();
}, 400_000);

soakTest(
  'a member gets the newer Node that its upgrade needs',
  async () => {
    // Each Node in an installer's folder, where only a download puts one, calls itself 99.
    writeFileSync(
      at('node-99.cjs'),
      `if (process.execPath.includes('/lib/quantd/')) Object.defineProperty(process.versions, 'node', { value: '99.0.0' });`,
    );
    addBuild(at('mirror'), '99.0.0', `linux-${process.arch}`, process.execPath);
    const mirror = await serveFolder(at('mirror'));
    onTestFinished(() => mirror.stop());
    const variables = { NODE_OPTIONS: `-r ${at('node-99.cjs')}`, QUANTD_NODE_MIRROR: mirror.url };
    const newer = editPackage(at('newer.tgz'), (folder) => {
      const edit = (file: string, from: RegExp, to: string) =>
        writeFileSync(
          join(folder, file),
          readFileSync(join(folder, file), 'utf8').replace(from, to),
        );
      edit('package.json', /">=[\d.]+"/, '">=99.0.0"');
      edit('cli/installer/install.sh', /^node_line=.*/m, 'node_line=99');
      writeFileSync(at('install-99.sh'), readFileSync(join(folder, 'cli/installer/install.sh')));
    });
    const owner = installInto(at('owner-home'), newer, { script: at('install-99.sh'), variables });
    const member = installInto(at('member-home'), makeOldPackage(at('older.tgz')), { variables });
    const start = (installed: Installation, name: string, ...args: string[]) =>
      startDaemon([...args, '--name', name, '--threads', '1'], { ...installed, data: at(name) });
    const before = await start(member, 'owner', 'up', '--listen', '127.0.0.1:0');
    const joined = await start(member, 'member', 'join', before.token);
    await before.stop();
    const after = await start(owner, 'owner', 'up', '--listen', '127.0.0.1:0');
    const ownNode = at('member-home/.local/lib/quantd/node/node');
    expect(existsSync(ownNode)).toBe(false);

    const upgrade = async () => (await runInstalled(member, at('member'), 'upgrade')).output;
    await expect.poll(upgrade, WAIT).toContain(`upgraded quantd from ${OLD_VERSION} to ${version}`);
    await expect.poll(async () => connectedNames(await after.view()), WAIT).toEqual(['member']);
    expect(existsSync(ownNode)).toBe(true);
    await joined.stop();
    expect(await joined.ended).toBe(0);
  },
  400_000,
);
