/** Slows the stages of an estimate to the speed of the source's disk. */

import type { RunEstimate } from '../../../proto/events/estimate.ts';
import { FAST_DISKS, wholeSeconds } from './estimate-run.ts';
import { sum } from './times.ts';

/**
 * Reading overlaps computing, so a stage takes the longer of the two.
 * @param counts how often each stage reads the source
 */
export function withDiskReads(
  estimate: RunEstimate,
  counts: Readonly<Record<string, number>>,
  bytesPerSecond: number | undefined,
): RunEstimate {
  const count = sum(Object.values(counts));
  if (bytesPerSecond === undefined) return { ...estimate, reads: { count } };
  const readSeconds = estimate.sourceBytes / bytesPerSecond;
  const stages = estimate.stages.map(({ stage, seconds }) => {
    const reading = (counts[stage] ?? 0) * readSeconds;
    return { stage, seconds: seconds === null ? null : Math.max(seconds, reading) };
  });
  const seconds = estimate.seconds === null ? null : wholeSeconds(stages);
  const waitSeconds = (seconds ?? 0) - (estimate.seconds ?? 0);
  const speed = `reading the source at ${Math.round(bytesPerSecond / 1e6)} MB/s`;
  const basis = estimate.basis.map((sentence) => (sentence === FAST_DISKS ? speed : sentence));
  return { ...estimate, stages, seconds, basis, reads: { count, bytesPerSecond, waitSeconds } };
}
