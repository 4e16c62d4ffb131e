/** Describes a strategy for `quantd plan`. */

import type { EstimatedStrategy, EstimatedStream } from '../../../proto/events/estimate.ts';
import type { RunSpec } from './run-spec.ts';
import type { Strategy } from './strategy.ts';
import { listSweeps, type StreamPlan } from './stream-plan.ts';

export function describeStream(spec: RunSpec, stream: StreamPlan): EstimatedStream {
  const ratio = stream.downloadBytes / stream.fileBytes;
  return {
    downloads: listSweeps(spec).length,
    downloadRatio: Math.round(10 * ratio) / 10,
    sourceBytes: stream.peakBytes,
  };
}

export function describeStrategy(
  spec: RunSpec,
  { windows, overlaps }: Strategy,
): EstimatedStrategy {
  const active = { ...overlaps, passes: spec.searchesFirst && overlaps.passes.size > 1 };
  const kinds = ['hashing', 'download', 'prefetch', 'windows', 'passes'] as const;
  return { windows: windows.length, overlaps: kinds.filter((kind) => active[kind]) };
}
