import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { describe, expect, test } from 'vitest';
import type { IntegerPrecision } from '../../daemon/core/models/forward.ts';
import { add, multiply } from './binary32.ts';
import { dotIntegers, dotWith, gramInIntegers, inIntegers, signOf } from './matmul.ts';
import { SampleSource } from './samples.ts';

const stored = readFileSync(
  new URL('../../kernels/contract/integer-hashes.inc', import.meta.url),
  'utf8',
);
const usual = { lowest: 118, count: 12 };
const spreads = [usual, { lowest: 126, count: 2 }, { lowest: 62, count: 8 }];

// The samples are those of kernels/contract/integer-self-test.cpp, in the same order.
function sampleRows(samples: SampleSource, length: number, columns: number): Float32Array[] {
  return Array.from({ length }, (_, row) => {
    const spread = spreads[row % 4];
    if (spread !== undefined) return samples.numbers(columns, spread);
    return new Float32Array(columns).map((_, column) => signOf(column % 256));
  });
}

function* products(samples: SampleSource, precision: IntegerPrecision): Generator<number[]> {
  for (const [tokens, columns, length] of [
    [29, 275, 5],
    [2, 2150, 3],
    [4, 200, 131],
  ] as const) {
    const inputs = sampleRows(samples, tokens, columns).map((x) => inIntegers(x, precision));
    for (const weights of [
      sampleRows(samples, length, columns),
      Array.from({ length }, () => samples.halves(columns)),
      Array.from({ length }, () => samples.bfloat16s(columns, usual)),
    ]) {
      const rows = weights.map((row) => inIntegers(row, precision));
      yield inputs.flatMap((x) => rows.map((row) => dotIntegers(row, x)));
    }
  }
}

function* triangles(samples: SampleSource, precision: IntegerPrecision): Generator<number[]> {
  for (const [tokens, columns] of [
    [3, 139],
    [330, 19],
  ] as const) {
    const weighted = sampleRows(samples, tokens, columns).map((row) => {
      const factor = samples.number(usual);
      return row.map((x) => multiply(x, factor));
    });
    yield gramInIntegers(weighted, precision).map((sum) => add(samples.number(usual), sum));
  }
}

describe.each([
  { precision: 'I8', error: 0.02 },
  { precision: 'I16', error: 0.0003 },
] as const)('matmuls in $precision', ({ precision, error }) => {
  test.each([
    ['product', products],
    ['gram', triangles],
  ])('the self-test stores the reference hash of %s', (name, results) => {
    const hash = createHash('sha256');
    for (const numbers of results(new SampleSource(0), precision)) {
      hash.update(Float32Array.from(numbers));
    }
    expect(stored).toContain(`{"${name} ${precision}", "${hash.digest('hex')}"}`);
  });

  test.each([40, 100, 576])('stay close to the exact product of %i columns', (columns) => {
    const samples = new SampleSource(columns);
    let [squaredError, squaredSize] = [0, 0];
    for (let trial = 0; trial < 100; trial++) {
      const [x, weights] = [samples.numbers(columns, usual), samples.numbers(columns, usual)];
      const exact = x.reduce((sum, value, i) => sum + value * (weights[i] ?? 0), 0);
      squaredError += (dotWith(x, precision)(weights) - exact) ** 2;
      squaredSize += exact ** 2;
    }
    expect(Math.sqrt(squaredError / squaredSize)).toBeLessThan(error);
  });

  test('give NaN for an infinite input', () => {
    const x = Float32Array.of(1, Number.POSITIVE_INFINITY, 3);
    expect(dotWith(x, precision)(Float32Array.of(1, 0, 1))).toBeNaN();
  });
});
