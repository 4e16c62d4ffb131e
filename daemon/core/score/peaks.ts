/**
 * Reduces a layer's sums to one peak for each input of its matmuls, so that a score can check for overflow.
 *
 *   sums of a layer over one group ──▶ encodePeaks ──▶ a few bytes, sent in their place ──▶ decodePeaks
 */

import { toBinary32, viewOf } from '../importance/fixed-point.ts';
import { estimatePeak } from '../importance/overflow.ts';
import { readCounts, SUM_BYTES, sumsBytes, viewStatistics } from '../importance/statistics.ts';
import type { Statistic, TensorName } from '../models/forward.ts';

/** The layout of a layer's peaks: a binary64 in the place of a sum, for each of its statistics. */
export function peakList(statistics: readonly Statistic[]): Statistic[] {
  return [{ names: [], matrices: 1, columns: statistics.length, isList: true }];
}

export function encodePeaks(
  statistics: readonly Statistic[],
  bytes: Uint8Array,
  chunks: number,
): Uint8Array {
  const peaks = new Uint8Array(sumsBytes(peakList(statistics)));
  for (const [at, { statistic, sums, counts }] of viewStatistics(statistics, bytes).entries()) {
    const tokens = Float32Array.from(readCounts(counts));
    const meanSquares = toBinary32(sums).map(
      (sum, index) => sum / (tokens[Math.floor(index / statistic.columns)] || 1),
    );
    const peak = estimatePeak(meanSquares, statistic.matrices, tokens, chunks);
    viewOf(peaks).setFloat64(at * SUM_BYTES, peak, true);
  }
  return peaks;
}

export function decodePeaks(
  statistics: readonly Statistic[],
  peaks: Uint8Array,
): [TensorName, number][] {
  return statistics.flatMap(({ names }, at) => {
    const peak = viewOf(peaks).getFloat64(at * SUM_BYTES, true);
    return names.map((name): [TensorName, number] => [name, peak]);
  });
}
