/**
 * Goal: nothing that a user publishes says what his calibration texts say, or what they are called, unless
 * he has asked for that.
 * Method: every file that the commands make is searched for the text's words and for its name.
 *
 * @module-tag long
 */

import { execFileSync } from 'node:child_process';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { RunEvent } from '../../proto/events/events.ts';
import { type LockFile, lockFile } from '../../proto/formats/lockfile.ts';
import { imatrixDat, imatrixGguf } from '../imatrix/write-imatrix.ts';
import { sha256Hex } from '../simulator/sha256.ts';
import { launcher, root } from '../support/built.ts';
import { makeScratch, mustRunQuantd, parseEvents, runQuantd } from '../support/quantd.ts';

const SOURCE = 'fixtures/tiny-gemma4-k';
const NAME = 'divorce-lawyer';
const WORDS = 'Nobody may ever read this. ';
const measuring = ['--ctx', '64', '--chunks', '2'];

let scratch: Awaited<ReturnType<typeof makeScratch>>;
const at = (...names: string[]): string => join(scratch.path, ...names);
beforeAll(async () => {
  scratch = await makeScratch('private');
  writeFileSync(at(`${NAME}.txt`), WORDS.repeat(100));
  writeFileSync(at(`${NAME}-2.txt`), WORDS.repeat(90));
});
afterAll(() => scratch.remove());

async function run(...args: string[]): Promise<RunEvent[]> {
  const events = parseEvents(await mustRunQuantd([...args, '--json'], { data: at('data') }));
  return events as unknown as RunEvent[];
}

/** The files below a folder that have the text's words or its name, journals left out. */
function context(folder: string): string[] {
  const files = readdirSync(at(folder), { recursive: true, withFileTypes: true });
  return files
    .filter((entry) => entry.isFile() && !entry.parentPath.includes('.quantd'))
    .map((entry) => join(entry.parentPath, entry.name))
    .filter((path) => {
      const file = readFileSync(path);
      // A signed statement has its text in base64.
      const [, payload = ''] =
        /^\{"payload":"([^"]+)"/.exec(file.toString('latin1', 0, 2 ** 20)) ?? [];
      const content = Buffer.concat([file, Buffer.from(payload, 'base64')]);
      return [NAME, WORDS].some((text) => path.includes(text) || content.includes(text));
    })
    .map((path) => path.slice(at(folder).length + 1))
    .sort();
}

const lockIn = (folder: string): LockFile['lock'] =>
  lockFile.parse(JSON.parse(readFileSync(at(folder, 'quantd.lock.json'), 'utf8'))).lock;

const texts = (): string[] => ['--calibration', `${at(`${NAME}.txt`)},${at(`${NAME}-2.txt`)}`];

test('a release records only the digests of private calibration texts', async () => {
  const args = ['release', SOURCE, '--type', 'Q4_K_M', '--name', 'Own', ...measuring];
  await run(...args, ...texts(), '--out', at('own'));
  expect(context('own/Own-GGUF')).toEqual([]);
  const { calibration } = lockIn('own/Own-GGUF');
  const digests = [`${NAME}.txt`, `${NAME}-2.txt`].map((file) => sha256Hex(readFileSync(at(file))));
  expect(calibration?.privateTexts?.map(({ sha256 }) => sha256)).toEqual(digests);
  expect(readFileSync(at('own/Own-GGUF/README.md'), 'utf8')).toContain(
    'calibrated on 2 private texts',
  );

  // The same command with the option puts them in, and without it takes them out again.
  await run(...args, ...texts(), '--share-calibration', '--out', at('own'));
  const files = ['README.md', 'REPRODUCE.md', 'SHA256SUMS', 'quantd.intoto.jsonl'];
  const shared = context('own').map((file) => file.replace('Own-GGUF/', ''));
  expect(shared).toEqual(expect.arrayContaining([...files, `calibration/${NAME}.txt`]));
  expect(shared).toEqual(expect.arrayContaining(['Own-Q4_K_M.gguf', 'Own-imatrix.gguf']));
  await run(...args, ...texts(), '--out', at('own'));
  expect(context('own/Own-GGUF')).toEqual([]);
});

test('reproduce succeeds with the private texts, and otherwise reports what is missing', async () => {
  const args = ['reproduce', at('own/Own-GGUF'), '--source', SOURCE];
  const refused = await runQuantd(args, { data: at('stranger') });
  expect([refused.code, refused.stderr]).toEqual([2, expect.stringContaining('--calibration')]);
  const made = await run(...args, ...texts());
  expect(made.find(({ type }) => type === 'reproduced')).toMatchObject({ isSame: true });
  const swapped = `${at(`${NAME}-2.txt`)},${at(`${NAME}.txt`)}`;
  const other = await runQuantd([...args, '--calibration', swapped], { data: at('data') });
  expect([other.code, other.stderr]).toEqual([6, expect.stringContaining('QD-6531')]);
});

test('outputs and imatrix files made outside a release do not name private texts', async () => {
  await run('imatrix', SOURCE, ...measuring, ...texts(), '--out', at('measured', 'm.gguf'));
  const named = ['--share-calibration', '--out', at('named', `${NAME}.gguf`)];
  await run('imatrix', SOURCE, ...measuring, ...texts(), ...named);
  expect(context('named')).toEqual([`${NAME}.gguf`]);
  await run('imatrix', '--in-file', at('named', `${NAME}.gguf`), '--out', at('merged', 'm.gguf'));
  const given = ['--imatrix', at('named', `${NAME}.gguf`)];
  await run('quantize', SOURCE, '--type', 'Q4_K_M', ...given, '--out', at('quantized'));
  for (const folder of ['measured', 'merged', 'quantized']) expect(context(folder)).toEqual([]);
  // Another tool's header is asked for, and that tool names both.
  const compat = ['--compat', 'llama-quantize', '--out', at('compat')];
  await run('quantize', SOURCE, '--type', 'Q4_K_M', ...given, ...compat);
  expect(context('compat')).toHaveLength(1);
});

test('publish refuses an older release that contains its text, and the printed command removes it', async () => {
  const archive = join(root, 'fixtures/released/0.2.0/data.tar.gz');
  execFileSync('tar', ['-xzf', archive, '-C', scratch.path, 'releases', 'desk']);
  const folder = at('releases', 'Measured-GGUF');
  const publish = ['publish', folder, '--repo', 'org/name', '--dry-run'];
  const options = { data: at('desk'), environment: { HF_HUB_OFFLINE: '1' } };
  const listed = await mustRunQuantd(publish, options);
  const [, command = ''] = /: (quantd release .*?);/.exec(listed.stdout + listed.stderr) ?? [];
  const quantd = `quantd() { ${process.execPath} ${launcher} "$@"; }`;
  execFileSync('sh', ['-c', `${quantd}; ${command}`], {
    env: { ...process.env, SOURCE: join(root, 'fixtures/tiny-gemma4-e'), QUANTD_DATA: at('desk') },
  });
  const files = readdirSync(folder, { recursive: true }).map(String);
  expect(files.filter((file) => file.startsWith('calibration/'))).toEqual([
    'calibration/MANIFEST.json',
  ]);
  for (const file of files.filter((name) => /^[^.].*\.(gguf|json|jsonl|md)$/.test(name))) {
    expect(readFileSync(join(folder, file)).includes('text.txt'), file).toBe(false);
  }
  expect(readFileSync(at('releases', 'Measured-GGUF.private', 'text.txt'))).toHaveLength(1500);
  const verified = await run('verify', folder);
  expect(verified.find(({ type }) => type === 'verified')).toMatchObject({
    faults: 0,
    warnings: 0,
  });
  const again = await mustRunQuantd(publish, options);
  expect(again.stdout + again.stderr).not.toContain('private');
});

test.each(['gguf', 'dat'])(
  'a release does not name the texts of a supplied imatrix (%s)',
  async (form) => {
    const entry = { name: 'blk.0.ffn_up.weight', sums: new Float32Array(256).fill(2) };
    const entries = [{ ...entry, counts: Float32Array.of(4) }];
    const matrix = { entries, datasets: [`${NAME}.txt`, 'second.txt'], chunks: 7 };
    const bytes = form === 'gguf' ? imatrixGguf(matrix) : imatrixDat(matrix);
    writeFileSync(at(`${NAME}.${form}`), bytes);
    const args = ['--imatrix', at(`${NAME}.${form}`), '--compat', 'llama-quantize'];
    const out = ['--name', form, '--out', at(form)];
    await run('release', SOURCE, '--type', 'Q4_K_M', ...args, ...out);
    expect(context(form)).toEqual([]);
    const folder = at(form, `${form}-GGUF`);
    const verified = await run('verify', folder, '--source', SOURCE);
    expect(verified.find(({ type }) => type === 'verified')).toMatchObject({
      faults: 0,
      warnings: 0,
    });
    const made = await run('reproduce', folder, '--source', SOURCE);
    expect(made.find(({ type }) => type === 'reproduced')).toMatchObject({ isSame: true });
  },
);
