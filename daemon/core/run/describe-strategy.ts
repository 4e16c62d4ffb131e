/** Describes a strategy for `quantd plan`. */

import type { EstimatedStrategy, EstimatedStream } from '../../../proto/events/estimate.ts';
import { GROUP_CHUNKS } from '../calibration/chunks.ts';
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
  { windows, loading, overlaps }: Strategy,
): EstimatedStrategy {
  const active = {
    ...overlaps,
    prefetch: loading === 'ahead',
    passes: spec.searchesFirst && overlaps.passes.size > 1,
  };
  const kinds = ['hashing', 'download', 'prefetch', 'windows', 'passes'] as const;
  return { windows: windows.length, overlaps: kinds.filter((kind) => active[kind]) };
}

/** How often each stage of a single machine reads a source that the page cache cannot hold. Hashing is not counted. */
export function countReads(
  { passes, method, searchesFirst, scoreChunks, plainTypes }: RunSpec,
  { sharesSweeps }: Strategy,
): Record<'search' | 'measure' | 'quantize' | 'score', number> {
  const { calibration, search, score } = passes;
  const [isScored, plain] = [scoreChunks !== undefined, Number(plainTypes.size > 0)];
  if (!sharesSweeps) {
    // Each group of chunks goes through all layers on its own.
    const countGroups = (chunks = 0): number => Math.ceil(chunks / GROUP_CHUNKS);
    return {
      search: countGroups(search && search.tokens / method.probeTokens),
      measure: countGroups(calibration?.chunks),
      quantize: 1,
      score: plain + (isScored ? countGroups(score?.chunks) : 0),
    };
  }
  const probesAlone = searchesFirst || calibration === undefined;
  // Such a sweep also quantizes, and runs the source's pass of the score.
  const calibratesLast = calibration !== undefined && (searchesFirst || search === undefined);
  return {
    search: search ? Number(probesAlone) + Number(method.ways.length > 1) : 0,
    measure: Number(calibration !== undefined),
    quantize: Number(!calibratesLast),
    score: plain + Number(isScored && !calibratesLast),
  };
}
