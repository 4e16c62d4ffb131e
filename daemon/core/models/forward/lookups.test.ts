import { expect, test } from 'vitest';
import type { Lookup } from '../forward.ts';
import { checkRows, rowsOf } from './lookups.ts';

const lookup: Lookup = {
  into: 'rows',
  table: { tensor: 'table', type: 'F32', isKeptF32: false, shape: [2, 10] },
  factor: 1,
};
const EOS = 9;
// Two of them exceed 2^53, and their products 2^64.
const multipliers = [2n ** 63n + 12_345n, 20_671_884_807_473_309n, 7n];
const [offsets, sizes] = [
  [0, 1009, 2022, 3041],
  [1009, 1013, 1019, 1021],
];
const ngrams = { multipliers: multipliers.map(String), offsets, sizes, eos: EOS };

function rowsOfTriple(tokens: readonly number[]): number[] {
  const [a = 0n, b = 0n, c = 0n] = multipliers.map(
    (m, k) => (m * BigInt(tokens[k] ?? 0)) % 2n ** 64n,
  );
  return [a ^ b, a ^ b, a ^ b ^ c, a ^ b ^ c].map(
    (key, head) => Number(key % BigInt(sizes[head] ?? 1)) + (offsets[head] ?? 0),
  );
}

test('an n-gram reaches neither before its chunk nor across the end of a text', () => {
  const triples = [
    [3, EOS, EOS],
    [4, 3, EOS],
    [5, 4, 3],
    [EOS, 5, 4],
    [6, EOS, EOS],
    [7, 6, EOS],
  ];
  const chunk = Int32Array.from(triples, ([token = 0]) => token);
  expect([...rowsOf({ ...lookup, ngrams }, chunk)]).toEqual(triples.flatMap(rowsOfTriple));
});

test('a table that repeats an expert, or names one that does not exist, is refused', () => {
  const check = (...second: number[]) =>
    checkRows({ ...lookup, experts: 6 }, Int32Array.of(1, 8), Float32Array.of(5, 0, ...second));
  check(2, 3);
  for (const row of [
    [2, 2],
    [6, 1],
    [1, -1],
  ]) {
    expect(() => check(...row)).toThrow('the same expert twice, or one that does not exist');
  }
});
