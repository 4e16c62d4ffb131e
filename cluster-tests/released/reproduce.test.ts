/**
 * Goal: the tensors of another version's release are made again if this version can make them, and the keys that
 * differ are listed. Otherwise the version to use is named before anything is computed.
 * Method: the recorded releases, and a new one whose lockfile is edited.
 *
 * @module-tag long
 */

import { execFileSync } from 'node:child_process';
import { cpSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { encodeLock } from '../../daemon/core/release/lock.ts';
import { LOCK_FILE, lockFile, type PureLock } from '../../proto/formats/lockfile.ts';
import { root } from '../support/built.ts';
import { makeScratch, mustRunQuantd, parseEvents, runQuantd } from '../support/quantd.ts';

const fixture = (...names: string[]): string => join(root, 'fixtures', ...names);
const SOURCE = fixture('tiny-gemma4-k');

let scratch: Awaited<ReturnType<typeof makeScratch>>;
beforeAll(async () => {
  scratch = await makeScratch('reproduce');
});
afterAll(() => scratch.remove());

async function run(command: string, folder: string, source = SOURCE) {
  const done = await runQuantd([command, folder, '--source', source, '--json']);
  const events = parseEvents(done);
  return {
    code: done.code,
    faults: events.filter(({ type, severity }) => type === 'fault' || severity === 'fault'),
    headers: events.find(({ code }) => code === 'QD-6543')?.['why'],
    report: events.find(({ type }) => type === 'reproduced'),
    hasComputed: events.some(({ stage }) => stage === 'quantize' || stage === 'spot'),
  };
}

function unpack(version: string, release: string): string {
  const into = join(scratch.path, version);
  const archive = fixture('released', version, 'data.tar.gz');
  mkdirSync(into, { recursive: true });
  execFileSync('tar', ['-xzf', archive, '-C', into, `releases/${release}`]);
  const folder = join(into, 'releases', release);
  // The archive leaves out the text that comes with quantd.
  const text = 'quantd-default-2.jsonl';
  if (/^(Best|Mixed|Refined)/.test(release))
    cpSync(join(root, 'daemon', 'texts', text), join(folder, 'calibration', text));
  return folder;
}

const [GEMMA, QWEN3] = [fixture('tiny-gemma4-e'), fixture('published/qwen3')];

describe.each(['verify', 'reproduce'])('%s with the source', (command) => {
  test.each([
    ['0.1.0', 'Pruned-GGUF', GEMMA],
    ['0.3.0', 'Mixed-GGUF', QWEN3],
    ['0.4.0', 'Best-GGUF', QWEN3],
    ['0.5.0', 'Best-GGUF', QWEN3],
    ['0.6.0', 'Best-GGUF', QWEN3],
    ['0.9.0', 'Best-GGUF', QWEN3],
    ['0.9.0', 'Refined-GGUF', QWEN3],
  ])('names %s at once for %s', async (version, release, source) => {
    const result = await run(command, unpack(version, release), source);
    const hint = expect.stringMatching(`quantd ${version}.*git checkout [0-9a-f]{7}`);
    expect(result).toMatchObject({
      code: 6,
      faults: [{ code: 'QD-6530', hint }],
      hasComputed: false,
    });
  });

  test.each([
    ['0.7.0', 'Pruned-GGUF', QWEN3],
    ['0.8.0', 'Pruned-GGUF', QWEN3],
    ['0.10.0', 'Best-GGUF', QWEN3],
  ])('finds the same tensors as %s in %s', async (version, release, source) => {
    const result = await run(command, unpack(version, release), source);
    expect(result).toMatchObject({ code: 0, faults: [] });
  });
});

test.each(['0.1.0', '0.2.0'])(
  'a release that %s calibrated in floats is verified from its imatrix, but not reproduced',
  async (version) => {
    const folder = unpack(version, 'Measured-GGUF');
    expect(await run('verify', folder, GEMMA)).toMatchObject({ code: 0, faults: [] });
    expect(await run('reproduce', folder, GEMMA)).toMatchObject({
      code: 6,
      faults: [{ code: 'QD-6530', hint: expect.stringContaining(`quantd ${version}`) }],
      hasComputed: false,
    });
  },
);

test('the lockfile of 0.1.0 names its version without any GGUF', async () => {
  const folder = join(scratch.path, 'lockfile-only');
  cpSync(fixture('released/0.1.0/release'), folder, { recursive: true });
  expect(await run('reproduce', folder)).toMatchObject({
    code: 6,
    faults: [{ code: 'QD-6530', hint: expect.stringContaining('quantd 0.1.0') }],
  });
});

describe('a release whose lockfile forgets a key of its headers', () => {
  beforeAll(async () => {
    const key = ['--override-kv', 'general.url=str:https://example.org'];
    const calibration = ['--calibration', 'default', '--chunks', '1', '--ctx', '32', '--no-score'];
    await mustRunQuantd([
      'release',
      SOURCE,
      '--type',
      'Q4_0',
      '--name',
      'Tiny',
      '--out',
      scratch.path,
      ...key,
      ...calibration,
    ]);
  });

  function copyWith(
    name: string,
    edit: (lock: PureLock) => void,
    version: string | null = '0.9.9',
  ): string {
    const copy = join(scratch.path, name, 'Tiny-GGUF');
    cpSync(join(scratch.path, 'Tiny-GGUF'), copy, { recursive: true });
    const path = join(copy, LOCK_FILE);
    const file = lockFile.parse(JSON.parse(readFileSync(path, 'utf8')));
    file.lock.options.overrideKv = [];
    file.lock.quantd = version ?? file.lock.quantd;
    edit(file.lock);
    writeFileSync(path, encodeLock(file));
    rmSync(`${path}.sig`);
    return copy;
  }

  test.each(['verify', 'reproduce'])(
    '%s lists the key if another version made it',
    async (command) => {
      const headers = 'quantd 0.9.9 wrote them; these keys differ: general.url';
      expect(
        await run(
          command,
          copyWith(command, () => undefined),
        ),
      ).toMatchObject({ code: 0, headers });
    },
  );

  test('is wrong if this version made it', async () => {
    const copy = copyWith('own', () => undefined, null);
    expect((await run('verify', copy)).faults[0]).toMatchObject({ code: 'QD-6524' });
    expect((await run('reproduce', copy)).faults[0]).toMatchObject({
      code: 'QD-6541',
      why: 'its header differs',
    });
  });

  test.each(['verify', 'reproduce'])(
    '%s names the version at once if a type differs',
    async (command) => {
      const copy = copyWith(`type-${command}`, ({ outputs }) =>
        outputs[0]?.tensors[0]?.splice(1, 1, 'F16'),
      );
      expect(await run(command, copy)).toMatchObject({
        faults: [{ code: 'QD-6530' }],
        hasComputed: false,
      });
    },
  );

  test('reproduce names the version at once if the calibration has other tokens', async () => {
    const copy = copyWith('tokens', ({ calibration }) =>
      Object.assign(calibration ?? {}, { tokens: 'f'.repeat(64) }),
    );
    expect(await run('reproduce', copy)).toMatchObject({
      faults: [{ code: 'QD-6530' }],
      hasComputed: false,
    });
    expect(readdirSync(join(copy, '..'))).toEqual(['Tiny-GGUF']);
  });

  test('reproduce fails, and names the version, if a tensor differs', async () => {
    const copy = copyWith('tensor', ({ outputs }) =>
      outputs[0]?.tensors[0]?.splice(2, 1, 'f'.repeat(64)),
    );
    const last = { code: 'QD-6540', hint: expect.stringContaining('quantd 0.9.9') };
    expect(await run('reproduce', copy)).toMatchObject({
      code: 6,
      faults: [{ code: 'QD-6541' }, last],
    });
  });
});
