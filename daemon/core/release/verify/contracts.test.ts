/**
 * Goal: a release can be made again by every program whose kernels are the same for what it used.
 * Method: the hashes that a released version had, and programs that have more or other kernels.
 */

import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { describe, expect, test } from 'vitest';
import { makeSmallRelease } from '../../../../cluster-tests/support/small-release.ts';
import { readSelfTests } from '../../../../kernels/self-tests.mjs';
import { FaultError } from '../../../../proto/fault.ts';
import type { LockFile, PureLock } from '../../../../proto/formats/lockfile.ts';
import type { SelfTests } from '../../../../proto/self-tests.ts';
import { earlierKernels } from '../../plan/earlier-kernels.ts';
import { RULES } from '../lock.ts';
import { checkContracts } from './contracts.ts';

const directory = fileURLToPath(
  new URL('../../../../fixtures/released/0.1.0/kernels', import.meta.url),
);
const earlier = readSelfTests(directory);
/** As 0.1.0 has computed it. */
const digestOfAll = (...files: string[]): string => {
  const hashes = files.flatMap((file) =>
    readFileSync(`${directory}/${file}-hashes.inc`, 'utf8').match(/[0-9a-f]{64}/g),
  );
  return createHash('sha256').update(hashes.join('\n')).digest('hex');
};
const quantizers = digestOfAll('self-test', 'self-test-float');
const selfTest = digestOfAll('forward', 'products');

test('the self-test digests of 0.1.0 are known', () => {
  expect(earlierKernels.get(quantizers)).toEqual(earlier.types);
  const { silu, ...used } = earlier.operations;
  expect(earlierKernels.get(selfTest)).toEqual(used);
});

const small = makeSmallRelease().lock;
const other = 'f'.repeat(64);
/** Whose outputs are of F32, Q8_0 and Q4_0. */
const madeBy = (contracts: Partial<PureLock['contracts']>, quantd = '0.1.0'): LockFile => {
  const old = { rules: RULES, quantizers, measuring: { name: 'det-1', selfTest } };
  return { ...small, lock: { ...small.lock, quantd, contracts: { ...old, ...contracts } } };
};
const measured = (file: LockFile): LockFile => {
  const options = { chat: false, parseSpecial: false, ctx: 64, fromChunk: 0 };
  const calibration = {
    ...{ contract: 'det-1', chunks: 1, chunkTokens: 64, tokens: other, texts: [] },
    options: { ...options, processOutput: false, ppl: false },
  };
  return { ...file, lock: { ...file.lock, calibration } };
};
const refusal = (file: LockFile, selfTests: SelfTests): Partial<Record<string, string>> => {
  try {
    checkContracts(file, { build: { version: '0.1.0' }, selfTests });
    return {};
  } catch (error) {
    if (!(error instanceof FaultError)) throw error;
    const { code, key = '', hint } = error.toMessage();
    return { code, key, hint };
  }
};

const withType = (type: string): SelfTests => ({
  ...earlier,
  types: { ...earlier.types, [type]: other },
});
const withOperation = (operation: string): SelfTests => ({
  ...earlier,
  operations: { ...earlier.operations, [operation]: other },
});

describe.each([
  ['from 0.1.0, with one digest for all kernels', madeBy({})],
  [
    'that lists the kernels it used',
    madeBy({
      quantizers: other,
      types: { F32: earlier.types['F32'] ?? '', Q4_0: earlier.types['Q4_0'] ?? '' },
      measuring: {
        ...{ name: 'det-1', selfTest: other },
        operations: { norm: earlier.operations['norm'] ?? '' },
      },
    }),
  ],
])('a lockfile %s', (_, file) => {
  test('is accepted with the same kernels, even if unused ones were added or changed', () => {
    for (const selfTests of [earlier, withType('Q9_K'), withType('Q6_K'), withOperation('silu')]) {
      expect(refusal(measured(file), selfTests)).toEqual({});
    }
  });

  test('is refused if a kernel that it used has changed or is missing', () => {
    const { Q4_0, ...without } = earlier.types;
    for (const selfTests of [withType('Q4_0'), { ...earlier, types: without }]) {
      expect(refusal(file, selfTests)).toMatchObject({
        code: 'QD-6530',
        key: 'contracts.types.Q4_0',
        hint: expect.stringContaining('git checkout 3ed4e69 && npm run setup'),
      });
    }
    expect(refusal(measured(file), withOperation('norm'))).toMatchObject({
      key: 'contracts.measuring.operations.norm',
    });
  });
});

test('operations that the release did not use do not count in a lockfile of 0.1.0', () => {
  expect(refusal(madeBy({}), withOperation('norm'))).toEqual({});
});

test('an unknown combined kernel digest is refused', () => {
  expect(refusal(madeBy({ quantizers: other }), earlier)).toMatchObject({
    key: 'contracts.quantizers',
  });
  const measuring = { name: 'det-1', selfTest: other };
  expect(refusal(measured(madeBy({ measuring })), earlier)).toMatchObject({
    key: 'contracts.measuring.selfTest',
  });
});

test('different arithmetic is refused, but a different version alone is a warning', () => {
  const measuring = { name: 'det-2', selfTest };
  expect(refusal(madeBy({ measuring }), earlier)).toMatchObject({
    key: 'contracts.measuring.name',
  });
  const findings = checkContracts(madeBy({}), { build: { version: '0.2.0' }, selfTests: earlier });
  expect(findings).toMatchObject([{ severity: 'warning', kind: { code: 'QD-6521' } }]);
});
