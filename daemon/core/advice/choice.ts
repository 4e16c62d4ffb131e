/**
 * Picks the file to recommend, and describes its quality in words.
 *
 *   files with their memory and scores ──▶ bestWithin ──▶ the recommended file
 */

import type { Quality, Verdict } from '../../../proto/reports/choice.ts';
import { blockTypes } from '../gguf/block-types.ts';
import { BEST_SUFFIX, parseFtype } from '../recipe/ftypes.ts';

export interface Candidate {
  readonly name: string;
  readonly ftype: string;
  readonly memoryBytes: number;
  /** Mean KL divergence from the source, if it is known. */
  readonly divergence?: number;
}

/** The file that is closest to the source, or without scores the largest; undefined if none fits. */
export function bestWithin<File extends Candidate>(
  files: readonly File[],
  bytes: number,
): File | undefined {
  // Indistinguishable from Q8_0, which takes half the memory.
  const isNeedless = ({ ftype }: File): boolean =>
    !blockTypes[parseFtype(ftype).type].quantized && files.some((file) => file.ftype === 'Q8_0');
  const fitting = files.filter((file) => file.memoryBytes <= bytes && !isNeedless(file));
  const isScored = fitting.every(({ divergence }) => divergence !== undefined);
  // Of files with about one size, a refined mix comes first and a plain type last.
  const worth = ({ name, memoryBytes }: File): number =>
    memoryBytes * (BEST_SUFFIX.test(name) ? 1.02 : /_(MIX|EST|R)$/.test(name) ? 1.01 : 1);
  const rank = (file: File): number => (isScored ? (file.divergence ?? 0) : -worth(file));
  return fitting.toSorted((a, b) => rank(a) - rank(b))[0];
}

const POOR: Verdict = { below: Number.MAX_VALUE, text: 'poor: take a smaller model' };

// The KL divergences below which a file has each quality.
const BOUNDS = { good: 0.08, usable: 0.25, weak: 0.8 } as const;

// Our own scale: each step is about one bit per weight on the models of typical-scores.ts.
export const verdicts: readonly Verdict[] = [
  { below: 0.005, text: 'as good as the original' },
  { below: 0.025, text: 'very close to the original' },
  { below: BOUNDS.good, text: 'good: a small loss' },
  { below: BOUNDS.usable, text: 'usable: a loss that you may notice' },
  { below: BOUNDS.weak, text: 'weak: only if nothing larger fits' },
  POOR,
];

export function verdictOf(divergence: number): string {
  return (verdicts.find(({ below }) => divergence < below) ?? POOR).text;
}

export function qualityOf(divergence: number): Quality {
  if (divergence < BOUNDS.good) return 'good';
  if (divergence < BOUNDS.usable) return 'usable';
  return divergence < BOUNDS.weak ? 'weak' : 'poor';
}

export const IQ_OR_K: string =
  'Below 4 bits an IQ type loses less than a K type of the same size, but takes more work to unpack. ' +
  'Prefer IQ when memory is short or the model runs on a GPU, and K for speed on a CPU.';
