/** Goal: a run depends on the kernels that it uses, and on no others. */

import { createHash } from 'node:crypto';
import { fileURLToPath } from 'node:url';
import { describe, expect, test } from 'vitest';
import { readCheckpoint } from '../../../cluster-tests/damage/checkpoint-directory.ts';
import { readSelfTests } from '../../../kernels/self-tests.mjs';
import { blockTypes } from '../gguf/block-types.ts';
import { forwardOf } from '../models/families.ts';
import { measuredModel } from '../models/forward/measured-model.ts';
import {
  blocksArithmetic,
  digestOver,
  digestsOf,
  FAR_VALUES,
  hasFaintColumns,
  usedOperations,
} from './used-kernels.ts';

const own = readSelfTests();
const sha256 = (bytes: Uint8Array): Uint8Array => createHash('sha256').update(bytes).digest();

test('every type that can be made has a digest of its own', () => {
  const makeable = Object.values(blockTypes).filter((type) => type.makeable);
  const names = [...makeable.map(({ name }) => name), FAR_VALUES, 'refined', 'scaled'];
  expect(Object.keys(own.types).sort()).toEqual(names.sort());
  const digests = [...Object.values(own.types), ...Object.values(own.operations)];
  expect(new Set(digests).size).toBe(digests.length);
});

test('blocks depend on the self-test of far values only if a column has almost no importance', () => {
  const types = ['Q4_K', 'Q6_K', 'BF16'];
  expect(blocksArithmetic(sha256, own.types, [...types, FAR_VALUES])).not.toBe(
    blocksArithmetic(sha256, own.types, types),
  );
  const weights = (least: number): Float32Array => Float32Array.of(3, least, 1e3);
  expect(hasFaintColumns(weights(1))).toBe(false);
  for (const least of [0, 1e-8]) expect(hasFaintColumns(weights(least))).toBe(true);
  expect(hasFaintColumns(new Float32Array(3))).toBe(false);
});

describe('the operations of a measurement', () => {
  const used = async (fixture: string, perplexity: boolean): Promise<string[]> => {
    const path = fileURLToPath(new URL(`../../../fixtures/${fixture}`, import.meta.url));
    const forward = forwardOf(await readCheckpoint(path));
    const { layers } = measuredModel(forward, 64, { perplexity, output: false });
    return [...usedOperations(forward, layers)].sort();
  };
  const dense = [
    'attention',
    'elements',
    'gelu',
    'norm',
    'product F32',
    'product I8',
    'rotate',
    'squares',
  ];

  test('depend on the model and the request, and all have self-tests', async () => {
    expect(await used('tiny-gemma4-e', false)).toEqual(dense);
    const experts = [...dense, 'route'].sort();
    expect(await used('tiny-gemma4', false)).toEqual(experts);
    expect(await used('tiny-gemma4', true)).toEqual([...experts, 'exp', 'log-sum'].sort());
    for (const name of [...experts, 'exp', 'log-sum'])
      expect(own.operations).toHaveProperty([name]);
  });
});

test('the combined digest depends only on the kernels that are used', () => {
  const names = ['Q4_K', 'F32', 'I32', 'constructor'];
  const some = digestsOf(own.types, names);
  expect(Object.keys(some)).toEqual(['F32', 'Q4_K']);
  const over = (digests: typeof some): string =>
    Buffer.from(digestOver(sha256, digests)).toString('hex');
  const more = digestsOf({ ...own.types, Q9_K: 'f'.repeat(64) }, [...names].reverse());
  expect(over(more)).toBe(over(some));
  expect(over({ ...some, F32: 'f'.repeat(64) })).not.toBe(over(some));
  expect(over({ F32: own.types['F32'] ?? '' })).not.toBe(over(some));
});
