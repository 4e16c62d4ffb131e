/**
 * Counts what the passes and the search of a run store, besides its source and its outputs.
 *
 *   RunSpec + windows ──▶ bytes ──▶ strategy.ts, which compares them with the disks
 */

import { assert } from '../../util/assert.ts';
import { GROUP_CHUNKS } from '../calibration/chunks.ts';
import { gramBytes } from '../importance/gram.ts';
import { gramOffset, sumsBytes } from '../importance/statistics.ts';
import { bytesOf } from '../mix/targets.ts';
import { tokenEmbedding } from '../models/categories.ts';
import { countedOf, type MeasuredModel } from '../models/forward/measured-model.ts';
import { finalStatistics, visitsOf } from '../models/forward/visits.ts';
import type { Statistic } from '../models/forward.ts';
import type { OutputPlan } from '../plan/outputs.ts';
import { stateBytes } from '../schedule/layer-costs.ts';
import type { PassSpec } from './passes.ts';
import { longestPass, type RunSpec } from './run-spec.ts';
import { joinWindows, type LayerWindow } from './windows.ts';

// Joining the sums of a layer reads and writes all of them: rarely enough to cost little, often enough to save space.
export const SUMS_FILES_MAX = 8;
// The share of the memory that a layer's sums, or the results of a window, may take before they go to the disk.
const MEMORY_SHARE = 1 / 4;

const sum = (numbers: readonly number[]): number => numbers.reduce((all, one) => all + one, 0);

export interface Memory {
  readonly memoryBytes: number;
  /** The limit for a layer that needs more; undefined if the user has set the limit. */
  readonly memoryBytesMax?: number | undefined;
}

export interface Machines extends Memory {
  /** The number of other machines, which also measure, and get activations from here. */
  readonly workers: number;
}

/** The size of the imatrix file. */
export function matrixBytes(pass: PassSpec | undefined): number {
  const numbers = ({ names, matrices, columns, isSigned }: Statistic): number =>
    names.length * matrices * ((isSigned ? 2 : 1) * columns + 1);
  const entries = pass ? finalStatistics(pass.model) : [];
  return sum(entries.map(numbers)) * Float32Array.BYTES_PER_ELEMENT;
}

/** The most that the calibration of some layers stores while it runs. */
export function calibrationBytes(
  { model, chunks }: PassSpec,
  workers: number,
  { from, to }: Pick<LayerWindow, 'from' | 'to'>,
): number {
  const statistics = model.statistics.slice(from, to);
  const groups = Math.ceil(chunks / GROUP_CHUNKS);
  // The groups of a layer, and the file that joins them.
  const files = 1 + Math.min(SUMS_FILES_MAX, groups);
  // The groups so far, those on their way through the machines, and the finished Gram matrices.
  const copies = 1 + Math.min(2 + workers, groups);
  // A group on its way to each machine, and the one before it.
  const states = workers === 0 ? 0 : Math.min(chunks, GROUP_CHUNKS * (workers + 1));
  return (
    files * sum(statistics.map(gramOffset)) +
    copies * gramBytes(statistics.flat()) +
    states * stateBytes(model.boundaries[0] ?? [], model.positions)
  );
}

export const largestSums = ({ statistics }: MeasuredModel): number =>
  Math.max(...statistics.map(sumsBytes));

/** Sums that travel between machines cannot be paged, so they may take as much memory as in a run of one window. */
export function canShareSums(
  model: MeasuredModel,
  { memoryBytes, memoryBytesMax }: Memory,
): boolean {
  return largestSums(model) <= MEMORY_SHARE * (memoryBytesMax ?? memoryBytes);
}

/**
 * Whether this machine calibrates alone and adds up each group at once, which stores no copy of the sums. It does
 * if they are too large to share, or if they have Gram matrices and no window could be cut in two.
 */
export function addsInPlace(
  model: MeasuredModel,
  windows: readonly LayerWindow[],
  memory: Memory,
): boolean {
  const hasCut = ({ from, to }: LayerWindow): boolean =>
    model.boundaries.slice(from + 1, Math.min(to, model.layers.length)).some(Boolean);
  const hasGram = gramBytes(model.statistics.flat()) > 0;
  return !canShareSums(model, memory) || (hasGram && !windows.some(hasCut));
}

/** The size of each of the two mapped copies of a layer's sums; 0 if they stay in memory. */
export function pagedSumsBytes(
  model: MeasuredModel,
  windows: readonly LayerWindow[],
  memory: Memory,
): number {
  const largest = largestSums(model);
  const isLarge = largest > MEMORY_SHARE * memory.memoryBytes;
  return isLarge && addsInPlace(model, windows, memory) ? largest : 0;
}

/** The most that files are compared with: a copy of the source's output matrix, and its input for the tokens that count. */
export function referenceBytes({ passes, scoring, scoreChunks }: RunSpec): number {
  const score = scoreChunks === undefined ? undefined : passes.score;
  const pass = score ?? passes.search;
  if (pass === undefined) return 0;
  const head = pass.layers.at(-1)?.sourceBytes ?? 0;
  if (score === undefined) return head;
  const reads = pass.forward.head.reads.slice(0, 1);
  if (scoring.counted.firstScored === undefined) return head + stateBytes(reads, score.tokens / 2);
  // Such a score has half a group by default, which takes the space of a whole one.
  const chunks = GROUP_CHUNKS * Math.ceil(score.chunks / GROUP_CHUNKS);
  const { tokens } = countedOf({ ...score.model, ...scoring.counted });
  return head + stateBytes(reads, chunks * tokens);
}

/** What a run with shared sweeps stores in the data directory. */
export function windowedBytes(
  spec: RunSpec,
  windows: readonly LayerWindow[],
  machines: Machines,
): number {
  const { calibration, search, score } = spec.passes;
  // The most that are on their way through the layers in one sweep.
  const scored = spec.scoreChunks === undefined ? 0 : (score?.tokens ?? 0);
  const tokens = (calibration?.tokens ?? 0) + Math.max(scored, search?.tokens ?? 0);
  const sums = calibration ? windowedSumsBytes(calibration, windows, machines) : 0;
  return sums + referenceBytes(spec) + activationBytes(spec, tokens);
}

/** What a run in several windows stores there if its source stays: first to calibrate, then to score. */
export function storedSourceBytes(
  spec: RunSpec,
  windows: readonly LayerWindow[],
  machines: Machines,
  overlaps: boolean,
): { readonly calibrating: number; readonly scoring: number } {
  const { calibration, score } = spec.passes;
  assert(calibration !== undefined, 'only a calibration needs windows');
  const sums = windowedSumsBytes(calibration, windows, machines);
  // Each mix passes the windows with its plain type.
  const scored = 2 * spec.plainTypes.size * (score?.tokens ?? 0);
  const finished = sum(calibration.model.statistics.map(gramOffset)) + matrixBytes(calibration);
  const lastGram = gramBytes(calibration.model.statistics.at(-1) ?? []);
  const activations = activationBytes(spec, scored);
  const gram = largestGramBytes(spec, windows);
  // Overlapping windows leave two sets of Gram matrices, which stay only during the source's pass.
  const beside = overlaps ? Math.max(2 * gram, activations) : lastGram + activations;
  return {
    calibrating: sums + (overlaps ? gram : 0) + activationBytes(spec, calibration.tokens),
    scoring: finished + referenceBytes(spec) + beside,
  };
}

export function largestGramBytes({ passes }: RunSpec, windows: readonly LayerWindow[]): number {
  const statistics = passes.calibration?.model.statistics ?? [];
  return Math.max(...windows.map(({ from, to }) => gramBytes(statistics.slice(from, to).flat())));
}

/** The activations and Gram matrices of two overlapping windows, if memory has room for them. */
export function planHeldBytes(
  spec: RunSpec,
  windows: readonly LayerWindow[],
  spareMemoryBytes: number,
): number | undefined {
  const { calibration } = spec.passes;
  // A looped layer replaces its stored total in each window, so an earlier checkpoint could not be resumed.
  if (calibration === undefined || loopedSumsBytes(calibration.model) > 0) return undefined;
  const bytes = passActivationBytes(calibration) + 2 * largestGramBytes(spec, windows);
  return bytes <= MEMORY_SHARE * spareMemoryBytes ? bytes : undefined;
}

/** What the first pass stores besides, if it starts during the download. */
export function overlapBytes(spec: RunSpec): number {
  const { search, calibration } = spec.passes;
  return activationBytes(spec, (search ?? calibration)?.tokens ?? 0);
}

/** Those before a window, and those after it. */
export function activationBytes(spec: RunSpec, tokens: number): number {
  const pass = longestPass(spec);
  return pass ? passActivationBytes({ ...pass, tokens }) : 0;
}

export function passActivationBytes({ forward: { boundaries }, tokens }: PassSpec): number {
  return 2 * Math.max(0, ...boundaries.map((cut) => stateBytes(cut ?? [], tokens)));
}

function windowedSumsBytes(
  pass: PassSpec,
  windows: readonly LayerWindow[],
  { workers, ...memory }: Machines,
): number {
  const { statistics } = pass.model;
  const paged = pagedSumsBytes(pass.model, windows, memory);
  const isInPlace = addsInPlace(pass.model, windows, memory);
  const current = windows.map((window) =>
    isInPlace
      ? 2 * paged + gramBytes(statistics.slice(window.from, window.to).flat())
      : calibrationBytes(pass, workers, window),
  );
  // The matrix is paged out beside the sums of the finished layers.
  const finished = sum(statistics.map(gramOffset)) + matrixBytes(pass);
  return finished + loopedSumsBytes(pass.model) + Math.max(...current);
}

/** The sums of each looped layer wait for its last visit. */
function loopedSumsBytes({ layers, statistics }: MeasuredModel): number {
  return sum(statistics.map((own, at) => (visitsOf(layers, at)[1] === at ? sumsBytes(own) : 0)));
}

/** The scratch file that holds the blocks of the plain types. */
export const trialFile = (model: string): string => `${model}-trial.gguf`;

/** The blocks of the plain types that mixes are compared with, in the largest of these windows, or all of them. */
export function plainTypesBytes(spec: RunSpec, windows?: readonly LayerWindow[]): number {
  return windows ? Math.max(...plainBytesByWindow(spec, windows)) : bytesOf(planPlainTypes(spec));
}

// A strategy asks for them again with every size of windows that it tries.
const plainPlans = new WeakMap<RunSpec, OutputPlan[]>();

function planPlainTypes(spec: RunSpec): OutputPlan[] {
  const { plainTypes, outputs, importance } = spec;
  if (importance === undefined) return [];
  const planned =
    plainPlans.get(spec) ??
    [...plainTypes.values()].flatMap((plain) => outputs.planTrial(importance, plain));
  plainPlans.set(spec, planned);
  return planned;
}

function plainBytesByWindow(spec: RunSpec, windows: readonly LayerWindow[]): number[] {
  const tensors = planPlainTypes(spec).flatMap(({ layout }) => layout.tensors);
  return windows.map(({ from, to, tensors: own }) => {
    // Tied embeddings belong to the last window, but the first reads them too.
    const names = new Set([...own.map(({ name }) => name), from === 0 && to > 0 && tokenEmbedding]);
    return sum(tensors.filter(({ name }) => names.has(name)).map(({ bytes }) => bytes));
  });
}

/** Cores idle between two windows of a score, so these also fill the space that the Gram matrices have left. */
export function joinScoreWindows(spec: RunSpec, windows: readonly LayerWindow[]): LayerWindow[] {
  const sizes = plainBytesByWindow(spec, windows);
  const limit = Math.max(...sizes) + largestGramBytes(spec, windows);
  const joined: LayerWindow[] = [];
  for (let first = 0, end = 1; first < windows.length; first = end++) {
    while (end < windows.length && sum(sizes.slice(first, end + 1)) <= limit) end++;
    joined.push(...joinWindows(windows.slice(first, end), end - first));
  }
  return joined;
}
