/** Adds to an estimate what it costs to read a source that is too large for the page cache. */

import type { RunEstimate } from '../../../../proto/events/estimate.ts';
import type { SourceFile } from '../../../core/checkpoint/checkpoint.ts';
import { withDiskReads } from '../../../core/estimate/disk-reads.ts';
import type { EstimateRequest } from '../../../core/estimate/request.ts';
import { totalBytes } from '../../../core/run/byte-ranges.ts';
import { countReads } from '../../../core/run/describe-strategy.ts';
import { fitsInCache } from '../../../core/run/page-cache.ts';
import type { Strategy } from '../../../core/run/strategy.ts';
import { findWeightSource, listWeightFiles } from '../../windows/weight-files.ts';
import type { StrategyInputs } from '../run-ports.ts';

type ReadInputs = Pick<StrategyInputs, 'spec' | 'source' | 'described' | 'ports' | 'drain'> & {
  readonly strategy: Strategy;
};

// Long enough to hide the seek of a hard disk, and together a second on a slow one.
const SAMPLES = { count: 4, bytes: 32 * 2 ** 20 };

export async function withSourceReads(
  estimate: RunEstimate,
  { peers, hashing }: EstimateRequest,
  run: ReadInputs,
): Promise<RunEstimate> {
  const { spec, source, described, strategy, ports } = run;
  const files = listWeightFiles(source, described);
  const isCached = fitsInCache(totalBytes(files), ports.totalMemoryBytes);
  // In a cluster, each machine reads its own layers.
  if (isCached || strategy.stream !== undefined || peers.length > 1) return estimate;
  const counts = { ...countReads(spec, strategy), fingerprint: Number(hashing.files.length > 0) };
  const isOnDisk = estimate.downloadBytes === 0;
  return withDiskReads(estimate, counts, isOnDisk ? await diskSpeed(run, files) : undefined);
}

/** The speed is remembered for a source, since the id of a disk may pass to the next one that is plugged in. */
async function diskSpeed(run: ReadInputs, files: readonly SourceFile[]): Promise<number> {
  const key = `read ${run.spec.request.source}`;
  const seconds = await run.ports.speeds.use((speeds) =>
    speeds.diskSeconds(key, () => timeDisk(run, files)),
  );
  return Math.round(1 / seconds);
}

/** Returns the seconds per byte of the slowest of a few random reads, since the others may have come from the page cache. */
async function timeDisk({ source, ports, drain }: ReadInputs, files: readonly SourceFile[]) {
  const largest = files.toSorted((a, b) => b.bytes - a.bytes);
  // The first touch of a buffer would count as the disk's time.
  const buffer = new Uint8Array(Math.min(SAMPLES.bytes, largest[0]?.bytes ?? 0)).fill(1);
  const sampled = largest.filter(({ bytes }) => bytes >= buffer.length);
  let slowestMs = 0;
  for (let sample = 0; sample < SAMPLES.count; sample++) {
    const { file = '', bytes = 0 } = sampled[ports.drawNumber() % sampled.length] ?? {};
    const offset = buffer.length * (ports.drawNumber() % Math.floor(bytes / buffer.length));
    const startMs = ports.clock.now();
    await findWeightSource(source).read(file, offset, buffer, drain);
    slowestMs = Math.max(slowestMs, ports.clock.now() - startMs);
  }
  return slowestMs / 1000 / buffer.length;
}
