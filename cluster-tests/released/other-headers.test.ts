/**
 * Goal: a release whose headers were written by other rules is still known to be what its source gives.
 * Method: a release with a key of the user's own, whose lockfile forgets that the key was asked for and
 * names other rules: what is planned of it today has another header, and the same tensors.
 *
 * @module-tag long
 */

import { cpSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { encodeLock } from '../../daemon/core/release/lock.ts';
import { type LockFile, lockFile } from '../../proto/formats/lockfile.ts';
import { makeScratch, mustRunQuantd, parseEvents, type Run, runQuantd } from '../support/quantd.ts';

const SOURCE = fileURLToPath(new URL('../../fixtures/tiny-gemma4-k', import.meta.url));

let scratch: Awaited<ReturnType<typeof makeScratch>>;
let data: string;
beforeAll(async () => {
  scratch = await makeScratch('headers');
  data = join(scratch.path, 'data');
  const key = ['--override-kv', 'general.url=str:https://example.org'];
  const args = [SOURCE, '--type', 'Q8_0,Q4_0', '--name', 'Tiny', '--out', scratch.path, ...key];
  await mustRunQuantd(['release', ...args], { data });
});
afterAll(() => scratch.remove());

type Contracts = LockFile['lock']['contracts'];

/** A copy of the release that says this of its rules, and nothing of the key. */
function copyWith(
  name: string,
  contracts: Partial<Contracts>,
  edit: (lock: LockFile) => void = () => undefined,
): string {
  const copy = join(scratch.path, name);
  cpSync(join(scratch.path, 'Tiny-GGUF'), copy, { recursive: true });
  const path = join(copy, 'quantd.lock.json');
  const lock = lockFile.parse(JSON.parse(readFileSync(path, 'utf8')));
  Object.assign(lock.lock.contracts, contracts);
  lock.lock.options.overrideKv = [];
  edit(lock);
  writeFileSync(path, encodeLock(lock));
  rmSync(`${path}.sig`);
  return copy;
}

const run = (command: string, folder: string): Promise<Run> =>
  runQuantd([command, folder, '--source', SOURCE, '--json'], { data });
const faultsOf = (done: Run): unknown[] =>
  parseEvents(done).filter(({ type, severity }) => type === 'fault' || severity === 'fault');
const header = { code: 'QD-6543', severity: 'warning', key: 'contracts.header' };

test('if the header rules differ, every tensor is compared, and differences of the header are reported', async () => {
  const copy = copyWith('other', { header: 99 });
  const verified = await run('verify', copy);
  expect([verified.code, faultsOf(verified)]).toEqual([0, []]);
  const why = expect.stringMatching(/^quantd .* version 99 of the rules.*differs: general\.url$/);
  expect(parseEvents(verified)).toContainEqual(expect.objectContaining({ ...header, why }));

  const reproduced = await run('reproduce', copy);
  expect([reproduced.code, faultsOf(reproduced)]).toEqual([0, []]);
  expect(parseEvents(reproduced)).toContainEqual(expect.objectContaining(header));
  const report = parseEvents(reproduced).find(({ type }) => type === 'reproduced');
  expect(report).toMatchObject({ isSame: true, headersBy: expect.stringMatching(/^\d/) });
  const reported = await runQuantd(['reproduce', copy, '--source', SOURCE], { data });
  expect(reported.stdout).toMatch(
    /reproduced: Tiny is the same .* which quantd .* wrote differently/,
  );
});

test('if the header rules are the same, a different header is a fault', async () => {
  const copy = copyWith('same', {});
  const [verified, reproduced] = [await run('verify', copy), await run('reproduce', copy)];
  expect([verified.code, reproduced.code]).toEqual([6, 6]);
  expect(faultsOf(verified)[0]).toMatchObject({ code: 'QD-6524' });
  expect(faultsOf(reproduced)[0]).toMatchObject({ code: 'QD-6541', why: 'its header differs' });
});

test('reproduce accepts a different version of the type rules only if the types match', async () => {
  const rules = 'llama.cpp v9.9.9';
  const same = await run('reproduce', copyWith('renamed-rules', { header: 99, rules }));
  expect([same.code, faultsOf(same)]).toEqual([0, []]);
  const other = copyWith('other-rules', { header: 99, rules }, ({ lock }) => {
    const [tensor] = lock.outputs[0]?.tensors ?? [];
    if (tensor !== undefined) tensor[1] = 'F16';
  });
  const refused = await run('reproduce', other);
  expect(refused.code).toBe(6);
  expect(faultsOf(refused)).toMatchObject([{ code: 'QD-6530', key: 'contracts.rules' }]);
  expect(parseEvents(refused).some(({ type }) => type === 'plan')).toBe(false);
});
