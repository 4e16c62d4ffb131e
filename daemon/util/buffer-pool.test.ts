import { beforeEach, expect, test } from 'vitest';
import {
  borrowBuffer,
  borrowZeros,
  dropIdleBuffers,
  returnBuffer,
  takeOverBuffer,
} from './buffer-pool.ts';

const BYTES = 7777;

// Other test files of this process share the pool.
beforeEach(dropIdleBuffers);

function returnFilled(bytes: number, value: number): void {
  returnBuffer(borrowBuffer(bytes).fill(value));
}

test('lends the same memory again, and clears it only if asked to', () => {
  returnFilled(BYTES, 7);
  const again = borrowBuffer(BYTES);
  expect(new Set(again)).toEqual(new Set([7]));
  returnBuffer(again);
  expect(new Set(borrowZeros(BYTES))).toEqual(new Set([0]));
});

test('lends the smallest buffer that fits, and none that is more than twice as large', () => {
  const [large, small] = [borrowBuffer(BYTES + 2), borrowBuffer(BYTES + 1)];
  returnBuffer(large.fill(2));
  returnBuffer(small.fill(1));
  expect(borrowBuffer(1000).buffer.byteLength).toBeLessThanOrEqual(2000);
  expect([borrowBuffer(BYTES + 1)[0], borrowBuffer(BYTES + 1)[0]]).toEqual([1, 2]);
});

test('a small view that outlives its loan is empty, and cannot end the next loan', () => {
  const first = borrowBuffer(BYTES);
  const stale = first.subarray(10);
  returnBuffer(first);
  const second = borrowBuffer(BYTES).fill(3);
  returnBuffer(first);
  expect([stale.length, second.length, second[10]]).toEqual([0, BYTES, 3]);
});

test('a buffer that was taken over survives its first borrower', () => {
  const borrowed = borrowBuffer(BYTES).fill(5);
  const kept = takeOverBuffer(borrowed);
  returnBuffer(borrowed);
  borrowZeros(BYTES);
  expect(new Set(kept)).toEqual(new Set([5]));
});

test('leaves other buffers alone', () => {
  const own = Uint8Array.of(1, 2);
  returnBuffer(own);
  expect(takeOverBuffer(own)).toBe(own);
  expect([...own]).toEqual([1, 2]);
});
