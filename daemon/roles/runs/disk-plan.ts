/**
 * Decides how much of the source is on the disk at a time, and lists all that the run writes.
 *
 *   outputs + the whole source + all sums ──▶ do they fit? ──yes──▶ one window
 *                                                  └─no──▶ windows of as many layers as fit
 */

import { type RunEstimate, streamText } from '../../../proto/events/estimate.ts';
import { missingSpace, type WrittenPart } from '../../core/estimate/disk-space.ts';
import { sizeText } from '../../core/estimate/size-text.ts';
import { finalistFiles } from '../../core/mix/probes.ts';
import { bytesOf } from '../../core/mix/targets.ts';
import { tensorsOf } from '../../core/models/families.ts';
import {
  calibrationBytes,
  canShareSums,
  finalistsBytes,
  joinScoreWindows,
  type Memory,
  matrixBytes,
  overlapBytes,
  pagedSumsBytes,
  plainTypesBytes,
  referenceBytes,
  storedSourceBytes,
  windowedBytes,
  windowedFinalistsBytes,
} from '../../core/run/disk-use.ts';
import { longestPass } from '../../core/run/run-spec.ts';
import {
  ALL_LAYERS,
  joinWindows,
  type LayerWindow,
  peakBytes,
  smallestWindows,
} from '../../core/run/windows.ts';
import type { RemoteFiles, Source } from '../../ports/index.ts';
import { once } from '../../util/once.ts';
import { modelRead } from '../inputs/describe-source.ts';
import { wantedFiles } from '../inputs/fingerprint.ts';
import { measuredOf } from '../measure/measure-source.ts';
import { isWorking } from '../shared/offers.ts';
import { CheckedFiles } from '../windows/checked-files.ts';
import { EarlyWindows, storedWindows } from '../windows/download.ts';
import { StreamedSource } from '../windows/streamed-source.ts';
import { WindowState } from '../windows/window-state.ts';
import { singleWindow, type Windows } from '../windows/windows.ts';
import {
  allocatedBytes,
  findDisk,
  requireSpace,
  undownloadedBytes,
  unwrittenBytes,
  workersDownload,
} from './disk-space.ts';
import { canRefineInBackground } from './imatrix/memory-use.ts';
import type { DiskPlan, DiskRun, RunPorts } from './run-ports.ts';

interface Disks {
  /** The disks of the data directory and of the outputs. */
  readonly data: WrittenPart['disk'];
  readonly out: WrittenPart['disk'];
  /** What is still to be written of the outputs, mixes included. */
  readonly outputs: WrittenPart;
  /** The bytes of the source that are still to be downloaded. */
  readonly missing: number;
  /** The machines that work for this one, and the space that they offer together. */
  readonly workers: number;
  readonly workersBytes: number;
}

interface DiskWindows {
  readonly disk: DiskPlan;
  readonly windows: Windows;
  readonly state?: WindowState;
}

interface WindowSize {
  /** The number of smallest windows that are joined. */
  readonly layers: number;
  readonly prefetches: boolean;
}

// The files of the windows' state. Version 0.4.0 wrote only the first, and took one layer at a time.
const PREFETCHES = 'prefetches';
const WINDOW_LAYERS = 'window layers';
// More would hardly shorten a pipeline's waits, and delay the first computing by a longer download.
const LAYERS_PER_MACHINE = 4;

const total = (parts: readonly { readonly bytes: number }[]): number =>
  parts.reduce((sum, { bytes }) => sum + bytes, 0);

/** Streams a source if that was asked for, if this run has begun that way, or if it needs less of a disk that is too small. */
export async function planDisk(run: DiskRun): Promise<DiskWindows> {
  const { spec, source, ports, report } = run;
  const { remote } = source;
  const disks = await measureDisks(run);
  // The builder is chosen later, among those whose disks have space for this plan.
  if (run.execution === 'delegated')
    return await planStored(run, { ...disks, data: undefined, out: undefined });
  const whole = await planStored(run, disks);
  const isAsked = spec.request.kind === 'quantize' && spec.request.stream === true;
  const why = whyNotStreamed(run);
  if (why && isAsked) report({ type: 'notice', text: `the source is not streamed: ${why}` });
  if (why || remote === undefined) return whole;
  const state = await openStreamState(remote, spec.outDir, ports);
  const isForced = isAsked || state.has(PREFETCHES);
  if (!isForced && (disks.missing === 0 || (await fitsWhole(run, disks, whole.disk)))) return whole;
  const smallest = cutLayers(run);
  const least = total(streamedParts(run, disks, smallest, false));
  const shared = workersDownload(spec.request, source, ports) ? disks.missing : 0;
  if (!isForced && least >= total(whole.disk.temporary) + shared) return whole;
  return await planStream(run, disks, { remote, smallest, state });
}

function openStreamState({ repository, commit }: RemoteFiles, outDir: string, ports: RunPorts) {
  return CheckedFiles.open([repository, commit, outDir], ports);
}

export async function hasBegunStream(
  { remote }: Source,
  outDir: string,
  ports: RunPorts,
): Promise<boolean> {
  return remote !== undefined && (await openStreamState(remote, outDir, ports)).has(PREFETCHES);
}

/** Methods 3 and 4 delete each Gram matrix once it is used. A cluster is faster in one window, if that fits. */
async function planStored(run: DiskRun, disks: Disks): Promise<DiskWindows> {
  const { spec, ports } = run;
  const whole = await planOneWindow(run, disks);
  const openEarly = () => new EarlyWindows(describeDownload(run, cutLayers(run)));
  const inOneWindow = () =>
    withOverlap(run, disks, { disk: whole, windows: singleWindow }, openEarly);
  const isRefined = spec.method.choosesTypesFirst && spec.calibration?.moments;
  if (!isRefined || whyOneWindow(run) !== undefined) return inOneWindow();
  const state = await CheckedFiles.open([spec.request.source, spec.outDir], ports);
  const fits = missingSpace([...whole.required, ...whole.calibration]) === undefined;
  if (ports.network() !== undefined && fits && !state.has(WINDOW_LAYERS)) return inOneWindow();
  const smallest = cutLayers(run);
  const download = { name: 'SOURCE', bytes: disks.missing, disk: disks.data };
  const partsWith = (layers: number): WrittenPart[] =>
    storedParts(run, disks, joinWindows(smallest, layers), false);
  const fitting = largestWindow(run, disks, (layers) => [download, ...partsWith(layers)]);
  const layers = await state.readJson(WINDOW_LAYERS, Math.max(1, fitting));
  const windows = joinWindows(smallest, layers);
  const overlapping = storedParts(run, disks, windows, true);
  const overlaps =
    canOverlapWindows(run) &&
    missingSpace([disks.outputs, download, ...headParts(run, disks), ...overlapping]) === undefined;
  const disk: DiskPlan = {
    temporary: [download, ...(overlaps ? overlapping : partsWith(layers))],
    required: [disks.outputs, download, ...headParts(run, disks)],
    // What a resumed run has stored is no longer free, and must not count twice.
    calibration: state.has(WINDOW_LAYERS) ? [] : partsWith(layers),
    pagesSums: pagesSums(run, windows),
    windowed: { downloads: 1 },
  };
  const start = once(() => state.writeJson(WINDOW_LAYERS, layers));
  const parts = { ...describeDownload(run, windows), start };
  const stored = {
    disk,
    windows: { ...storedWindows(parts), overlaps },
    state: new WindowState(state, ports.sha256),
  };
  return withOverlap(run, disks, stored, () => new EarlyWindows(parts));
}

/** In a cluster, the homes of a window end with it. */
function canOverlapWindows({ spec, ports }: DiskRun): boolean {
  const hasThreads = ports.kernels.info.threads > 1;
  return ports.network() === undefined && hasThreads && canRefineInBackground(spec, ports);
}

/** Lets a single machine compute during the download. A cluster would send each layer to its home twice. */
function withOverlap(
  run: DiskRun,
  { data, out, outputs, missing }: Disks,
  plan: DiskWindows,
  openEarly: () => Windows,
): DiskWindows {
  const { disk, windows } = plan;
  const activations = { name: 'sums', bytes: overlapBytes(run.spec), disk: data };
  const fits = missingSpace([...disk.required, ...disk.calibration, activations]) === undefined;
  const hasShards = missing > 0 && run.described.files.length > 1;
  if (!fits || !hasShards || run.ports.network() || whyOneWindow(run)) return plan;
  // The activations use the space of the unwritten outputs, so only the excess counts.
  const bytes = Math.max(0, activations.bytes - (data?.id === out?.id ? outputs.bytes : 0));
  const temporary = [...disk.temporary, { ...activations, bytes }];
  // Cutting the largest models takes seconds, which a plan can save.
  const isPlan = run.spec.request.kind === 'quantize' && run.spec.request.dryRun;
  const early = isPlan ? undefined : openEarly();
  return { ...plan, disk: { ...disk, temporary }, windows: { ...windows, early } };
}

function describeDownload(run: DiskRun, all: readonly LayerWindow[]) {
  const { source, described, ports, report, drain } = run;
  const files = wantedFiles(modelRead(described), described.files);
  return {
    all,
    layers: layersOf(run),
    remote: source.remote,
    files,
    clock: ports.clock,
    report,
    drain,
  };
}

/** The calibration's sums are deleted before the files are scored, so the score counts only as far as it needs more. */
function storedParts(
  { spec, ports }: DiskRun,
  { data, out, workers }: Disks,
  windows: readonly LayerWindow[],
  overlaps: boolean,
): WrittenPart[] {
  const machines = { workers, ...memoryLimits(ports) };
  const { calibrating, scoring } = storedSourceBytes(spec, windows, machines, overlaps);
  const sums = Math.max(calibrating, scoring);
  const scored = overlaps ? joinScoreWindows(spec, windows) : windows;
  const freed = data?.id === out?.id ? sums - scoring : 0;
  return [
    { name: 'sums', bytes: sums, disk: data },
    { name: 'matrix', bytes: matrixBytes(spec.passes.calibration), disk: out },
    { name: 'finalists', bytes: Math.max(0, plainTypesBytes(spec, scored) - freed), disk: out },
  ];
}

async function measureDisks({ spec, source, described, ports }: DiskRun): Promise<Disks> {
  const { outDir, expected, keepsOutputsRemote } = spec;
  const [data, out] = [await findDisk(ports.dataDirectory, ports), await findDisk(outDir, ports)];
  const mixes = expected.mixes.flat();
  // With a file of a mix there, the search has ended, and its real size may differ.
  const unbegun = (await allocatedBytes(outDir, mixes, ports)) > 0 ? [] : mixes;
  const bytes = (await unwrittenBytes(outDir, expected.named, ports)) + bytesOf(unbegun);
  const workers = ports.network()?.peers().filter(isWorking) ?? [];
  return {
    data,
    out,
    outputs: { name: 'outputs', bytes: keepsOutputsRemote ? 0 : bytes, disk: out },
    missing: await undownloadedBytes(source, described),
    workers: workers.length,
    workersBytes: workers.reduce((sum, { hello }) => sum + hello.diskBytes, 0),
  };
}

async function planOneWindow(run: DiskRun, disks: Disks): Promise<DiskPlan> {
  const { spec, source, ports } = run;
  const { data, out, outputs, missing, workers } = disks;
  const { calibration: pass } = spec.passes;
  const downloaded = workersDownload(spec.request, source, ports) ? 0 : missing;
  const download = { name: 'SOURCE', bytes: downloaded, disk: data };
  const finalists = { name: 'finalists', bytes: await extraFinalistsBytes(run), disk: out };
  const sums = pass ? calibrationBytes(pass, workers, ALL_LAYERS) : 0;
  const matrix = { name: 'matrix', bytes: matrixBytes(pass), disk: out };
  // The matrix is paged out beside the sums.
  const stored = sums + matrix.bytes + referenceBytes(spec);
  return {
    temporary: [download, { name: 'sums', bytes: stored, disk: data }, matrix, finalists],
    required: [outputs, download, ...headParts(run, disks), finalists],
    calibration: [{ name: 'sums', bytes: sums, disk: data }, matrix],
    pagesSums: false,
  };
}

/** Finalists are deleted before the mixes are written, so only what they take beyond those counts. */
async function extraFinalistsBytes({ spec, ports }: DiskRun): Promise<number> {
  const { outDir, source, expected, keepsOutputsRemote } = spec;
  const mixes = expected.mixes.flat();
  if (mixes.length === 0 || (await allocatedBytes(outDir, mixes, ports)) > 0) return 0;
  const begun = await allocatedBytes(outDir, finalistFiles(source.name), ports);
  const extra = finalistsBytes(spec) - (keepsOutputsRemote ? 0 : bytesOf(mixes));
  return Math.max(0, Math.max(extra, plainTypesBytes(spec)) - begun);
}

/** The head takes space on the disk of the outputs, and on the disk of downloads. */
function headParts({ head }: DiskRun, { data, out }: Disks): WrittenPart[] {
  if (head === undefined) return [];
  const disks = out?.id === data?.id ? [out] : [out, data];
  return disks.map((disk) => ({ name: 'MTP head', bytes: head.bytesOn(disk?.id), disk }));
}

/** Why a run has to have its whole source; undefined if it can be streamed. */
function whyNotStreamed(run: DiskRun): string | undefined {
  if (run.source.remote === undefined) return 'it is not on a hub';
  return run.spec.request.keepSource ? '--keep-source keeps all of it' : whyOneWindow(run);
}

function whyOneWindow({ spec: { request }, ports }: DiskRun): string | undefined {
  if (ports.offer.bytesPerSecond === 0) return 'this machine has no worker threads';
  if (request.kind !== 'quantize') return undefined;
  if (request.keepMoments) return '--keep-moments keeps the Gram matrices of all layers';
  const isAdaptive = request.calibration?.minExpertTokens !== undefined;
  return isAdaptive ? '--min-expert-tokens would download it again for every 16 chunks' : undefined;
}

/** Whether the disks have space for one window, once the cache of other sources is emptied. */
async function fitsWhole(run: DiskRun, disks: Disks, plan: DiskPlan): Promise<boolean> {
  const { spec, source, ports } = run;
  const { data, workers, workersBytes } = disks;
  const shared = workersDownload(spec.request, source, ports) ? disks.missing : 0;
  // This machine gets an even share of the source, and whatever the others have no space for.
  const rest = Math.max(shared / (1 + workers), shared + remoteOutputBytes(run) - workersBytes);
  const cached = (await source.remote?.cachedBytes()) ?? 0;
  const emptied = data && { ...data, freeBytes: data.freeBytes + cached };
  const parts = [disks.outputs, ...plan.temporary, { name: 'SOURCE', bytes: rest, disk: data }];
  const onEmptied = parts.map((part) =>
    part.disk?.id === data?.id ? { ...part, disk: emptied } : part,
  );
  return missingSpace(onEmptied) === undefined;
}

function remoteOutputBytes({ spec: { keepsOutputsRemote, expected } }: DiskRun): number {
  return keepsOutputsRemote ? bytesOf([...expected.named, ...expected.mixes.flat()]) : 0;
}

function cutLayers({ spec, described }: DiskRun): LayerWindow[] {
  const runnable = longestPass(spec) && {
    forward: spec.source.loadForward(),
    tensors: [...tensorsOf(measuredOf(described)), ...described.whole.tensors],
  };
  return smallestWindows(modelRead(described).tensors, runnable);
}

/** What a stream stores besides its outputs, its files of the source first. */
function streamedParts(
  { spec, described, ports }: DiskRun,
  { data, out, missing, workers }: Disks,
  windows: readonly LayerWindow[],
  prefetches: boolean,
): WrittenPart[] {
  const sourceWith = (ahead: number): number => peakBytes(windows, described.files, ahead);
  const sums = windowedBytes(spec, windows, { workers, ...memoryLimits(ports) });
  const finalists = windowedFinalistsBytes(spec, sourceWith(0) / total(described.files));
  return [
    { name: 'SOURCE', bytes: Math.min(missing, sourceWith(Number(prefetches))), disk: data },
    { name: 'sums', bytes: sums, disk: data },
    { name: 'matrix', bytes: matrixBytes(spec.passes.calibration), disk: out },
    { name: 'finalists', bytes: finalists, disk: out },
  ];
}

function memoryLimits({ offer, memoryBytesMax }: DiskRun['ports']): Memory {
  return { memoryBytes: offer.memoryBytes, memoryBytesMax };
}

function pagesSums({ spec: { passes }, ports }: DiskRun, windows: readonly LayerWindow[]): boolean {
  const { calibration } = passes;
  return !!calibration && pagedSumsBytes(calibration.model, windows, memoryLimits(ports)) > 0;
}

function layersOf({ spec }: DiskRun): Windows['layers'] {
  const pass = longestPass(spec);
  const mayCut = (boundary: number): boolean => pass?.model.boundaries[boundary] !== undefined;
  return { layers: pass?.layers ?? [], mayCut };
}

function calibratingMachines({ spec, ports }: DiskRun, { workers }: Disks): number {
  const { calibration } = spec.passes;
  return calibration && !canShareSums(calibration.model, memoryLimits(ports)) ? 1 : 1 + workers;
}

/** The most layers whose parts fit; 0 if none do. One machine gains nothing from more than one. */
function largestWindow(
  run: DiskRun,
  disks: Disks,
  partsWith: (layers: number) => readonly WrittenPart[],
): number {
  const spare = (disks.out?.freeBytes ?? 0) + disks.workersBytes - remoteOutputBytes(run);
  const fits = (parts: readonly WrittenPart[]): boolean => {
    // Outputs that stay on their machines need the space of all disks, and so do the workers' layers.
    if (run.spec.keepsOutputsRemote && 2 * total(parts) > spare) return false;
    return missingSpace([disks.outputs, ...parts]) === undefined;
  };
  const machines = calibratingMachines(run, disks);
  let layers = machines === 1 ? 1 : LAYERS_PER_MACHINE * machines;
  while (layers > 0 && !fits(partsWith(layers))) layers--;
  return layers;
}

/** A layer for each machine counts for more than downloading ahead. */
function chooseWindowSize(
  run: DiskRun,
  disks: Disks,
  smallest: readonly LayerWindow[],
): WindowSize {
  const largest = (prefetches: boolean): number =>
    largestWindow(run, disks, (layers) =>
      streamedParts(run, disks, joinWindows(smallest, layers), prefetches),
    );
  const [ahead, plain] = [largest(true), Math.max(1, largest(false))];
  const prefetches = ahead >= Math.min(calibratingMachines(run, disks), plain);
  return { layers: prefetches ? ahead : plain, prefetches };
}

interface Stream {
  readonly remote: RemoteFiles;
  readonly smallest: readonly LayerWindow[];
  readonly state: CheckedFiles;
}

async function planStream(run: DiskRun, disks: Disks, { remote, smallest, state }: Stream) {
  const { spec, ports, report } = run;
  const isResumed = state.has(PREFETCHES);
  const { layers, prefetches } = isResumed
    ? {
        layers: await state.readJson(WINDOW_LAYERS, 1),
        prefetches: await state.readJson(PREFETCHES, false),
      }
    : chooseWindowSize(run, disks, smallest);
  const windows = joinWindows(smallest, layers);
  const temporary = streamedParts(run, disks, windows, prefetches);
  // A search needs its probes, then its finalists if it has any, before any block of a mix can be made.
  const searchSweeps = spec.method.ways.length > 1 ? 2 : 1;
  const downloads = 1 + (spec.sizes.length > 0 ? searchSweeps : 0);
  const stream: RunEstimate['stream'] = { downloads, sourceBytes: temporary[0]?.bytes ?? 0 };
  // Only a run that turns out to have work needs the space.
  const start = once(async () => {
    // What a resumed stream has stored is no longer free, and must not count twice.
    if (!isResumed) requireSpace([disks.outputs, ...temporary]);
    report({ type: 'notice', text: streamText(stream, sizeText) });
    await state.writeJson(WINDOW_LAYERS, layers);
    await state.writeJson(PREFETCHES, prefetches);
  });
  const disk: DiskPlan = {
    temporary,
    required: [disks.outputs, ...headParts(run, disks)],
    calibration: [],
    pagesSums: pagesSums(run, windows),
    windowed: { downloads },
    stream,
    reservedBytes: total(temporary.filter((part) => part.disk?.id === disks.out?.id)),
  };
  const streamed = new StreamedSource({
    ...describeDownload(run, windows),
    remote,
    prefetches,
    start,
  });
  return { disk, windows: streamed, state: new WindowState(state, ports.sha256) };
}
