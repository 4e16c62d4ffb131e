import { expect, test } from 'vitest';
import { type Candidate, rankFiles } from './rank-files.ts';

// The text is much harder in some places than in others, so that unpaired errors would hide every difference.
const HARDNESS = [1, 40, 3, 90, 7, 20, 2, 60];

function scored(
  file: string,
  bytes: number,
  excess: readonly number[],
  isFlawed = false,
): Candidate {
  const runs = HARDNESS.map((sum, at) => sum + (excess[at % excess.length] ?? 0));
  const tokens = 32 * runs.length;
  return { file, bytes, runs, tokens, kld: runs.reduce((a, b) => a + b) / tokens, isFlawed };
}

const verdictsOf = (...files: Candidate[]) =>
  Object.fromEntries(rankFiles(files).map(({ file, verdict }) => [file, verdict]));

test('a larger file is kept only if it is clearly better', () => {
  const small = scored('small', 100, [2]);
  expect(verdictsOf(scored('large', 200, [1, 1.2]), small)).toEqual({
    small: 'keep',
    large: 'keep',
  });
  expect(verdictsOf(scored('large', 200, [0, 3.8]), small)).toEqual({
    small: 'keep',
    large: 'no-better',
  });
});

test('of two files of the same size, the better one is kept', () => {
  expect(verdictsOf(scored('a', 1000, [2]), scored('b', 1005, [1]))).toEqual({
    a: 'no-better',
    b: 'keep',
  });
});

test('a flawed file is kept only if all are flawed', () => {
  const broken = scored('broken', 100, [0], true);
  expect(verdictsOf(broken, scored('good', 200, [5]))).toEqual({ broken: 'flawed', good: 'keep' });
  expect(verdictsOf(broken, scored('also', 200, [5], true))).toEqual({
    broken: 'keep',
    also: 'no-better',
  });
});

test('the difference is the mean of the paired differences, with its standard error', () => {
  const [, second] = rankFiles([scored('a', 100, [0]), scored('b', 200, [32, 96])]);
  // The eight runs differ by 1 or 3 for each token, so the standard deviation is √(8/7).
  expect(second?.against).toEqual({
    file: 'a',
    kld: { value: 2, error: expect.closeTo(Math.sqrt(1 / 7), 5) },
  });
});
