import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { afterEach, expect, onTestFinished, test, vi } from 'vitest';
import { keepAwake } from './keep-awake.ts';
import { linux } from './linux.ts';
import { macos } from './macos.ts';

const PATIENCE = { timeout: 30_000 };

afterEach(() => {
  vi.useRealTimers();
  vi.unstubAllEnvs();
});

test('prevents sleep during work and short gaps, and not when idle', () => {
  vi.useFakeTimers();
  let isWorking = false;
  let locks = 0;
  const preventSleep = () => {
    locks++;
    return () => locks--;
  };
  keepAwake({ preventSleep }, () => isWorking, { write: () => undefined });
  const locksByMinute = [false, true, true, false, true, false, false, false, true].map((works) => {
    isWorking = works;
    vi.advanceTimersByTime(60_000);
    return locks;
  });
  expect(locksByMinute).toEqual([0, 1, 1, 1, 1, 1, 0, 0, 1]);
});

test.each([
  ['systemd-inhibit', '--what=sleep', linux],
  ['caffeinate', '-i', macos],
])('runs %s %s until sleep is allowed', async (program, option, system) => {
  const folder = mkdtempSync(join(tmpdir(), 'quantd-awake-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const lock = join(folder, `${program}.lock`);
  const script = '#!/bin/sh\necho "$1" > "$0.lock"\nfor last; do :; done\n"$last"\nrm "$0.lock"\n';
  writeFileSync(join(folder, program), script, { mode: 0o755 });
  vi.stubEnv('PATH', `${folder}${delimiter}${process.env['PATH']}`);
  const allowSleep = system.preventSleep(expect.unreachable);
  await expect.poll(() => readFileSync(lock, 'utf8').trim(), PATIENCE).toBe(option);
  allowSleep();
  await expect.poll(() => existsSync(lock), PATIENCE).toBe(false);
});

test.each([
  ['systemd 257', 'none', '--what=sleep --mode=block-weak', 0],
  ['an older systemd', '--mode=block-weak', '--what=sleep --mode=block', 0],
  ['a session that may not block sleep', '--what=sleep', '--what=idle --mode=block', 1],
])('takes the best lock that %s gives', async (_, refused, expected, warnings) => {
  const folder = mkdtempSync(join(tmpdir(), 'quantd-awake-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const program = join(folder, 'systemd-inhibit');
  const script = `#!/bin/sh\ncase "$*" in *${refused}*) exit 1;; esac\necho "$1 $2" > "$0.lock"\ncat\n`;
  writeFileSync(program, script, { mode: 0o755 });
  vi.stubEnv('PATH', `${folder}${delimiter}${process.env['PATH']}`);
  const warn = vi.fn();
  onTestFinished(linux.preventSleep(warn));
  await expect.poll(() => readFileSync(`${program}.lock`, 'utf8').trim(), PATIENCE).toBe(expected);
  expect(warn).toHaveBeenCalledTimes(warnings);
});

test('reports a missing program', async () => {
  vi.stubEnv('PATH', '/nonexistent');
  expect(await new Promise((resolve) => linux.preventSleep(resolve))).toContain('ENOENT');
});
