/** Goal: the service managers of the systems accept what is written for them, and it lasts. */

import { spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { expect, test } from 'vitest';
import {
  launchdAgent,
  parseLaunchdAgent,
  parseScheduledTask,
  parseSystemdUnit,
  scheduledTask,
  stableCommand,
  systemdUnit,
  UNIT_NAME,
} from './service-unit.ts';

const argv = [process.execPath, 'up', '--data', '/a folder/100% "mine" $HOME', '--name=a\\b'];

const hasSystemd = spawnSync('systemd-analyze', ['--version']).status === 0;
if (!hasSystemd) console.log('left out: systemd-analyze is not installed');

test.skipIf(!hasSystemd)('systemd accepts the unit', () => {
  const folder = mkdtempSync(join(tmpdir(), 'quantd-unit-'));
  try {
    const path = join(folder, UNIT_NAME);
    const managed = '/a folder/v22.3.0/bin/node';
    writeFileSync(path, systemdUnit(stableCommand(process.execPath, managed, argv, '22.3.0')));
    const { status, stderr } = spawnSync('systemd-analyze', ['--user', 'verify', path], {
      env: { ...process.env, XDG_RUNTIME_DIR: folder },
      encoding: 'utf8',
    });
    expect({ status, stderr }).toEqual({ status: 0, stderr: '' });
  } finally {
    rmSync(folder, { recursive: true });
  }
});

test('escapes spaces, quotes and special characters in service arguments', () => {
  const start = /^ExecStart=(.*)$/m.exec(systemdUnit(argv))?.[1];
  expect(start).toBe(
    `${process.execPath} up --data "/a folder/100%% \\"mine\\" $$HOME" "--name=a\\\\b"`,
  );
  expect(launchdAgent(['a & <b>'], '/log')).toContain('<string>a &amp; &lt;b&gt;</string>');
});

test('a service still starts after its Node version is replaced', () => {
  const home = mkdtempSync(join(tmpdir(), "quantd node's-"));
  const inside = (version: string, file: string): string =>
    join(home, `versions/v${version}/installation`, file);
  const [node, launcher] = ['bin/node', 'lib/node_modules/quantd/cli/quantd'].map((file) => {
    const path = inside('22.3.0', file);
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, '#!/bin/sh\necho "$0" "$@"', { mode: 0o755 });
    return path;
  }) as [string, string];
  try {
    const [command = '', ...args] = stableCommand(
      node,
      launcher,
      ['up', '--data', 'a b'],
      '22.3.0',
    );
    const output = (): string => spawnSync(command, args, { encoding: 'utf8' }).stdout;
    cpSync(inside('22.3.0', ''), inside('20.1.0', ''), { recursive: true });
    cpSync(inside('22.3.0', ''), inside('24.1.0', ''), { recursive: true });
    expect(output()).toBe(`${node} ${launcher} up --data a b\n`);
    renameSync(inside('22.3.0', ''), join(home, 'removed'));
    expect(output()).toBe(`${node} ${launcher} up --data a b\n`.replaceAll('22.3.0', '24.1.0'));
  } finally {
    rmSync(home, { recursive: true });
  }
  expect(stableCommand('/usr/bin/node', '/opt/quantd', ['up'])).toEqual([
    ...['/usr/bin/node', '/opt/quantd', 'up'],
  ]);
});

test('the arguments of a service can be read back on every system', () => {
  const words = [...argv, 'C:\\Zoë & <Co>\\', 'a\\"b', '', '&amp; %% $$'];
  expect(parseSystemdUnit(systemdUnit(words))).toEqual(words);
  expect(parseLaunchdAgent(launchdAgent(words, '/log'))).toEqual(words);
  expect(parseScheduledTask(scheduledTask(words, 'PC\\user'))).toEqual(words);
});
