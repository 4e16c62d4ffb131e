/**
 * Goal: a service can be installed again and removed on macOS. Method: a launchctl of the test's own, which
 * refuses an agent while it has one of that name, and has one for a while after it was told to end it.
 */

import { existsSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { isInstalled, managerOf } from './service-manager.ts';
import { UP_ARGS } from './service-unit.ts';

const launchctl = `#!/bin/sh
cd "$(dirname "$0")"
case $1 in
  bootstrap)
    [ -e loaded ] && { echo 'Bootstrap failed: 5: Input/output error' >&2; exit 5; }
    cp "$3" loaded ;;
  bootout)
    [ -e loaded ] || { echo 'Boot-out failed: 3: No such process' >&2; exit 3; }
    echo x > ending ;;
  print)
    [ -e loaded ] || exit 113
    # Its process ends while others look.
    [ -e ending ] && echo x >> ending && [ "$(wc -l < ending)" -gt 3 ] && rm loaded ending
    exit 0 ;;
esac
`;

let home: string;
const loaded = (): string => readFileSync(join(home, 'loaded'), 'utf8');

beforeEach(() => {
  home = mkdtempSync(join(tmpdir(), 'quantd-launchd-'));
  writeFileSync(join(home, 'launchctl'), launchctl, { mode: 0o755 });
  vi.stubEnv('HOME', home);
  vi.stubEnv('PATH', `${home}${delimiter}${process.env['PATH']}`);
});
afterEach(() => {
  vi.unstubAllEnvs();
  rmSync(home, { recursive: true });
});

test('a launchd service can be reinstalled with new options, and removed', async () => {
  const manager = managerOf('launchd');
  await manager.install(['node', 'quantd', 'up'], home);
  expect(loaded()).toContain('<string>up</string>');
  await manager.install(['node', 'quantd', 'up', '--lan'], home);
  expect(loaded()).toContain('<string>--lan</string>');
  await manager.remove();
  expect([manager.path, join(home, 'loaded')].filter(existsSync)).toEqual([]);
});

test('a launchd service does not log to its data directory, which may be on an external disk', async () => {
  await managerOf('launchd').install(['node', 'quantd', 'up'], '/Volumes/SSD/data');
  expect(loaded()).toContain(`<string>${home}/Library/Logs/quantd.log</string>`);
});

test.each(['systemd', 'launchd', 'task-scheduler'] as const)(
  "%s tells quantd's own file from the user's",
  (name) => {
    vi.stubEnv('XDG_CONFIG_HOME', home);
    for (const program of ['systemctl', 'schtasks'])
      writeFileSync(join(home, program), '#!/bin/sh\n', { mode: 0o755 });
    const manager = managerOf(name);
    expect(isInstalled(manager)).toBe(false);
    manager.update(['node', 'quantd', ...UP_ARGS, home]);
    expect(isInstalled(manager)).toBe(true);

    writeFileSync(
      manager.path,
      '[Service]\nExecStart=node quantd.cjs up --no-invite --data /srv\n',
    );
    expect(manager.readCommand()).toBeUndefined();
    expect(() => isInstalled(manager)).toThrow('quantd service did not install it');
    rmSync(manager.path);
    symlinkSync('missing', manager.path);
    expect(() => isInstalled(manager)).toThrow('quantd service did not install it');
  },
);

test('a scheduled task runs quantd under the supervisor', async () => {
  writeFileSync(join(home, 'schtasks'), '#!/bin/sh\n', { mode: 0o755 });
  const manager = managerOf('task-scheduler');
  await manager.install(['node', 'quantd', 'up'], home);
  expect(readFileSync(manager.path, 'utf16le')).toContain(
    'supervisor.mjs" "10" "node" "quantd" "up"',
  );
});

test("a scheduled task takes the supervisor beside the install script's launcher", () => {
  writeFileSync(join(home, 'schtasks'), '#!/bin/sh\n', { mode: 0o755 });
  writeFileSync(join(home, 'supervisor.mjs'), '');
  const manager = managerOf('task-scheduler');
  const argv = ['own-node', join(home, 'quantd.cjs'), ...UP_ARGS, home];
  manager.update(argv);
  expect(manager.readCommand()).toEqual(['own-node', join(home, 'supervisor.mjs'), '10', ...argv]);
});
