/**
 * Computes the twelve numbers that llama-imatrix stores with each entry, as `NAME.stats`.
 *
 *   MatrixEntry[] ──▶ statsOf ──▶ EntryStats ──▶ encode-imatrix.ts, show-statistics.ts
 *
 * They become bytes of a release, so they use only basic arithmetic and square roots, in binary64 and in the
 * order of the columns. docs/internals/imatrix.md has the formulas.
 */

import type { EntryStats } from '../../../proto/events/importance-statistics.ts';
import { layerOf } from '../models/categories.ts';
import type { MatrixEntry } from './importance-matrix.ts';

/** `imatrix.stats_schema`. */
export const STATS_SCHEMA = [
  ...['sum_sq', 'mean', 'elements', 'std_deviation', 'skewness', 'kurtosis', 'gain', 'h_norm'],
  ...['l2_dist', 'cossim', 'pearson', 'covariance'],
] as const as readonly (keyof EntryStats)[];

/** By the names of the entries. */
export function statsOf(entries: readonly MatrixEntry[]): Map<string, EntryStats> {
  const last = new Map<string, readonly [MatrixEntry, EntryStats]>();
  const layered = entries.toSorted((a, b) => (layerOf(a.name) ?? 0) - (layerOf(b.name) ?? 0));
  return new Map(
    layered.map((entry) => {
      const kind = entry.name.replace(/^blk\.\d+\./, 'blk.N.');
      const [before, theirs] = last.get(kind) ?? [];
      const own = spreadOf(entry);
      const size = ({ sum_sq, elements }: EntryStats): number => Math.sqrt(sum_sq / elements);
      const gain = theirs && size(theirs) > 0 && own.elements > 0 && size(own) / size(theirs);
      const stats = {
        ...own,
        ...(gain !== false && { gain }),
        ...(before && between(entry, before)),
      };
      last.set(kind, [entry, stats]);
      return [entry.name, stats];
    }),
  );
}

/** The means of the matrices that tokens have reached, in all of `others` too. */
function meansOf(entry: MatrixEntry, sums: Float32Array, ...others: MatrixEntry[]): Float64Array {
  const { columns, counts } = entry;
  const reached = [...counts.keys()].filter((matrix) =>
    [entry, ...others].every((each) => (each.counts[matrix] ?? 0) > 0),
  );
  const means = new Float64Array(reached.length * columns);
  for (const [place, matrix] of reached.entries()) {
    const count = Math.fround(counts[matrix] ?? 1);
    for (let i = 0; i < columns; i++) {
      means[place * columns + i] = (sums[matrix * columns + i] ?? 0) / count;
    }
  }
  return means;
}

function spreadOf(entry: MatrixEntry): EntryStats {
  const squares = meansOf(entry, entry.sums);
  const values = entry.signed ? meansOf(entry, entry.signed) : squares;
  const elements = values.length;
  const [sum, mean] = [sumOf(squares), ratio(sumOf(values), elements)];
  let [m2, m3, m4, entropy] = [0, 0, 0, 0];
  for (let i = 0; i < elements; i++) {
    const away = (values[i] ?? 0) - mean;
    m2 += away * away;
    m3 += away * away * away;
    m4 += away * away * away * away;
    const share = (squares[i] ?? 0) / sum;
    if (share > SHARE_LEAST) entropy -= share * ln(share);
  }
  const variance = ratio(m2, elements);
  const deviation = Math.sqrt(variance);
  return {
    sum_sq: sum,
    mean,
    elements,
    std_deviation: deviation,
    skewness: ratio(m3, m2 * deviation),
    kurtosis: variance > 0 ? m4 / (m2 * variance) - 3 : 0,
    h_norm: elements > 1 ? (100 * entropy) / ln(elements) : 0,
  };
}

const SHARE_LEAST = 1e-10;

/** Undefined if their shapes differ. */
function between(entry: MatrixEntry, before: MatrixEntry): Partial<EntryStats> {
  if (entry.columns !== before.columns || entry.matrices !== before.matrices) return {};
  const a = meansOf(entry, (before.signed && entry.signed) ?? entry.sums, before);
  const b = meansOf(before, (entry.signed && before.signed) ?? before.sums, entry);
  if (a.length === 0) return {};
  const [meanA, meanB] = [sumOf(a) / a.length, sumOf(b) / a.length];
  let [apart, ab, aa, bb, together, spreadA, spreadB] = [0, 0, 0, 0, 0, 0, 0];
  for (let i = 0; i < a.length; i++) {
    const x = a[i] ?? 0;
    const y = b[i] ?? 0;
    apart += (x - y) * (x - y);
    ab += x * y;
    aa += x * x;
    bb += y * y;
    together += (x - meanA) * (y - meanB);
    spreadA += (x - meanA) * (x - meanA);
    spreadB += (y - meanB) * (y - meanB);
  }
  return {
    l2_dist: Math.sqrt(apart),
    cossim: ratio(ab, Math.sqrt(aa * bb)),
    pearson: ratio(together, Math.sqrt(spreadA * spreadB)),
    covariance: together / a.length,
  };
}

function sumOf(values: Float64Array): number {
  let sum = 0;
  for (let i = 0; i < values.length; i++) sum += values[i] ?? 0;
  return sum;
}

function ratio(over: number, under: number): number {
  return under > 0 ? over / under : 0;
}

/**
 * The logarithm of a positive number, to about 14 digits. The one in forward/rope-angles.ts is too slow for
 * millions.
 */
function ln(x: number): number {
  let rest = x;
  let doublings = 0;
  for (; rest < 1 / 32; doublings -= 5) rest *= 32;
  for (; rest >= Math.SQRT2; doublings++) rest /= 2;
  for (; rest < Math.SQRT1_2; doublings--) rest *= 2;
  const z = (rest - 1) / (rest + 1);
  let series = 0;
  for (let k = 17; k > 0; k -= 2) series = 1 / k + series * z * z;
  return doublings * Math.LN2 + 2 * z * series;
}
