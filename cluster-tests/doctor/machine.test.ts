/**
 * Goal: each problem of a single machine is found, and the printed command fixes it or the hint says what to do.
 * Method: real files, limits and processes; only a failing processor and FAT are pretended.
 *
 * @module-tag long
 */

import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join, relative } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { addonPath, root } from '../support/built.ts';
import { makeMemoryGroup, whyNoMemoryGroups } from '../support/cgroups.ts';
import { requireOrSkip, whyNoRoot } from '../support/privileges.ts';
import { connectQuantd } from '../support/quantd.ts';
import { withSmallDisk } from '../support/small-disk.ts';
import { Patient } from './patient.ts';

const ADDON = relative(root, addonPath);

test('reports bad settings, a low file limit, and a missing or broken llama.cpp', async () => {
  const patient = await Patient.make();
  patient.profile = 'export QUANTD_ISA=mmx';
  await patient.mends('machine', { 'isa-unavailable': /QD-5103/ });
  patient.profile = 'export QUANTD_ISA=scalar QUANTD_LOG=all; ulimit -n 200';
  const left = {
    'bad-setting': /QUANTD_LOG.*set it to/,
    'few-files': /200.*an administrator must/,
  };
  await patient.mends('machine', { ...left, 'isa-slow': /slowest/ }, left);
  patient.profile = 'PATH=$HOME/bin';
  await patient.finds('llama.cpp', { 'llama-missing': /install/ });
  patient.write('bin/llama-server', '#!/bin/sh\necho "libllama.so is missing" >&2; exit 127');
  await patient.finds('llama.cpp', { 'llama-broken': /libllama.*install it again/ });
});

test('reports damaged or missing kernels', async () => {
  const patient = await Patient.make();
  patient.copyProgram();
  const addon = patient.write(ADDON, 'damaged');
  patient.profile = 'export CXX=none';
  const left = { 'no-compiler': /an administrator must install/ };
  await patient.mends('machine', { 'kernels-broken': /QD-5102/ }, left);
  patient.profile = '';
  const build = `(await import('node:fs')).cpSync(...${JSON.stringify([addonPath, addon])})`;
  patient.write('kernels/build.mjs', build);
  await patient.mends('machine', { 'kernels-missing': /compiles/ });
});

test('reports kernels that miscompute or crash', async () => {
  const patient = await Patient.make();
  patient.pretend(`const load = process.dlopen;
    process.dlopen = (target, file) => {
      load(target, file);
      target.exports = { ...target.exports, Kernels: class extends target.exports.Kernels {
        selfTest() { return this.info.isa === 'scalar' ? super.selfTest() : 'Q4_K'; }
      } };
    };`);
  await patient.mends('machine', { 'kernels-wrong': /Q4_K/ }, { 'isa-slow': /unless/ });
  patient.pretend(`process.dlopen = () => process.kill(process.pid, 'SIGILL');`);
  await patient.finds('machine', { 'check-failed': /SIGILL.*quantd bugreport/ });
});

test('warns of Rosetta, and of a CPU that runs only the scalar kernels', async () => {
  const patient = await Patient.make();
  patient.write('bin/sysctl', '#!/bin/sh\n[ "$2" = sysctl.proc_translated ] && echo 1');
  patient.pretend(
    `if (process.argv[2] === 'machine') Object.defineProperty(process, 'platform', { value: 'darwin' });`,
  );
  await patient.finds('machine', { 'isa-slow': /Rosetta.*arm64/ });
  patient.pretend(`const load = process.dlopen;
    process.dlopen = (target, file) => {
      load(target, file);
      target.exports = { ...target.exports, Kernels: class extends target.exports.Kernels {
        get info() { return { ...super.info, isa: 'scalar', isas: ['scalar'] }; }
      } };
    };`);
  await patient.finds('machine', { 'isa-slow': /only the scalar.*AVX2/ });
});

test('a crash after the last finding is not reported', async () => {
  const patient = await Patient.make();
  patient.pretend(`process.exit = () => process.kill(process.pid, 'SIGKILL');`);
  await patient.finds('disk', {});
});

test('a check that times out is only a warning', async () => {
  const patient = await Patient.make();
  patient.pretend(`process.dlopen = () => process.kill(process.pid, 'SIGSTOP');`);
  await patient.finds('machine', { 'check-timeout': /no answer in 9 s.*overloaded/ });
});

test('reports a daemon that is suspended, has another version, or offers too much memory', async () => {
  const patient = await Patient.make();
  await patient.upgrade();
  const { status, close } = await connectQuantd(patient.data, ['--ram', '900T']);
  onTestFinished(close);
  const wrong = { 'daemon-other-version': /stop it/, 'ram-too-large': /without --ram/ };
  process.kill(status.pid, 'SIGSTOP');
  await patient
    .mends('machine', { 'daemon-silent': /suspended/ }, wrong)
    .finally(() => process.kill(status.pid, 'SIGCONT'));
  const found = await patient.finds('machine', wrong);
  expect(found['ram-too-large']?.command).toBe(found['daemon-other-version']?.command);
  await patient.type(found['ram-too-large']?.command ?? '');
  await expect.poll(() => existsSync(join(patient.data, 'lock')), { timeout: 20_000 }).toBe(false);
});

test.skipIf(requireOrSkip('little memory', whyNoMemoryGroups()))('reports low memory', async () => {
  const patient = await Patient.make();
  const group = makeMemoryGroup(300 * 1024 ** 2);
  onTestFinished(() => group.remove());
  patient.prefix = group.prefix;
  await patient.finds('machine', { 'little-memory': /300 MiB.*--ram/ });
});

test('reports leftover files, locked folders and unusable data directories', async () => {
  const patient = await Patient.make();
  patient.write("it's data/identity", 'k'.repeat(32));
  patient.write(`it's data/measurements/${'a'.repeat(32)}/${'b'.repeat(64)}`, 'sums');
  for (const file of ['a b.gguf.part', '.quantd/a b.gguf.runs']) patient.write(`out/${file}`, '');
  const others = patient.write('out/download.part', '');
  const list = async (): Promise<string> =>
    (await patient.type('find . -printf "%p %C@\\n"')).stdout;
  await patient.type('chmod 755 "$QUANTD_DATA"');
  const wrong = { 'data-open': /key/, 'left-overs': /KiB/, 'unfinished-outputs': /continues/ };
  const before = await list();
  await patient.finds('machine disk cluster --out out', wrong);
  expect(await list()).toBe(before);
  await patient.mends('disk --out out', wrong);
  expect(existsSync(others)).toBe(true);

  // The daemon of `quantd clean` stands for that of another data directory.
  writeFileSync(join(patient.home, 'out/.quantd/lock'), readFileSync(join(patient.data, 'lock')));
  patient.write('newer/version', '99');
  patient.write('newer/identity', 'short');
  await patient.finds('disk cluster --out out --data newer', {
    'folder-held': /process \d+ of .*wait for it/,
    'data-refused': /QD-6107.*upgrade/,
    'cluster-damaged': /QD-8251.*join again/,
  });
});

test('reports that FAT supports neither large files nor sockets', async () => {
  const patient = await Patient.make();
  patient.pretend(`const files = require('node:fs/promises'), { statfs } = files;
    files.statfs = async (path) => ({ ...(await statfs(path)), type: 0x4d44 });`);
  await patient.finds('disk --out out', {
    'small-files': /--split-max-size/,
    'no-sockets': /--data/,
  });
});

test.skipIf(requireOrSkip('small disks', whyNoRoot()))(
  'reports small and read-only disks',
  async () => {
    const patient = await Patient.make();
    await withSmallDisk(join(patient.home, 'small'), '65m', async (disk) => {
      const inMemory = { 'disk-in-memory': /restart.*--out/ };
      await patient.finds('disk --out small/new', {
        ...inMemory,
        'little-disk': /65.0 MiB.*delete/,
      });
      disk.fill();
      await patient.finds('disk --out small', { ...inMemory, 'disk-full': /delete files/ });
      const run = `quantd quantize ${root}/fixtures/tiny-gemma4-k --type Q8_0 --out small --solo`;
      expect((await patient.type(run)).stderr).toMatch(
        /^error.*doctor found:.*\nfault +disk +only/s,
      );
      disk.closeForWriting();
      await patient.finds('disk --out small', { 'not-writable': /read-only.*--out/ });
    });
  },
);
