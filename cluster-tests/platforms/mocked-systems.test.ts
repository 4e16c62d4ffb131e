/** Goal: code that only macOS or Windows reaches does its job. Method: shell scripts stand in for their programs. */

import { execFileSync } from 'node:child_process';
import { cpSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { beforeEach, expect, test, vi } from 'vitest';
import { macos as macosCli } from '../../cli/system/system.ts';
import { macos } from '../../daemon/adapters/system/macos.ts';
import type { SystemCalls } from '../../daemon/ports/system-calls.ts';
import { root } from '../support/built.ts';
import { makeScratch } from '../support/quantd.ts';

let folder: string;
const at = (name: string): string => join(folder, name);

beforeEach(async () => {
  const scratch = await makeScratch('mocked');
  folder = scratch.path;
  vi.stubEnv('PATH', `${folder}${delimiter}${process.env['PATH']}`);
  return async () => {
    vi.unstubAllEnvs();
    await scratch.remove();
  };
});

/** @returns a function that reads the arguments of all calls so far */
function mockProgram(name: string, script = ''): () => string {
  writeFileSync(at(name), `#!/bin/sh\necho "$@" >> "$0.calls"\n${script}`, { mode: 0o755 });
  return () => readFileSync(at(`${name}.calls`), 'utf8');
}

test('setup on macOS forces npm past the Linux-only oracle, even without dev packages', () => {
  const readCalls = mockProgram('npm');
  for (const name of ['scripts', 'package-lock.json'])
    cpSync(join(root, name), at(name), { recursive: true });
  symlinkSync(join(root, 'kernels'), at('kernels'));
  mkdirSync(at('node_modules'));
  const script = `Object.defineProperty(process, 'platform', { value: 'darwin' });
    import('./scripts/setup.mjs').then(({ installPackages }) => installPackages(false));`;
  execFileSync(process.execPath, ['--eval', script], { cwd: folder });
  expect(readCalls()).toMatch(/^ci .*--omit=dev --force/);
});

test('macOS clones a file with cp -c', async () => {
  const readCalls = mockProgram('cp');
  writeFileSync(at('a'), '');
  await macosCli.cloneFile(at('a'), at('b'));
  expect(readCalls()).toBe(`-c -- ${at('a')} ${at('b')}\n`);
});

test('macOS asks the addon whether a disk is local', async () => {
  macos.useNativeCalls({ isLocalDrive: (path): boolean => path === '/Users' } as SystemCalls);
  expect(await Promise.all(['/Users', '/Volumes/nas'].map(macos.isLocalDisk))).toEqual([
    true,
    false,
  ]);
});

test('the supervisor of a Windows service restarts its command until it succeeds', () => {
  const readCalls = mockProgram('quantd', '[ $(wc -l < "$0.calls") -eq 3 ]');
  execFileSync(process.execPath, [join(root, 'build/supervisor.mjs'), '0', 'quantd', 'up']);
  expect(readCalls()).toBe('up\nup\nup\n');
});
