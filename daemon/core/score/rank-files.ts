/**
 * Decides which of several scored files are worth keeping.
 *
 *   the divergences of each file on the same tokens ──▶ paired differences ──▶ RankedFile[]
 *
 * Files err on the same hard tokens, so their difference is known better than either score.
 */

import type { RankedFile } from '../../../proto/events/score.ts';
import { subtractRuns } from './figures.ts';

export interface Candidate {
  readonly file: string;
  readonly bytes: number;
  readonly kld: number;
  /** The sums from `sumRuns`. */
  readonly runs: readonly number[];
  readonly tokens: number;
  /** Whether its header differs from the source's, or it may compute NaN. */
  readonly isFlawed: boolean;
}

// Files of one type differ a little in their headers.
const SAME_SIZE_RATIO = 1.01;
const STANDARD_ERRORS = 2;

/** A file is kept if it is clearly better than every smaller one. @returns the smallest first */
export function rankFiles(candidates: readonly Candidate[]): RankedFile[] {
  const sorted = candidates.toSorted((a, b) => a.bytes - b.bytes || a.kld - b.kld);
  const flawless = sorted.filter(({ isFlawed }) => !isFlawed);
  const eligible = flawless.length > 0 ? flawless : sorted;
  const kept: Candidate[] = [];
  for (const each of eligible) {
    const best = kept.at(-1);
    if (best !== undefined && !isClearlyBetter(each, best)) continue;
    if (best !== undefined && each.bytes <= SAME_SIZE_RATIO * best.bytes) kept.pop();
    kept.push(each);
  }
  return sorted.map((each): RankedFile => {
    const { file } = each;
    const others = kept.filter((other) => other !== each);
    const smaller = others.findLast(({ bytes }) => bytes <= SAME_SIZE_RATIO * each.bytes);
    const rival = kept.includes(each) ? smaller : (smaller ?? others[0]);
    const verdict = kept.includes(each) ? 'keep' : eligible.includes(each) ? 'no-better' : 'flawed';
    if (rival === undefined) return { file, verdict };
    return { file, verdict, against: { file: rival.file, kld: subtract(each, rival) } };
  });
}

function subtract(one: Candidate, other: Candidate) {
  return subtractRuns(one.runs, other.runs, one.tokens);
}

function isClearlyBetter(one: Candidate, other: Candidate): boolean {
  const { value, error } = subtract(one, other);
  return value < -STANDARD_ERRORS * error;
}
