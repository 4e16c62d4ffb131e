/** Goal: a release can be made again by every program whose kernels are the same for what it used. */

import { expect, test } from 'vitest';
import { makeSmallRelease } from '../../../../cluster-tests/support/small-release.ts';
import type { LockFile } from '../../../../proto/formats/lockfile.ts';
import type { SelfTests } from '../../../../proto/self-tests.ts';
import { checkContracts, checkQuantizing } from './contracts.ts';

const [same, other] = ['0'.repeat(64), 'f'.repeat(64)];
const used: SelfTests = { types: { F32: same, Q4_0: same }, operations: { norm: same } };
const small = makeSmallRelease().lock;

function lockOf(name = 'det-1'): LockFile {
  const measuring = { name, selfTest: same, operations: used.operations };
  const contracts = { ...small.lock.contracts, types: used.types, measuring };
  return { run: { ...small.run, commit: '3ed4e69' }, lock: { ...small.lock, contracts } };
}

const check = (changes: Partial<SelfTests>, file = lockOf(), version = '0.1.0') =>
  checkContracts(file, { build: { version }, selfTests: { ...used, ...changes } });

test('kernels that the release did not use do not count', () => {
  expect(
    check({ types: { ...used.types, Q9_K: other }, operations: { norm: same, silu: other } }),
  ).toEqual([]);
});

test.each<[string, Partial<SelfTests>]>([
  ['types.Q4_0', { types: { F32: same, Q4_0: other } }],
  ['types.Q4_0', { types: { F32: same } }],
  ['measuring.operations.norm', { operations: { norm: other } }],
])('a changed or missing kernel is refused as %s, with the version to use', (key, changes) => {
  const hint = expect.stringMatching(/quantd 0\.1\.0.*git checkout 3ed4e69 .* npm run setup/);
  const detail = expect.objectContaining({ key: `contracts.${key}`, hint });
  expect(() => check(changes)).toThrow(expect.objectContaining({ detail }));
});

test('other arithmetic of the forward pass matters only for calibrating', () => {
  expect(() => check({}, lockOf('det-2'))).toThrow(/QD-6530.*det-2/);
  expect(() => checkQuantizing(lockOf('det-2'), { selfTests: used })).not.toThrow();
});

test('another version alone is a warning', () => {
  expect(check({}, lockOf(), '0.2.0')).toMatchObject([
    { severity: 'warning', kind: { code: 'QD-6521' } },
  ]);
});
