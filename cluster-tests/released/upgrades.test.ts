/**
 * Goal: every number of every stored format opens, and comes back in today's form.
 * Method: the files are those that the released versions have written.
 */

import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parse as parseToml } from 'smol-toml';
import { afterAll, expect, test } from 'vitest';
import { readRecipe } from '../../daemon/core/recipe/read-recipe.ts';
import { placeIn } from '../../daemon/core/recipe/recipe-schema.ts';
import { readLock } from '../../daemon/core/release/read-lock.ts';
import { lockFile } from '../../proto/formats/lockfile.ts';
import { RECORD_VERSION } from '../../proto/formats/run-record.ts';
import { parseSpreadState, spreadState } from '../../proto/formats/spread-record.ts';
import { parseRecords } from '../../proto/formats/upgrade-run-record.ts';
import { runRequest } from '../../proto/requests/requests.ts';
import { TOKEN } from '../support/hub/loopback-hub.ts';

const fixtures = join(import.meta.dirname, '..', '..', 'fixtures');
const unpacked = mkdtempSync(join(tmpdir(), 'quantd-upgrades-'));
afterAll(() => rmSync(unpacked, { recursive: true }));
for (const version of readdirSync(join(fixtures, 'released'))) {
  const archive = join(fixtures, 'released', version, 'data.tar.gz');
  mkdirSync(join(unpacked, version));
  execFileSync('tar', ['-xzf', archive, '-C', join(unpacked, version)]);
}

/** The texts of the stored files whose paths match. */
function readStored(pattern: RegExp): string[] {
  return [unpacked, join(fixtures, 'formats')].flatMap((folder) =>
    readdirSync(folder, { recursive: true, encoding: 'utf8' })
      .filter((path) => pattern.test(path))
      .map((path) => readFileSync(join(folder, path), 'utf8')),
  );
}

const parseRecord = (text: string) => parseRecords([text])[0]?.record;
const numbersUpTo = (last: number): number[] => Array.from({ length: last }, (_, at) => at + 1);
const distinct = (numbers: readonly unknown[]): unknown[] => [...new Set(numbers)].sort();

test('lockfiles 1 to 9 open with all their outputs and options', () => {
  const numbers = readStored(/(quantd\.lock|lockfile-\d+)\.json$/).map((text) => {
    const stored = JSON.parse(text);
    const { lock, run } = readLock(Buffer.from(text));
    expect(lockFile.safeParse({ lock, run }).error).toBeUndefined();
    expect(run).toEqual({ commit: '3ed4e69', ...stored.run });
    expect(lock.outputs).toEqual(stored.lock.outputs);
    const { name, types, pruneLayers, splitMaxBytes } = stored.lock.options ?? stored.lock.wishes;
    expect(lock.options).toMatchObject({ name, types, pruneLayers });
    expect(lock.options.splitMaxBytes).toBe(splitMaxBytes);
    return lock.schema;
  });
  expect(distinct(numbers)).toEqual(numbersUpTo(9));
});

test('recipes 1 to 6 open with all their outputs', () => {
  const numbers = readStored(/\.toml$/).map((text) => {
    const stored = parseToml(text);
    const { recipe } = readRecipe(stored, placeIn(undefined));
    expect(recipe?.outputs).toHaveLength((stored['output'] as unknown[]).length);
    return stored['recipe'];
  });
  expect(distinct(numbers)).toEqual(numbersUpTo(6));
});

test("run records 1 to 7 open with a request that today's daemon accepts", () => {
  const numbers = readStored(/(runs.\d+|run-record-\d+)\.json$/).map((text) => {
    const { v, run, state, request } = JSON.parse(text);
    const record = parseRecord(text);
    expect(record).toMatchObject({ v: RECORD_VERSION, run, state });
    expect(record?.request.kind).toBe(request.kind);
    expect(runRequest.safeParse(record?.request).error).toBeUndefined();
    return v;
  });
  expect(distinct(numbers)).toEqual(numbersUpTo(7));
});

test("only releases that today's method cannot make are marked as retired", () => {
  const locks = readStored(/quantd\.lock\.json$/).map((text) => readLock(Buffer.from(text)));
  const withMethod = locks.filter(({ retired }) =>
    retired?.some((text) => text.includes('method')),
  );
  const names = withMethod.map(({ lock }) => `${lock.options.name} ${lock.quantd}`);
  expect(names).toEqual(expect.arrayContaining(['Best 0.4.0', 'Best 0.5.0', 'Mixed 0.6.0']));
  expect(names.filter((name) => !/^(Mixed|Refined|Best 0\.[45])/.test(name))).toEqual([]);
});

test.each([
  [{ name: 'Q4_K_M_MIX' }, { searched: true }],
  [{ name: 'Q4_K_M_MIX', method: 3 }, { searched: true }],
  [
    { name: 'Q4_K_M_MIXR', refine: true },
    { searched: true, scale: true, refine: true },
  ],
  [{ name: 'Q4_K_M_R', refine: true, method: 4 }, { refine: true }],
  [
    { name: 'mine', refine: true, method: 2 },
    { scale: true, refine: true },
  ],
])('the output %j of an earlier recipe gets the steps %j', (output, steps) => {
  const stored = { recipe: 5, output: [{ ftype: 'Q4_K_M', ...output }] };
  const { searched, scale, refine } =
    readRecipe(stored, placeIn(undefined)).recipe?.outputs[0] ?? {};
  expect({ searched, scale, refine }).toEqual(steps);
});

test('a waiting run that has asked for a method stays in the queue', () => {
  const [text = ''] = readStored(/run-record-6\.json$/);
  const stored = JSON.parse(text);
  const sizes = [{ type: 'Q3_K_M', method: 2 }];
  const calibration = { ...stored.request.calibration, precision: 'I8', excerpts: true };
  const request = { ...stored.request, method: 3, sizes, calibration };
  const record = parseRecord(JSON.stringify({ ...stored, state: 'waits', request }));
  expect(record?.state).toBe('waits');
  expect(runRequest.parse(record?.request)).toMatchObject({ sizes: [{ type: 'Q3_K_M' }] });
});

test('of the runs that 0.10.0 has left, only the one that continues keeps its token', () => {
  const texts = readStored(/^0\.10\.0.shelf.runs.\d+\.json$/);
  expect(texts.filter((text) => text.includes(TOKEN))).toHaveLength(3);
  const parsed = parseRecords(texts).sort((one, other) => one.record.run - other.record.run);
  const rows = parsed.map(({ record, isOutdated }) => [
    `${record.request.kind} ${record.state}`,
    JSON.stringify(record).includes(TOKEN),
    isOutdated,
  ]);
  expect(rows).toEqual([
    ['release done', false, false],
    ['reproduce done', false, false],
    // It was killed, and its user has gone on with other runs.
    ['update stopped', false, true],
    ['update failed', false, false],
    ['publish stopped', false, true],
    ['update runs', true, true],
  ]);
});

test('a run record of a later version is not misread', () => {
  const [text = ''] = readStored(/run-record-6\.json$/);
  expect(parseRecord(text.replace('"v":6', `"v":${RECORD_VERSION + 1}`))).toBeUndefined();
});

test('spread record 1 opens with its delivery', () => {
  const [text = ''] = readStored(/spread-1\.json$/);
  const { run, collected } = JSON.parse(text);
  const { outputs, imatrix, moments } = collected.delivery;
  const state = parseSpreadState(text);
  expect(spreadState.safeParse(state).error).toBeUndefined();
  expect(state).toMatchObject({ run, collected: { delivery: { outputs, imatrix, moments } } });
});
