/**
 * Converts the finished sums of layers into imatrix entries.
 *
 *   a layer's sums ──▶ layerEntries ──▶ MatrixEntry[] (roles/inputs/open-imatrix.ts uses them,
 *                                       encode-imatrix.ts writes them)
 *
 * Sums are rounded to binary32 here, once. From then on they take the same path as values read from a file, so
 * both quantize to the same bytes.
 */

import type { Statistic } from '../models/forward.ts';
import { signedToBinary32, toBinary32 } from './fixed-point.ts';
import type { MatrixEntry } from './importance-matrix.ts';
import { readCounts, viewStatistics } from './statistics.ts';

/** The finished sums of a layer, or of the head. */
export interface MeasuredLayer {
  readonly statistics: readonly Statistic[];
  /** In the layout of statistics.ts. */
  readonly bytes: Uint8Array;
}

/** One entry for each name of each statistic; names of one statistic share their numbers. */
export function layerEntries({ statistics, bytes }: MeasuredLayer): MatrixEntry[] {
  return viewStatistics(statistics, bytes).flatMap(({ statistic, sums, signed, counts }) => {
    const { names, columns, matrices } = statistic;
    const numbers = { columns, matrices, sums: toBinary32(sums), counts: readCounts(counts) };
    const more = statistic.isSigned && { signed: signedToBinary32(signed) };
    return names.map((name) => ({ name, ...numbers, ...more }));
  });
}
