/** Goal: what is planned fits into what is offered, and nothing is refused that would fit. */

import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { FaultError } from '../../../proto/fault.ts';
import {
  LEASES_AT_A_TIME,
  leastUbatchBytes,
  passMemory,
  planUbatches,
  UBATCHES_IN_MEMORY,
  type UbatchSizes,
} from './ubatch-plan.ts';

const MIB = 2 ** 20;

const anySizes: fc.Arbitrary<UbatchSizes> = fc
  .record({
    chunks: fc.integer({ min: 1, max: 16 }),
    positions: fc.integer({ min: 16, max: 4096 }),
    stateBytes: fc.integer({ min: 1, max: 64 * MIB }),
    perChunk: fc.integer({ min: 1, max: 64 * MIB }),
    sumsBytesLargest: fc.integer({ min: 0, max: 8 * MIB }),
    layers: fc.integer({ min: 1, max: 30 }),
    memoryBytes: fc.integer({ min: 1, max: 2048 * MIB }),
    hint: fc.option(fc.integer({ min: 1, max: 16 }), { nil: undefined }),
    ubatchChunksMax: fc.integer({ min: 1, max: 16 }),
  })
  .map(({ perChunk, layers, ...sizes }) => ({
    ...sizes,
    sumsBytes: sizes.sumsBytesLargest * layers,
    scratchBytes: (chunks) => chunks * perChunk,
  }));

/** What a plan holds at most, by the rule of the page above it. */
function heldBytes(sizes: UbatchSizes, ubatch: number, slice: number): number {
  const open = LEASES_AT_A_TIME * sizes.sumsBytes;
  const sums = ubatch >= sizes.chunks ? sizes.sumsBytesLargest : open;
  return UBATCHES_IN_MEMORY * ubatch * sizes.stateBytes + sizes.scratchBytes(slice) + sums;
}

test('a plan stays within the memory limit, and is refused only if it cannot fit', async () => {
  await fc.assert(
    fc.property(anySizes, (sizes) => {
      try {
        const { ubatchChunks, sliceChunks, scratchBytes } = planUbatches(sizes);
        expect(sliceChunks).toBeGreaterThanOrEqual(1);
        expect(sliceChunks).toBeLessThanOrEqual(ubatchChunks);
        expect(ubatchChunks).toBeLessThanOrEqual(Math.min(sizes.chunks, sizes.ubatchChunksMax));
        expect(scratchBytes).toBe(sizes.scratchBytes(sliceChunks));
        expect(heldBytes(sizes, ubatchChunks, sliceChunks)).toBeLessThanOrEqual(sizes.memoryBytes);
      } catch (error) {
        expect(error).toBeInstanceOf(FaultError);
        expect(heldBytes(sizes, 1, 1)).toBeGreaterThan(sizes.memoryBytes);
      }
    }),
  );
});

test('a micro-batch is a whole group, or the largest size that fits', () => {
  const sizes = {
    ...{ chunks: 16, positions: 512, stateBytes: MIB, scratchBytes: (n: number) => n * MIB },
    ...{ sumsBytesLargest: MIB, sumsBytes: 4 * MIB, memoryBytes: 200 * MIB, ubatchChunksMax: 16 },
  };
  expect(planUbatches({ ...sizes, hint: 4 })).toMatchObject({ ubatchChunks: 4 });
  // Smaller micro-batches would keep the sums of all layers open.
  expect(planUbatches({ ...sizes, hint: 4, sumsBytes: 100 * MIB })).toMatchObject({
    ubatchChunks: 16,
  });
  expect(planUbatches(sizes)).toMatchObject({ ubatchChunks: 16 });
});

const largeLayer = {
  chunks: 4,
  positions: 512,
  stateBytes: 6 * MIB,
  scratchBytes: (chunks: number) => chunks * 40 * MIB,
  sumsBytesLargest: 200 * MIB,
  sumsBytes: 400 * MIB,
  ubatchChunksMax: 4,
};

test('the hint for too little memory names the least --ram that works', () => {
  const hint = expect.stringContaining('--ram 312MiB');
  expect(() => planUbatches({ ...largeLayer, memoryBytes: 311 * MIB })).toThrow(
    expect.objectContaining({ detail: expect.objectContaining({ hint }) }),
  );
  expect(planUbatches({ ...largeLayer, memoryBytes: 312 * MIB }).sliceChunks).toBe(1);
});

test('without --ram, a large layer takes what it needs, up to what the machine has', () => {
  const sliceWith = (memoryBytesMax: number): number =>
    planUbatches({ ...largeLayer, memoryBytes: 64 * MIB, memoryBytesMax }).sliceChunks;
  expect(sliceWith(8192 * MIB)).toBe(2);
  expect(sliceWith(312 * MIB)).toBe(1);
  expect(() => sliceWith(311 * MIB)).toThrow('QD-5301');
});

test('three overlapping passes stay within --ram together', async () => {
  await fc.assert(
    fc.property(anySizes, (sizes) => {
      const plan = () =>
        planUbatches({ ...sizes, ...passMemory(sizes, true), ubatchChunksMax: 16 });
      if (3 * leastUbatchBytes(sizes) > sizes.memoryBytes)
        return void expect(plan).toThrow(FaultError);
      const { ubatchChunks, sliceChunks } = plan();
      expect(3 * heldBytes(sizes, ubatchChunks, sliceChunks)).toBeLessThanOrEqual(
        sizes.memoryBytes,
      );
    }),
  );
});
