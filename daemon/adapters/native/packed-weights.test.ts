/**
 * Goal: weights shrink by a quarter and come back bit for bit, and no reply writes outside its block.
 * Method: bell-shaped BF16 numbers from a seed, with arbitrary ones among them.
 */

import * as fc from 'fast-check';
import { afterAll, expect, test } from 'vitest';
import { packWeights } from '../../../cluster-tests/reference/packed-weights.ts';
import { addonPath } from '../../../cluster-tests/support/built.ts';
import { loadKernels } from './kernels.ts';

const kernels = loadKernels({ addonPath, threads: 1 });
afterAll(() => kernels.close());

const COUNT = 8192;
const uniform = await fc.sample(fc.noBias(fc.integer()), { numRuns: 2 * COUNT, seed: 1 });

function weightsOf(scale: number): Uint16Array {
  const values = Float32Array.from({ length: COUNT }, (_, at) => {
    return (scale * ((uniform[at] ?? 0) + (uniform[at + COUNT] ?? 0))) / 2 ** 31;
  });
  return Uint16Array.from(new Uint32Array(values.buffer), (bits) => bits >>> 16);
}

/** @returns the packed length */
async function expectRoundTrip(weights: Uint16Array): Promise<number> {
  const bytes = Buffer.from(weights.buffer);
  const expected = packWeights(bytes) ?? expect.unreachable('they are not packed');
  const unaligned = Buffer.concat([Buffer.of(0), bytes]).subarray(1);
  const length = await kernels.packWeights(unaligned);
  expect(unaligned.subarray(0, length).equals(expected)).toBe(true);
  expect(await kernels.unpackWeights(unaligned, expected.length)).toBe(true);
  expect(bytes.equals(unaligned)).toBe(true);
  return expected.length;
}

test.for([0, 1e-38, 0.02, 1e38])(
  'packs weights of magnitude %s into three quarters of their size',
  async (scale) => {
    expect((await expectRoundTrip(weightsOf(scale))) / (2 * COUNT)).toBeLessThan(0.76);
  },
);

test('round-trips zeros, outliers and NaNs', async () => {
  // Between two samples, so that the base stays.
  const change = fc.tuple(fc.integer({ min: 1, max: 250 }), fc.nat(0xffff));
  await fc.assert(
    fc.property(fc.array(change), async (changes) => {
      const weights = weightsOf(0.02);
      for (const [at, bits] of changes) weights[at] = bits;
      await expectRoundTrip(weights);
    }),
  );
});

test('data other than weights is left unpacked', async () => {
  for (const bytes of [Buffer.from(uniform), Buffer.alloc(4097), Buffer.alloc(16)]) {
    const block = Buffer.from(bytes);
    expect(await kernels.packWeights(block)).toBeUndefined();
    expect(block.equals(bytes)).toBe(true);
  }
});

test('a wrong length, or an exception outside the block, is refused', async () => {
  // Eight groups take 100 bytes, and the index of an exception follows them.
  const withException = (group: number) => new Uint8Array(128).fill(group, 100, 101);
  for (const length of [8, 99, 101, 128])
    expect(await kernels.unpackWeights(withException(0), length)).toBe(false);
  expect(await kernels.unpackWeights(withException(7), 120)).toBe(true);
  expect(await kernels.unpackWeights(withException(8), 120)).toBe(false);
  await expect(kernels.unpackWeights(withException(0), 140)).rejects.toThrow('does not fit');
});
