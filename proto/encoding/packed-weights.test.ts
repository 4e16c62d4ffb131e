/**
 * Goal: weights shrink by a quarter and come back bit for bit, and no reply writes outside its block.
 * Method: bell-shaped BF16 numbers from a seed, with arbitrary ones among them.
 */

import fc from 'fast-check';
import { expect, test } from 'vitest';
import { packWeights, unpackWeights } from './packed-weights.ts';

const COUNT = 8192;
const uniform = fc.sample(fc.noBias(fc.integer()), { numRuns: 2 * COUNT, seed: 1 });

function weightsOf(scale: number): Uint16Array {
  const values = Float32Array.from({ length: COUNT }, (_, at) => {
    return (scale * ((uniform[at] ?? 0) + (uniform[at + COUNT] ?? 0))) / 2 ** 31;
  });
  return Uint16Array.from(new Uint32Array(values.buffer), (bits) => bits >>> 16);
}

function expectRoundTrip(weights: Uint16Array): Uint8Array {
  const bytes = Buffer.from(weights.buffer);
  const packed = packWeights(bytes) ?? expect.unreachable('they are not packed');
  const unaligned = new Uint8Array(bytes.length + 1).subarray(1);
  unpackWeights(packed, unaligned);
  expect(bytes.equals(unaligned)).toBe(true);
  return packed;
}

test.for([0, 1e-38, 0.02, 1e38])('weights of about %s take three quarters', (scale) => {
  expect(expectRoundTrip(weightsOf(scale)).length / (2 * COUNT)).toBeLessThan(0.76);
});

test('zeros, outliers and NaNs among them keep their bits', () => {
  // Between two samples, so that the base stays.
  const change = fc.tuple(fc.integer({ min: 1, max: 250 }), fc.nat(0xffff));
  fc.assert(
    fc.property(fc.array(change), (changes) => {
      const weights = weightsOf(0.02);
      for (const [at, bits] of changes) weights[at] = bits;
      expectRoundTrip(weights);
    }),
  );
});

test('other bytes are left as they are', () => {
  expect(packWeights(Uint8Array.from(uniform))).toBeUndefined();
  expect(packWeights(new Uint8Array(4097))).toBeUndefined();
  expect(packWeights(new Uint8Array(16))).toBeUndefined();
});

test('a wrong length, or an exception outside the block, is refused', () => {
  const block = new Uint8Array(64).subarray(0, 32);
  for (const length of [0, 8, 27, 29]) {
    expect(() => unpackWeights(new Uint8Array(length), block)).toThrow('wrong length');
  }
  expect(() => unpackWeights(new Uint8Array(48).fill(2, 28, 29), block)).toThrow('past');
});
