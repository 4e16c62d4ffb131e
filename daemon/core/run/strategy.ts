/**
 * Decides once how a run proceeds: its windows, its sweeps and the work that overlaps. No choice changes a byte.
 *
 *   does the source fit on the disk? ──no──▶ streamed, in windows
 *     └─yes─▶ do it and the Gram matrices fit in memory and on the disk? ──no──▶ stored, in windows
 *               └─yes─▶ one window
 */

import { countMissingBytes, missingSpace, type WrittenPart } from '../estimate/disk-space.ts';
import { totalBytes } from './byte-ranges.ts';
import type { Disks, HomePlan, RunConditions, WeightFiles } from './conditions.ts';
import {
  activationBytes,
  calibrationBytes,
  joinScoreWindows,
  largestGramBytes,
  matrixBytes,
  overlapBytes,
  pagedSumsBytes,
  passActivationBytes,
  plainTypesBytes,
  planHeldBytes,
  referenceBytes,
  storedSourceBytes,
  windowedBytes,
} from './disk-use.ts';
import {
  canPlanHomes,
  countKept,
  fitsInCaches,
  layerBytes,
  listStages,
  placeWholeRun,
  planHomes,
} from './home-plan.ts';
import { chooseLoading, countCachedWindows, fitsInCache, type Loading } from './page-cache.ts';
import type { PassSpec } from './passes.ts';
import {
  canPipeline,
  hasMemoryToPipeline,
  listPipelinedSizes,
  planKeptBlocks,
  secondWindowBytes,
} from './pipelining.ts';
import type { RunSpec } from './run-spec.ts';
import { isStreamAsked, longestPass, mustCompare } from './run-spec.ts';
import { planStream, type StreamPlan } from './stream-plan.ts';
import { fitsBesideOutputs, listWindowSizes, remoteOutputBytes } from './window-size.ts';
import { ALL_LAYERS, joinWindows, type LayerWindow } from './windows.ts';

export interface Strategy {
  readonly windows: readonly LayerWindow[];
  /** The number of smallest windows in each; undefined for a single window. */
  readonly windowLayers?: number;
  /** Set if this machine would have chosen several windows without its workers. */
  readonly countsOnWorkers?: true;
  /** Whether passes share their sweeps, because each sweep downloads the source or reads it from the disk again. */
  readonly sharesSweeps: boolean;
  /** Set if the score reads the source in a sweep of its own, because the disk has no space to share that one. */
  readonly defersScore?: boolean;
  /** The space that is missing for shared sweeps, if they would save reads from the disk. */
  readonly sharingShortfallBytes?: number;
  readonly loading: Loading;
  /** Set if the source does not stay on the disk. */
  readonly stream?: StreamPlan;
  /** Set for a cluster with shared sweeps. */
  readonly homes?: HomePlan | undefined;
  /** The workers that keep the blocks of their layers until the score, and the space that this takes on each. */
  readonly keptBlockBytes?: ReadonlyMap<string, number>;
  readonly overlaps: Overlaps;
  /** The memory for the activations and Gram matrices between checkpoints; undefined if each window stores them. */
  readonly heldBytes?: number | undefined;
  readonly disk: DiskPlan;
}

/**
 * What a window may do before the one before it has ended. With `blocks`, a single machine calibrates it while it
 * quantizes that one. With `all`, a cluster starts all its passes, and each chunk follows as soon as it can.
 */
export type WindowOverlap = 'none' | 'blocks' | 'all';

/** Which passes of a run in windows share their sweeps. */
type Sharing = 'all' | 'all-but-score' | 'none';

export interface Overlaps {
  /** The source is hashed while the run is planned. */
  readonly hashing: boolean;
  /** The first stage runs while a source that stays is downloaded. */
  readonly download: boolean;
  readonly windows: WindowOverlap;
  /** The passes of several stages run at once, as long as all layers are on these machines. */
  readonly passes: ReadonlySet<string>;
}

/** What a run writes, and to which disks. */
export interface DiskPlan {
  /** All that it stores on this machine besides its outputs. */
  readonly temporary: readonly WrittenPart[];
  /** What must fit before it starts, outputs included. */
  readonly required: readonly WrittenPart[];
  /** What must fit besides, unless the imatrix is cached. */
  readonly calibration: readonly WrittenPart[];
  /** Whether a layer's sums are kept in mapped files instead of memory. */
  readonly pagesSums: boolean;
  /** The space on the disk of the outputs that they must leave for later windows. */
  readonly reservedBytes?: number;
}

// The cores start after two windows, and every boundary stores the activations of all chunks.
const WINDOWS_BESIDE_CARD = 8;

export function chooseStrategy(run: RunConditions): Strategy {
  const strategy = chooseWindows(run);
  const { homes, windows, overlaps } = strategy;
  // Without a plain type, the score has a single window, in which layers get other homes.
  if (!homes || overlaps.windows !== 'all' || !comparesPlainTypes(run.spec, strategy))
    return strategy;
  return { ...strategy, keptBlockBytes: planKeptBlocks(run, homes, windows) };
}

/** Streams a source if that was asked for, if this run has begun that way, or if it needs less of a disk that is too small. */
function chooseWindows(run: RunConditions): Strategy {
  const { spec, weights, machines, begun } = run;
  const stored = withEarlyStart(run, planStored(run));
  if (whyNotStreamed(run) !== undefined) return stored;
  const isForced = isStreamAsked(spec) || begun.stream !== undefined;
  if (!isForced && weights.missingBytes === 0) return stored;
  // In windows, only a stream lets each machine download its own layers.
  const isFaster = machines.workersDownload && !begun.storedLayers && rereadsWeights(run);
  if (!isForced && !isFaster && fitsWhole(run, stored.disk)) return stored;
  const streamed = planStreamed(run);
  if (isFaster && fitsBesideOutputs(run, streamed.disk.temporary)) return streamed;
  const sharedBytes = machines.workersDownload ? weights.missingBytes : 0;
  const storedBytes = totalBytes(stored.disk.temporary) + sharedBytes;
  return isForced || totalBytes(streamed.disk.temporary) < storedBytes ? streamed : stored;
}

/**
 * Chooses the same for a command that runs a single pass, and writes no blocks.
 * @param memorySizes the total memory of each machine that computes
 * @returns undefined for one window
 */
export function choosePassWindows(
  pass: PassSpec,
  weights: Pick<WeightFiles, 'files' | 'cutWindows'>,
  data: Disks['data'],
  memorySizes: readonly number[],
): Pick<Strategy, 'windows' | 'loading'> | undefined {
  const [machines, memoryBytes] = [memorySizes.length, Math.min(...memorySizes)];
  if (fitsInCache(totalBytes(weights.files) / machines, memoryBytes)) return undefined;
  const bytes =
    passActivationBytes(pass) +
    calibrationBytes(pass, machines - 1, ALL_LAYERS) +
    matrixBytes(pass);
  if (missingSpace([{ name: 'sums', bytes, disk: data }]) !== undefined) return undefined;
  const windows = joinWindows(weights.cutWindows(), machines);
  return { windows, loading: chooseLoading(windows, memorySizes[0] ?? 0) };
}

/** Why a run has to have its whole source; undefined if it can be streamed. */
export function whyNotStreamed(run: RunConditions): string | undefined {
  if (!run.weights.isOnHub) return 'it is not on a hub';
  if (run.weights.ignoresRanges) return 'the hub ignores byte ranges';
  return run.spec.request.keepSource ? '--keep-source keeps all of it' : whyOneWindow(run);
}

/** Comparing a mix with its plain type takes one more sweep, which only a release pays for with another download. */
export function comparesPlainTypes(spec: RunSpec, { stream }: Strategy): boolean {
  if (mustCompare(spec)) return true;
  return spec.plainTypes.size > 0 && (stream === undefined || stream.homes?.holdsSource === true);
}

/** A hub knows its digests. Hashing starts before the rest of the strategy can be chosen. */
export function hashesAhead(isOnHub: boolean, threads: number): boolean {
  return !isOnHub && threads > 1;
}

function whyOneWindow({ spec: { request }, machines }: RunConditions): string | undefined {
  if (!machines.computes) return 'this machine has no worker threads';
  if (request.kind !== 'quantize') return undefined;
  if (request.keepMoments) return '--keep-moments keeps the Gram matrices of all layers';
  const isAdaptive = request.calibration?.minExpertTokens !== undefined;
  return isAdaptive ? '--min-expert-tokens would download it again for every 16 chunks' : undefined;
}

function defaultOverlaps({ weights, machines }: RunConditions): Overlaps {
  const hashing = hashesAhead(weights.isOnHub, machines.threads);
  return { hashing, download: false, windows: 'none', passes: new Set() };
}

/** Whether some machine's layers would not stay in its page cache, in a run of one window. */
function rereadsWeights(run: RunConditions): boolean {
  const { weights, machines } = run;
  const bytes = totalBytes(weights.files);
  if (!machines.isCluster) return !fitsInCache(bytes, machines.totalMemoryBytes);
  if (machines.prefersOneWindow || !canPlanHomes(run)) return false;
  return !fitsInCaches(run, placeWholeRun(run, machines.members));
}

/** Windows delete each Gram matrix once it is used. A cluster is faster in one window, if that fits. */
function planStored(run: RunConditions): Strategy {
  const { spec, weights, machines, begun } = run;
  const single = planSingle(run);
  if (longestPass(spec) === undefined || whyOneWindow(run) !== undefined) return single;
  const isLarge = !fitsInCache(totalBytes(weights.files), machines.totalMemoryBytes);
  const deletesGram = spec.calibration?.moments === true;
  const fits = !deletesGram || hasSpace(single);
  if (machines.isCluster && !begun.storedLayers && fits && !rereadsWeights(run))
    return deletesGram || isLarge ? { ...single, countsOnWorkers: true } : single;
  // Passes in one window would give the layers other homes than they have in several.
  const mayShare = (isLarge || canPlanHomes(run) || !!begun.homes) && !begun.hasSeparatePasses;
  const shared = mayShare ? planWindows(run, 'all') : undefined;
  if (shared !== undefined && hasSpace(shared)) return shared;
  const separate = planSeparate(run, single, { deletesGram, isLarge });
  return shared === undefined ? separate : fallBack(shared, separate, { deletesGram, isLarge });
}

/** Only the score's share of a sweep takes more space, since the search ends before the calibration stores anything. */
function planSeparate(
  run: RunConditions,
  single: Strategy,
  { deletesGram, isLarge }: Record<'deletesGram' | 'isLarge', boolean>,
): Strategy {
  if (isLarge && !run.machines.isCluster && run.spec.passes.calibration !== undefined) {
    const deferred = planWindows(run, 'all-but-score');
    if (deletesGram || hasSpace(deferred)) return deferred;
  }
  if (deletesGram) return planWindows(run, 'none');
  return (isLarge ? undefined : planBesideCard(run)) ?? single;
}

/** While a graphics card calibrates one window, the cores make the plain types of an earlier one. */
function planBesideCard(run: RunConditions): Strategy | undefined {
  const { spec, machines, begun } = run;
  const layers = spec.passes.calibration?.model.layers.length;
  if (spec.calibration === undefined || layers === undefined || machines.isCluster)
    return undefined;
  // Its drafts would be lost in one window.
  if (begun.storedLayers !== undefined) return planWindows(run, 'none');
  if (!machines.hasCard) return undefined;
  const strategy = planWindows(run, 'none', [Math.ceil(layers / WINDOWS_BESIDE_CARD)]);
  return strategy.overlaps.windows === 'blocks' && hasSpace(strategy) ? strategy : undefined;
}

/** Shared sweeps store more activations. Without space for those, a slow run is better than none. */
function fallBack(
  shared: Strategy,
  separate: Strategy,
  { deletesGram, isLarge }: Record<'deletesGram' | 'isLarge', boolean>,
): Strategy {
  // An imatrix may be cached, so only a calibration with Gram matrices is sure to need its space.
  const mayFit = deletesGram ? hasSpace(separate) : countMissingBytes(separate.disk.required) === 0;
  // A run that is refused either way asks for the space of the faster one.
  if (!mayFit) return shared;
  return isLarge ? { ...separate, sharingShortfallBytes: countShortfall(shared) } : separate;
}

function hasSpace(strategy: Strategy): boolean {
  return countShortfall(strategy) === 0;
}

function countShortfall({ disk }: Strategy): number {
  return countMissingBytes([...disk.required, ...disk.calibration]);
}

function planSingle(run: RunConditions): Strategy {
  const { spec, weights, disks, machines } = run;
  const { data, out } = disks;
  const { calibration: pass } = spec.passes;
  const downloadBytes = machines.workersDownload ? 0 : weights.missingBytes;
  const download = { name: 'download', bytes: downloadBytes, disk: data };
  const trials = { name: 'trials', bytes: disks.trialBytes, disk: out };
  const sums = pass ? calibrationBytes(pass, machines.workers, ALL_LAYERS) : 0;
  const matrix = { name: 'matrix', bytes: matrixBytes(pass), disk: out };
  // The matrix is paged out beside the sums.
  const stored = sums + matrix.bytes + referenceBytes(spec);
  const disk = {
    temporary: [download, { name: 'sums', bytes: stored, disk: data }, matrix, trials],
    required: [disks.outputs, download, ...disks.head, trials],
    calibration: [{ name: 'sums', bytes: sums, disk: data }, matrix],
    pagesSums: false,
  };
  const overlaps = { ...defaultOverlaps(run), passes: machines.overlappingPeers };
  return { windows: [ALL_LAYERS], sharesSweeps: false, loading: 'on-demand', overlaps, disk };
}

/** @param sizes the numbers of layers that a window may have, largest first */
function planWindows(run: RunConditions, sharing: Sharing, sizes = listWindowSizes(run)): Strategy {
  const { weights, disks, machines, begun } = run;
  const sharesSweeps = sharing !== 'none';
  const smallest = weights.cutWindows();
  const download = { name: 'download', bytes: weights.missingBytes, disk: disks.data };
  const required = [disks.outputs, download, ...disks.head];
  const listParts: typeof listSharedParts =
    sharing === 'all'
      ? listSharedParts
      : (_, joined, overlap) => listStagedParts(run, joined, overlap, sharesSweeps);
  const placeIn = planHomes(run, smallest);
  const fits = (layers: number, isPipelined: boolean): boolean => {
    const joined = joinWindows(smallest, layers);
    const plan = placeIn(joined, isPipelined);
    const parts = listParts(run, joined, isPipelined ? 'all' : 'none', plan);
    if (!fitsBesideOutputs(run, [download, ...parts])) return false;
    if (!isPipelined) return fitsInCaches(run, listStages(plan, joined));
    // Weights that a worker cannot keep are sent again in every sweep.
    return canPipeline(run, plan, joined) && countKept(plan) >= countKept(placeIn(joined, false));
  };
  const pipelined = sharesSweeps
    ? listPipelinedSizes(run).find((layers) => fits(layers, true))
    : undefined;
  const windowLayers =
    begun.storedLayers ?? pipelined ?? sizes.find((size) => fits(size, false)) ?? 1;
  const windows = joinWindows(smallest, windowLayers);
  const homes = sharesSweeps ? placeIn(windows, pipelined !== undefined) : undefined;
  const cachedWindows = countCachedWindows(windows, machines.totalMemoryBytes);
  const overlapsBlocks =
    !machines.isCluster &&
    machines.threads > 1 &&
    machines.spareMemoryBytes >= 0 &&
    (!sharesSweeps || cachedWindows >= 3) &&
    missingSpace([...required, ...listParts(run, windows, 'blocks')]) === undefined;
  const overlap = overlapsBlocks ? 'blocks' : chooseClusterOverlap(run, homes);
  const isCached = fitsInCache(totalBytes(weights.files), machines.totalMemoryBytes);
  const loading =
    sharesSweeps && !isCached ? chooseLoading(windows, machines.totalMemoryBytes) : 'on-demand';
  const disk = {
    temporary: [download, ...listParts(run, windows, overlap, homes)],
    required,
    // What a resumed run has stored is no longer free, and must not count twice.
    calibration: begun.storedLayers ? [] : listParts(run, windows, 'none'),
    pagesSums: pagesSums(run, windows),
  };
  const overlaps = { ...defaultOverlaps(run), windows: overlap };
  const defersScore = sharing === 'all-but-score';
  const heldBytes = overlapsBlocks
    ? planHeldBytes(run.spec, windows, machines.spareMemoryBytes)
    : undefined;
  return {
    windows,
    windowLayers,
    sharesSweeps,
    defersScore,
    loading,
    homes,
    overlaps,
    heldBytes,
    disk,
  };
}

/** A resumed run keeps its plan of the disks, but its machines may have less memory now. */
function chooseClusterOverlap(run: RunConditions, homes: HomePlan | undefined): WindowOverlap {
  return homes?.isPipelined && hasMemoryToPipeline(run, homes) ? 'all' : 'none';
}

/** The calibration's sums are deleted before the files are scored, so the score counts only as far as it needs more. */
function listStagedParts(
  { spec, disks: { data, out }, machines }: RunConditions,
  windows: readonly LayerWindow[],
  overlap: WindowOverlap,
  sharesSweeps: boolean,
): WrittenPart[] {
  const overlaps = overlap === 'blocks';
  const stored = storedSourceBytes(spec, windows, machines, overlaps);
  const swept = sharesSweeps ? countSweptBytes(spec) : { calibrating: 0, scoring: 0 };
  const scoring = stored.scoring + swept.scoring;
  const sums = Math.max(stored.calibrating + swept.calibrating, scoring);
  const scored = overlaps && !sharesSweeps ? joinScoreWindows(spec, windows) : windows;
  const freed = data?.id === out?.id ? sums - scoring : 0;
  return [
    { name: 'sums', bytes: sums, disk: data },
    { name: 'matrix', bytes: matrixBytes(spec.passes.calibration), disk: out },
    { name: 'trials', bytes: Math.max(0, plainTypesBytes(spec, scored) - freed), disk: out },
  ];
}

/** In windows, the search and the source's pass of the score store activations. These are the bytes beyond the space of other passes. */
function countSweptBytes(spec: RunSpec): Record<'calibrating' | 'scoring', number> {
  const { calibration, search, score } = spec.passes;
  const searchTokens = Math.max(0, (search?.tokens ?? 0) - (calibration?.tokens ?? 0));
  const isScoredAlone = spec.scoreChunks !== undefined && spec.plainTypes.size === 0;
  return {
    calibrating: activationBytes(spec, searchTokens),
    scoring: isScoredAlone ? activationBytes(spec, score?.tokens ?? 0) : 0,
  };
}

/** Shared sweeps store what a stream does, and also a window of the plain types. */
function listSharedParts(
  { spec, disks: { data, out }, machines }: RunConditions,
  windows: readonly LayerWindow[],
  overlap: WindowOverlap,
  homes?: HomePlan,
): WrittenPart[] {
  const earlierGram = overlap === 'blocks' ? largestGramBytes(spec, windows) : 0;
  const second = secondWindowBytes(spec, homes, windows);
  return [
    {
      name: 'sums',
      bytes: windowedBytes(spec, windows, machines) + earlierGram + second.sums,
      disk: data,
    },
    { name: 'matrix', bytes: matrixBytes(spec.passes.calibration), disk: out },
    { name: 'trials', bytes: plainTypesBytes(spec, windows) + second.plainTypes, disk: out },
  ];
}

/** Lets a single machine compute during the download. A cluster would send each layer to its home twice. */
function withEarlyStart(run: RunConditions, strategy: Strategy): Strategy {
  const { spec, weights, machines } = run;
  const { data, out, outputs } = run.disks;
  const { disk, overlaps } = strategy;
  const isDownloaded = weights.isOnHub && weights.missingBytes > 0;
  if (!isDownloaded || machines.isCluster || whyOneWindow(run)) return strategy;
  const activations = { name: 'sums', bytes: overlapBytes(spec), disk: data };
  if (missingSpace([...disk.required, ...disk.calibration, activations])) return strategy;
  // The activations use the space of the unwritten outputs, so only the excess counts.
  const bytes = Math.max(0, activations.bytes - (data?.id === out?.id ? outputs.bytes : 0));
  const temporary = [...disk.temporary, { ...activations, bytes }];
  return { ...strategy, disk: { ...disk, temporary }, overlaps: { ...overlaps, download: true } };
}

/** Whether the disks have space for the whole source, once the cache of other sources is emptied. */
function fitsWhole(run: RunConditions, plan: DiskPlan): boolean {
  const { spec, weights, disks, machines } = run;
  const { data } = disks;
  const shared = machines.workersDownload ? weights.missingBytes : 0;
  // This machine gets its share of the source, and whatever the others have no space for.
  const rest = Math.max(
    Math.min(shared, ownSourceBytes(run)),
    shared + remoteOutputBytes(spec) - machines.workersBytes,
  );
  const emptied = data && { ...data, freeBytes: data.freeBytes + disks.cachedBytes };
  const parts = [disks.outputs, ...plan.temporary, { name: 'download', bytes: rest, disk: data }];
  const onEmptied = parts.map((part) =>
    part.disk?.id === data?.id ? { ...part, disk: emptied } : part,
  );
  return missingSpace(onEmptied) === undefined;
}

/** What this machine stores if each downloads its own part: all but the layers of the others. */
function ownSourceBytes(run: RunConditions): number {
  const { spec, weights, machines } = run;
  if (!machines.workersDownload || spec.passes.calibration === undefined)
    return weights.missingBytes / (1 + machines.workers);
  const [local] = machines.members;
  const others = placeWholeRun(run, machines.members).filter(
    ({ peers }) => peers[0] !== local?.peer,
  );
  // The head may be a token table, which this machine needs too.
  const head = spec.passes.calibration.forward.layers.length;
  const sizes = others.map(({ from, to }) => layerBytes(spec, { from, to: Math.min(to, head) }));
  return sizes.reduce((rest, bytes) => rest - bytes, totalBytes(weights.files));
}

function planStreamed(run: RunConditions): Strategy {
  const { weights, disks } = run;
  const stream = planStream(run, weights.cutWindows());
  const { windows, layers: windowLayers, temporary, homes } = stream;
  const disk = {
    temporary,
    required: [disks.outputs, ...disks.head],
    calibration: [],
    pagesSums: pagesSums(run, windows),
    reservedBytes: totalBytes(temporary.filter((part) => part.disk?.id === disks.out?.id)),
  };
  const loading = stream.prefetches ? 'ahead' : 'before-use';
  const overlaps = { ...defaultOverlaps(run), windows: chooseClusterOverlap(run, homes) };
  return { windows, windowLayers, sharesSweeps: true, loading, stream, homes, overlaps, disk };
}

function pagesSums({ spec, machines }: RunConditions, windows: readonly LayerWindow[]): boolean {
  const { calibration } = spec.passes;
  return !!calibration && pagedSumsBytes(calibration.model, windows, machines) > 0;
}
