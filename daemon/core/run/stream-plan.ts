/**
 * Chooses the windows of a streamed source, and predicts its downloads and its disk use.
 *
 *   each window size ──▶ its sweeps, simulated (sweep-plan.ts) ──▶ the largest that fits without more downloads
 */

import type { WrittenPart } from '../estimate/disk-space.ts';
import { RESERVE_BYTES } from '../estimate/fit.ts';
import { totalBytes } from './byte-ranges.ts';
import type { Disks, HomePlan, RunConditions } from './conditions.ts';
import { matrixBytes, plainTypesBytes, windowedBytes } from './disk-use.ts';
import {
  canKeepShares,
  findHome,
  findShortfall,
  fitsInCaches,
  keepElsewhere,
  keepsLayers,
  listStages,
  planHomes,
} from './home-plan.ts';
import { canPipeline, listPipelinedSizes, secondWindowBytes } from './pipelining.ts';
import type { RunSpec } from './run-spec.ts';
import { isStreamAsked, mustCompare } from './run-spec.ts';
import type { Segment } from './segments.ts';
import { cutSegments, type SegmentsByFile } from './segments.ts';
import { planSweep, type StreamState, type SweepPlan, type SweepSpace } from './sweep-plan.ts';
import {
  countCalibrating,
  fitsBesideOutputs,
  listWindowSizes,
  pooledWorkBytes,
} from './window-size.ts';
import { joinWindows, type LayerWindow, largestWindowBytes } from './windows.ts';

/** The outputs are written in the last sweep, so those of a search can use their space. */
export type SweepPurpose = 'search' | 'outputs';

export interface StreamLayout {
  readonly layers: number;
  readonly prefetches: boolean;
  readonly windows: readonly LayerWindow[];
  readonly segments: SegmentsByFile;
  /** The size of the files that it reads. */
  readonly fileBytes: number;
  /** The temporary files, without the source. */
  readonly work: readonly WrittenPart[];
  /** The most that it may store of the source, whatever is free. */
  readonly sourceBytesMax: number;
  /** Whether spare space keeps segments for the next sweep. */
  readonly keepsSegments: boolean;
  readonly homes: HomePlan | undefined;
  /** As in EstimatedStream. */
  readonly shortfallBytes?: number | undefined;
}

export interface StreamPlan extends StreamLayout {
  /** The temporary files, with the source. */
  readonly temporary: readonly WrittenPart[];
  /** The most of the source that is on the disk at a time. */
  readonly peakBytes: number;
  /** The bytes that all sweeps download, if nothing is on this machine yet. */
  readonly downloadBytes: number;
}

// Kept segments only save time, so they leave some space for the errors of the estimates.
const KEPT_SHARE = 0.9;
// Larger windows leave the workers less space for kept layers. They are worth this share of a download.
const EXTRA_DOWNLOAD_MAX = 0.05;

/** A search needs its probes before any block of a mix can be made. */
export function listSweeps({ sizes }: RunSpec): SweepPurpose[] {
  return sizes.length === 0 ? ['outputs'] : ['search', 'outputs'];
}

/** How often a stream downloads its source, unless a cluster holds it. */
export function countDownloads(spec: RunSpec): number {
  return listSweeps(spec).length + Number(mustCompare(spec));
}

export function planStream(run: RunConditions, smallest: readonly LayerWindow[]): StreamPlan {
  const { machines, begun } = run;
  const workersDownload = machines.workersDownload || canKeepShares(run);
  const placeIn = planHomes({ ...run, machines: { ...machines, workersDownload } }, smallest);
  const layOut = (layers: number, prefetches: boolean, isPipelined = false): StreamLayout => {
    const windows = joinWindows(smallest, layers);
    return poolDisks(
      run,
      layOutStream(run, windows, { layers, prefetches, homes: placeIn(windows, isPipelined) }),
    );
  };
  const resumed = begun.stream && layOut(begun.stream.layers, begun.stream.prefetches);
  const pipelinedSizes = listPipelinedSizes(run);
  if (resumed && pipelinedSizes.length === 0) return predict(run, resumed);
  const least = layOut(1, false);
  const avoidsRepeats = !repeatsDownloads(run, least);
  const oneEach = least.homes && predict(run, layOut(countCalibrating(run), false));
  const fits = (layout: StreamLayout): boolean => {
    if (!fitsInCaches(run, listStages(layout.homes, layout.windows))) return false;
    if (avoidsRepeats && repeatsDownloads(run, layout)) return false;
    const plan = predict(run, layout);
    return fitsBesideOutputs(run, plan.temporary) && !(oneEach && transfersMore(plan, oneEach));
  };
  // The window that would only be downloading runs instead, so the weights need no more space.
  for (const layers of pipelinedSizes) {
    const layout = layOut(layers, true, true);
    if (canPipeline(run, layout.homes, layout.windows) && fits(layout)) return predict(run, layout);
  }
  if (resumed) return predict(run, resumed);
  const findLargest = (prefetches: boolean): number | undefined =>
    listWindowSizes(run).find((layers) => fits(layOut(layers, prefetches)));
  const [ahead = 0, plain = 1] = [findLargest(true), findLargest(false)];
  // A layer for each machine counts for more than downloading ahead.
  const prefetches = ahead >= Math.min(countCalibrating(run), plain);
  return predict(run, layOut(prefetches ? ahead : plain, prefetches));
}

/** Whether it downloads more, or keeps more layers away from their homes. */
function transfersMore(plan: StreamPlan, other: StreamPlan): boolean {
  const countAway = ({ homes }: StreamPlan): number =>
    homes?.layers.filter(({ peer, keeper = peer }) => keeper !== peer).length ?? 0;
  if (other.homes?.holdsSource && !plan.homes?.holdsSource) return true;
  if (plan.layers > other.layers && countAway(plan) > countAway(other)) return true;
  return plan.downloadBytes > other.downloadBytes + EXTRA_DOWNLOAD_MAX * plan.fileBytes;
}

/** The segments that workers keep. */
export function listPooled({
  segments,
  homes,
}: Pick<StreamLayout, 'segments' | 'homes'>): Segment[] {
  return [...segments.values()].flat().filter(({ layer }) => findHome(homes, layer)?.keeper);
}

/** The weights that no worker keeps. */
function unpooledBytes(layout: StreamLayout): number {
  const read = [...layout.segments.values()].flat().filter(({ readers }) => readers.size > 0);
  return totalBytes(read) - totalBytes(listPooled(layout));
}

/** Moves what this machine cannot keep between sweeps to workers with spare space. */
function poolDisks(run: RunConditions, layout: StreamLayout): StreamLayout {
  const { spec, disks, begun } = run;
  const { homes, windows, work } = layout;
  if (homes === undefined || !keepsLayers(spec) || listSweeps(spec).length === 1) return layout;
  const whole = mustCompare(spec)
    ? layout
    : { ...layout, work: [...work, trialsPart(run, homes, windows)] };
  if (begun.homes !== undefined) return homes.holdsSource ? whole : layout;
  const ownBytes = findSweepSpace(whole, disks, 'search').keptBytes;
  const excessBytes = (plan: HomePlan): number => {
    const planned = { ...layout, homes: plan };
    return unpooledBytes(planned) + reservedBytes(planned) - ownBytes;
  };
  const pooled = keepElsewhere(run, homes, windows, (plan) => excessBytes(plan) <= 0);
  if (excessBytes(pooled) <= 0) return { ...whole, homes: { ...pooled, holdsSource: true } };
  // Each layer that moves may also add to the reserve.
  const wantedBytes =
    unpooledBytes({ ...layout, homes: pooled }) + largestWindowBytes(windows) - ownBytes;
  return { ...layout, homes: pooled, shortfallBytes: findShortfall(spec, pooled, wantedBytes) };
}

function trialsPart(
  { spec, disks }: RunConditions,
  homes: HomePlan | undefined,
  windows: readonly LayerWindow[],
): WrittenPart {
  const bytes = plainTypesBytes(spec, windows) + secondWindowBytes(spec, homes, windows).plainTypes;
  return { name: 'trials', bytes, disk: disks.out };
}

/** The space for the layers of one window that come here if their keepers are lost. */
function reservedBytes({ windows, homes }: StreamLayout): number {
  const kept = windows.map(({ ranges }) =>
    ranges.filter(({ layer }) => findHome(homes, layer)?.keeper),
  );
  return Math.max(...kept.map(totalBytes));
}

/** The disks must count stored segments as free space. */
export function findSweepSpace(
  layout: StreamLayout,
  { data, outputs, begunMixBytes, head }: Disks,
  purpose: SweepPurpose,
): SweepSpace {
  const { work, sourceBytesMax, keepsSegments, homes } = layout;
  const spareBeside = (parts: readonly WrittenPart[]): number => {
    const taken = totalBytes(parts.filter(({ disk }) => disk?.id === data?.id));
    return Math.min(sourceBytesMax, (data?.freeBytes ?? Infinity) - RESERVE_BYTES - taken);
  };
  const besideOutputs = spareBeside([
    ...work,
    outputs,
    { ...outputs, bytes: begunMixBytes },
    ...head,
  ]);
  if (homes?.holdsSource) {
    // The temporary files that exist by now count twice, which must not evict what was planned to stay.
    const keptBytes = unpooledBytes(layout);
    return { spaceBytes: Math.max(besideOutputs, keptBytes + reservedBytes(layout)), keptBytes };
  }
  if (purpose === 'outputs') return { spaceBytes: besideOutputs, keptBytes: 0 };
  const keptBytes = keepsSegments ? KEPT_SHARE * besideOutputs : 0;
  return { spaceBytes: spareBeside(work), keptBytes };
}

function layOutStream(
  run: RunConditions,
  windows: readonly LayerWindow[],
  chosen: Pick<StreamLayout, 'layers' | 'prefetches' | 'homes'>,
): StreamLayout {
  const { spec, weights, disks, machines } = run;
  const second = secondWindowBytes(spec, chosen.homes, windows);
  const work = [
    { name: 'sums', bytes: windowedBytes(spec, windows, machines) + second.sums, disk: disks.data },
    { name: 'matrix', bytes: matrixBytes(spec.passes.calibration), disk: disks.out },
    ...(mustCompare(spec) ? [trialsPart(run, chosen.homes, windows)] : []),
  ];
  const segments = cutSegments(windows, weights.files);
  return {
    ...chosen,
    windows,
    segments,
    fileBytes: totalBytes([...segments.values()].flat()),
    work,
    sourceBytesMax: pooledWorkBytes(run) - totalBytes(work),
    keepsSegments: !isStreamAsked(spec) && !spec.keepsOutputsRemote,
  };
}

function simulate({ spec, disks }: RunConditions, layout: StreamLayout): SweepPlan[] {
  const sweeps: SweepPlan[] = [];
  const empty: StreamState = { stored: new Set(), hashed: new Map() };
  const pooled = new Set(listPooled(layout));
  for (const purpose of listSweeps(spec)) {
    const { stored, hashed } = sweeps.at(-1) ?? empty;
    const windows = layout.windows.filter(({ from, to }) => purpose === 'outputs' || from < to);
    const space = findSweepSpace(layout, disks, purpose);
    sweeps.push(planSweep({ ...layout, ...space, windows, stored, hashed, pooled }));
  }
  return sweeps;
}

/** Whether a lack of space makes some sweep download more than the files. */
function repeatsDownloads(run: RunConditions, layout: StreamLayout): boolean {
  const bytesMax =
    layout.fileBytes * (1 + (listPooled(layout).length > 0 ? EXTRA_DOWNLOAD_MAX : 0));
  return simulate(run, layout).some(({ downloadBytes }) => downloadBytes > bytesMax);
}

function predict(run: RunConditions, layout: StreamLayout): StreamPlan {
  const { data, outputs } = run.disks;
  const { missingBytes } = run.weights;
  const sweeps = simulate(run, layout);
  const peakBytes = Math.max(...sweeps.map((sweep) => sweep.peakBytes));
  // What a search has stored shrinks as the outputs grow, so only its excess counts beside them.
  const excessBytes = peakBytes - (outputs.disk?.id === data?.id ? outputs.bytes : 0);
  const lastPeakBytes = simulate(run, { ...layout, keepsSegments: false }).at(-1)?.peakBytes ?? 0;
  const bytes = Math.min(missingBytes, Math.max(lastPeakBytes, excessBytes));
  const trialBytes = mustCompare(run.spec) && !layout.homes?.holdsSource ? layout.fileBytes : 0;
  return {
    ...layout,
    temporary: [{ name: 'download', bytes, disk: data }, ...layout.work],
    peakBytes: Math.min(missingBytes, peakBytes),
    downloadBytes: sweeps.reduce((sum, sweep) => sum + sweep.downloadBytes, trialBytes),
  };
}
