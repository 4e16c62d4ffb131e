/**
 * Goal: a NAS, a pooled disk or a shared folder gives the usual bytes, or an error that names its limit.
 * Method: real mergerfs, and a preloaded library (odd-disk.cpp) that makes system calls answer as other disks do.
 *
 * @module-tag long
 */

import { execFileSync } from 'node:child_process';
import { cpSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { root } from '../support/built.ts';
import { digestsOf } from '../support/cluster-run.ts';
import { type LoopbackHub, startHub } from '../support/hub/loopback-hub.ts';
import { directoryRepository } from '../support/hub/repository.ts';
import { requireOrSkip, whyFails, whyNoRoot } from '../support/privileges.ts';
import { makeScratch, mustRunQuantd, parseEvents, runQuantd } from '../support/quantd.ts';

const CHECKPOINT = join(root, 'fixtures/tiny-gemma4-k');
const PLAIN = ['--type', 'Q8_0', '--solo', '--json'];
const CALIBRATION = ['--calibration', 'default', '--chunks', '2', '--ctx', '16'];
const CALIBRATED = ['--type', 'Q4_K_M', ...CALIBRATION, '--solo', '--json'];

let scratch: Awaited<ReturnType<typeof makeScratch>>;
let hub: LoopbackHub;
const at = (name: string): string => join(scratch.path, name);
beforeAll(async () => {
  scratch = await makeScratch('disks');
  cpSync(CHECKPOINT, at('tiny'), { recursive: true });
  hub = await startHub(await directoryRepository(CHECKPOINT));
});
afterAll(async () => {
  await hub.close();
  await scratch.remove();
});

const noPreload = process.platform === 'linux' ? whyFails('g++', '--version') : 'it needs Linux';
describe.skipIf(requireOrSkip('imitated disks', noPreload))('imitated disks', () => {
  beforeAll(() => {
    const source = join(root, 'cluster-tests/runs/odd-disk.cpp');
    execFileSync('g++', ['-shared', '-fPIC', '-o', at('odd-disk.so'), source, '-ldl']);
  });

  const on = (habit: string) => ({
    environment: {
      LD_PRELOAD: at('odd-disk.so'),
      ODD_DISK: habit,
      HF_ENDPOINT: hub.url,
      HOME: scratch.path,
    },
  });

  test('free space is counted in f_frsize', async () => {
    const { stdout } = await runQuantd(['doctor', 'disk'], on('virtiofs'));
    expect(stdout).toMatch(/only 56(\.0)? MiB free/);
  });

  test('a disk that reports no size is used, with a notice', async () => {
    const args = ['quantize', 'test-org/tiny', ...PLAIN, '--out', at('no-sizes')];
    const { stdout } = await mustRunQuantd(args, on('no-sizes'));
    expect(stdout).toContain('does not report its free space');
  });

  test('a share without chmod, shared mappings and fsync of folders gives the usual bytes', async () => {
    const args = ['quantize', at('tiny'), ...CALIBRATED, '--out', at('share'), '--overwrite'];
    await mustRunQuantd(args);
    const usual = digestsOf(at('share'));
    await mustRunQuantd(args, on('share'));
    expect(digestsOf(at('share'))).toEqual(usual);
  });

  test.each([
    ['quota', 'test-org/tiny', 'QD-2519', /quota on that disk/],
    ['quota', CHECKPOINT, 'QD-6102', /quota on that disk/],
    ['fat32', 'test-org/tiny', 'QD-2520', /FAT32.*--stream/],
    ['gone', CHECKPOINT, 'QD-6112', /the drive is gone/],
  ])('%s: quantizing %s ends with %s', async (habit, source, code, hint) => {
    const run = await runQuantd(['quantize', source, ...PLAIN, '--out', at(code)], on(habit));
    expect(parseEvents(run).at(-1)).toMatchObject({ code, hint: expect.stringMatching(hint) });
    expect(run.stderr).not.toContain('    at ');
  });

  test('a mapped file that is truncated is named', async () => {
    cpSync(CHECKPOINT, at('shrinks'), { recursive: true });
    mkdirSync(at('data'));
    const args = ['imatrix', at('shrinks'), ...CALIBRATION, '--out', at('imatrix.gguf'), '--json'];
    const run = await runQuantd(args, { ...on('truncated'), data: at('data') });
    expect(parseEvents(run).at(-1)).toMatchObject({
      code: 'QD-7105',
      why: expect.stringMatching(/SIGBUS while reading .*shrinks\/model.*\.safetensors/),
    });
  });
});

const noMergerfs =
  whyNoRoot() ?? whyFails('which', 'mergerfs') ?? whyFails('test', '-e', '/dev/fuse');
if (noMergerfs !== undefined) console.log(`a pooled disk: left out, ${noMergerfs}`);
test.skipIf(noMergerfs !== undefined)(
  '--best gives the usual bytes with everything on mergerfs, also as a stream',
  async () => {
    for (const name of ['one', 'two', 'pool']) mkdirSync(at(name));
    const options = 'cache.files=off,category.create=rand,minfreespace=1M';
    execFileSync('mergerfs', ['-o', options, `${at('one')}:${at('two')}`, at('pool')]);
    onTestFinished(() => void execFileSync('umount', ['--lazy', at('pool')]));
    cpSync(CHECKPOINT, at('pool/tiny'), { recursive: true });
    const best = [...CALIBRATED, '--best', '--score-chunks', '1', '--hub-url', hub.url];
    await mustRunQuantd(['quantize', at('tiny'), ...best, '--out', at('usual')]);
    for (const [name, ...source] of [
      ['local', at('pool/tiny')],
      ['streamed', 'test-org/tiny', '--stream'],
    ]) {
      const [out, data] = [at(`pool/${name}`), at(`pool/${name}-data`)];
      await mustRunQuantd(['quantize', ...source, ...best, '--out', out], { data });
      expect(digestsOf(out)).toEqual(digestsOf(at('usual')));
    }
  },
);
