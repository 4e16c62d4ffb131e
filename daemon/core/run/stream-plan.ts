/**
 * Chooses the windows of a streamed source, and predicts its downloads and its disk use.
 *
 *   each window size ──▶ its sweeps, simulated (sweep-plan.ts) ──▶ the largest that fits without more downloads
 */

import type { WrittenPart } from '../estimate/disk-space.ts';
import { RESERVE_BYTES } from '../estimate/fit.ts';
import { totalBytes } from './byte-ranges.ts';
import type { Disks, RunConditions } from './conditions.ts';
import { matrixBytes, windowedBytes, windowedFinalistsBytes } from './disk-use.ts';
import type { RunSpec } from './run-spec.ts';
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

export function isStreamAsked({ request }: RunSpec): boolean {
  return request.kind === 'quantize' && request.stream === true;
}

/** A search needs its probes, then its finalists if it has any, before any block of a mix can be made. */
export function listSweeps({ sizes, method }: RunSpec): SweepPurpose[] {
  if (sizes.length === 0) return ['outputs'];
  return method.ways.length > 1 ? ['search', 'search', 'outputs'] : ['search', 'outputs'];
}

export function planStream(run: RunConditions, smallest: readonly LayerWindow[]): StreamPlan {
  const { begun } = run;
  const layOut = (layers: number, prefetches: boolean) =>
    layOutStream(run, joinWindows(smallest, layers), { layers, prefetches });
  if (begun.stream) return predict(run, layOut(begun.stream.layers, begun.stream.prefetches));
  const least = layOut(1, false);
  const avoidsRepeats = !repeatsDownloads(run, least);
  const findLargest = (prefetches: boolean): number | undefined =>
    listWindowSizes(run).find((layers) => {
      const layout = layOut(layers, prefetches);
      if (avoidsRepeats && repeatsDownloads(run, layout)) return false;
      return fitsBesideOutputs(run, predict(run, layout).temporary);
    });
  const [ahead = 0, plain = 1] = [findLargest(true), findLargest(false)];
  // A layer for each machine counts for more than downloading ahead.
  const prefetches = ahead >= Math.min(countCalibrating(run), plain);
  return predict(run, layOut(prefetches ? ahead : plain, prefetches));
}

/** The disks must count stored segments as free space. */
export function findSweepSpace(
  { work, sourceBytesMax, keepsSegments }: StreamLayout,
  { data, outputs, begunMixBytes, head }: Disks,
  purpose: SweepPurpose,
): SweepSpace {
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
  if (purpose === 'outputs') return { spaceBytes: besideOutputs, keptBytes: 0 };
  const keptBytes = keepsSegments ? KEPT_SHARE * besideOutputs : 0;
  return { spaceBytes: spareBeside(work), keptBytes };
}

function layOutStream(
  run: RunConditions,
  windows: readonly LayerWindow[],
  size: Pick<StreamLayout, 'layers' | 'prefetches'>,
): StreamLayout {
  const { spec, weights, disks, machines } = run;
  const share = largestWindowBytes(windows) / totalBytes(weights.files);
  const work = [
    { name: 'sums', bytes: windowedBytes(spec, windows, machines), disk: disks.data },
    { name: 'matrix', bytes: matrixBytes(spec.passes.calibration), disk: disks.out },
    { name: 'finalists', bytes: windowedFinalistsBytes(spec, share), disk: disks.out },
  ];
  const segments = cutSegments(windows, weights.files);
  return {
    ...size,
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
  for (const purpose of listSweeps(spec)) {
    const { stored, hashed } = sweeps.at(-1) ?? empty;
    const windows = layout.windows.filter(({ from, to }) => purpose === 'outputs' || from < to);
    const space = findSweepSpace(layout, disks, purpose);
    sweeps.push(planSweep({ ...layout, ...space, windows, stored, hashed }));
  }
  return sweeps;
}

/** Whether a lack of space makes some sweep download more than the files. */
function repeatsDownloads(run: RunConditions, layout: StreamLayout): boolean {
  return simulate(run, layout).some(({ downloadBytes }) => downloadBytes > layout.fileBytes);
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
  return {
    ...layout,
    temporary: [{ name: 'SOURCE', bytes, disk: data }, ...layout.work],
    peakBytes: Math.min(missingBytes, peakBytes),
    downloadBytes: sweeps.reduce((sum, sweep) => sum + sweep.downloadBytes, 0),
  };
}
