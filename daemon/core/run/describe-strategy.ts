/** Describes a strategy for `quantd plan`. */

import type {
  EstimatedPeer,
  EstimatedStrategy,
  EstimatedStream,
} from '../../../proto/events/estimate.ts';
import { sizeText } from '../../../proto/sizes.ts';
import { GROUP_CHUNKS } from '../calibration/chunks.ts';
import { PROBE_TOKENS } from '../mix/probes.ts';
import { totalBytes } from './byte-ranges.ts';
import type { LayerHome } from './conditions.ts';
import { layerBytes, workerDiskBytes } from './home-plan.ts';
import type { RunSpec } from './run-spec.ts';
import { longestPass } from './run-spec.ts';
import type { Strategy } from './strategy.ts';
import { comparesPlainTypes } from './strategy.ts';
import { countDownloads, listPooled, listSweeps, type StreamPlan } from './stream-plan.ts';

export function describeStream(spec: RunSpec, stream: StreamPlan): EstimatedStream {
  const ratio = stream.downloadBytes / stream.fileBytes;
  return {
    downloads: stream.homes?.holdsSource ? 1 : countDownloads(spec),
    downloadRatio: Math.round(10 * ratio) / 10,
    sourceBytes: stream.peakBytes,
    pooledBytes: stream.homes && totalBytes(listPooled(stream)),
    shortfallBytes: stream.shortfallBytes,
  };
}

export function describeStrategy(
  spec: RunSpec,
  { windows, loading, overlaps }: Strategy,
): EstimatedStrategy {
  const active = {
    ...overlaps,
    windows: overlaps.windows !== 'none',
    prefetch: loading === 'ahead',
    passes: spec.hasShortPass && overlaps.passes.size > 1,
  };
  const kinds = ['hashing', 'download', 'prefetch', 'windows', 'passes'] as const;
  return { windows: windows.length, overlaps: kinds.filter((kind) => active[kind]) };
}

/** A machine's part in a run of several windows. The disk space is that of a worker. */
export function describeHome(
  spec: RunSpec,
  strategy: Strategy,
  peer: string,
): Required<Pick<EstimatedPeer, 'share' | 'layerCount' | 'fetchBytes' | 'diskBytes'>> {
  const all = strategy.homes?.layers ?? [];
  const own = all.filter((home) => home.peer === peer);
  const head = longestPass(spec)?.forward.layers.length ?? 0;
  const received = all.filter((home) => home.peer === peer || home.keeper === peer);
  return {
    share: sumBytes(spec, own) / Math.max(1, sumBytes(spec, all)),
    layerCount: own.reduce((count, { from, to }) => count + Math.min(to, head) - from, 0),
    fetchBytes: sumBytes(spec, received),
    diskBytes:
      workerDiskBytes(spec, strategy.homes ?? { layers: [] }, strategy.windows, peer) +
      (strategy.keptBlockBytes?.get(peer) ?? 0),
  };
}

/** The weights that pass between machines: in every sweep if their home does not keep them, and else once, or never if it downloads them. */
export function forwardedBytes(spec: RunSpec, strategy: Strategy, coordinator: string): number {
  const all = strategy.homes?.layers ?? [];
  const sweeps = listSweeps(spec).length + Number(comparesPlainTypes(spec, strategy));
  const moving = all.filter(({ peer, keeper = coordinator }) => peer !== keeper);
  const sentOnce = strategy.stream ? [] : all.filter(({ keeper }) => keeper !== undefined);
  return sweeps * sumBytes(spec, moving) + sumBytes(spec, sentOnce);
}

function sumBytes(spec: RunSpec, homes: readonly LayerHome[]): number {
  return homes.reduce((sum, home) => sum + layerBytes(spec, home), 0);
}

type Sweeps = Pick<Strategy, 'sharesSweeps' | 'defersScore'>;

/** Tells the user how much space would save reads of the source. Undefined if none would. */
export function describeExtraReads(spec: RunSpec, strategy: Strategy): string | undefined {
  const count = (sweeps: Sweeps): number =>
    Object.values(countReads(spec, sweeps)).reduce((sum, reads) => sum + reads, 0);
  const [reads, least] = [count(strategy), count({ sharesSweeps: true })];
  const { sharingShortfallBytes: missing } = strategy;
  if (missing === undefined || reads <= least) return undefined;
  return `the disk is nearly full, so this run reads the source ${reads} times; free ${sizeText(missing)} before you start it, and it needs only ${least}`;
}

/** How often each stage of a single machine reads a source that the page cache cannot hold. Hashing is not counted. */
export function countReads(
  { passes, scoreChunks, plainTypes }: RunSpec,
  { sharesSweeps, defersScore = false }: Sweeps,
): Record<'search' | 'measure' | 'quantize' | 'score', number> {
  const { calibration, search, score } = passes;
  const [isScored, plain] = [scoreChunks !== undefined, Number(plainTypes.size > 0)];
  if (!sharesSweeps) {
    // Each group of chunks goes through all layers on its own.
    const countGroups = (chunks = 0): number => Math.ceil(chunks / GROUP_CHUNKS);
    return {
      search: countGroups(search && search.tokens / PROBE_TOKENS),
      measure: countGroups(calibration?.chunks),
      quantize: 1,
      score: plain + (isScored ? countGroups(score?.chunks) : 0),
    };
  }
  // The sweep of a calibration also quantizes, and runs the source's pass of the score.
  const calibrates = calibration !== undefined;
  return {
    search: Number(search !== undefined),
    measure: Number(calibrates),
    quantize: Number(!calibrates),
    score: plain + Number(isScored && (defersScore || !calibrates)),
  };
}
