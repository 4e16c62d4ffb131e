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

test('reports a missing program', async () => {
  vi.stubEnv('PATH', '/nonexistent');
  expect(await new Promise((resolve) => linux.preventSleep(resolve))).toContain('ENOENT');
});
