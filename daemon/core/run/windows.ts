/**
 * Cuts a run into windows that each need only a few files of the source.
 *
 *   tensors + layers of the forward pass ──▶ smallestWindows ──▶ the layers, tensors and files of each window
 *
 * A file is downloaded for the first window that needs it, and deleted after the last. Read next:
 * roles/windows/streamed-source.ts.
 */

import type { SourceFile } from '../checkpoint/checkpoint.ts';
import { layerOf } from '../models/categories.ts';
import type { ModelTensor } from '../models/family.ts';
import { layerNumber } from '../models/forward/visits.ts';
import type { Forward, Weight } from '../models/forward.ts';
import { cutRowGroups } from '../models/row-groups.ts';

export interface LayerWindow {
  /** Layers [from, to) of a pass, in which the head is the last; none if the window only quantizes. */
  readonly from: number;
  readonly to: number;
  /** Those that are quantized in this window. Their importance is complete once its layers are measured. */
  readonly tensors: readonly ModelTensor[];
  /** The files that it reads, each with the offset of the first byte that it reads there. */
  readonly files: ReadonlyMap<string, number>;
}

/** The only window of a source that stays on the disk. */
export const ALL_LAYERS: LayerWindow = { from: 0, to: Infinity, tensors: [], files: new Map() };

/** A model that is run as well as quantized. */
export interface RunnableModel {
  readonly forward: Forward;
  /** All that the forward pass names. */
  readonly tensors: readonly ModelTensor[];
}

interface GrowingWindow extends LayerWindow {
  readonly tensors: ModelTensor[];
  readonly files: Map<string, number>;
}

/**
 * One layer in each, unless the model cannot be cut there.
 * @param made the tensors of the outputs
 */
export function smallestWindows(made: readonly ModelTensor[], run?: RunnableModel): LayerWindow[] {
  const windows = run === undefined ? [] : windowsOfLayers(run);
  const others: ModelTensor[] = [];
  for (const tensor of made) {
    const layer = run && layerInPass(tensor.originalName ?? tensor.name, run.forward);
    const window = windows.find(({ to }) => layer !== undefined && layer < to);
    if (window === undefined) others.push(tensor);
    else add(window, tensor);
  }
  // No pass decides anything about these, so each is made whenever its first file is here anyway.
  const byFile = others.map((tensor) => ({ tensor, file: [...filesOf([tensor]).keys()][0] ?? '' }));
  const windowOf = new Map(
    windows
      .toReversed()
      .flatMap((window) => [...window.files.keys()].map((file) => [file, window])),
  );
  for (const { tensor, file } of byFile.sort((a, b) => compareText(a.file, b.file))) {
    const window = windowOf.get(file) ?? addWindow(windows, 0, 0);
    windowOf.set(file, window);
    add(window, tensor);
  }
  return windows;
}

/** Joins those with layers into windows of about equal length, each of at most `count`. */
export function joinWindows(smallest: readonly LayerWindow[], count: number): LayerWindow[] {
  const layers = smallest.filter(({ from, to }) => from < to);
  const length = Math.ceil(layers.length / count);
  const joined = Array.from({ length }, (_, index) => {
    const edge = (at: number): number => Math.floor((at * layers.length) / length);
    const parts = layers.slice(edge(index), edge(index + 1));
    const files = new Map<string, number>();
    for (const [file, offset] of parts.flatMap((part) => [...part.files]))
      files.set(file, Math.min(offset, files.get(file) ?? offset));
    const tensors = parts.flatMap((part) => part.tensors);
    return { from: parts[0]?.from ?? 0, to: parts.at(-1)?.to ?? 0, tensors, files };
  });
  return [...joined, ...smallest.filter(({ from, to }) => from === to)];
}

/** The last layer that measures the importance of a tensor; tied embeddings belong to the head. */
function layerInPass(name: string, { layers, head }: Forward): number | undefined {
  if (listTensorNames(head.weights).includes(name)) return layers.length;
  const layer = layerOf(name);
  const index = layers.findLastIndex((_, at) => layerNumber(layers, at) === layer);
  return index < 0 ? undefined : index;
}

function windowsOfLayers({ forward, tensors }: RunnableModel): GrowingWindow[] {
  const byName = new Map(tensors.map((tensor) => [tensor.name, tensor]));
  const { embedding, boundaries } = forward;
  const ofTokens = [...embedding.lookups.map(({ table }) => table), ...embedding.layer.weights];
  const layers = [...forward.layers, forward.head];
  const windows: GrowingWindow[] = [];
  for (let from = 0, to = 1; to <= layers.length; to++) {
    if (to < layers.length && boundaries[to] === undefined) continue;
    const readsTokens = from === 0 || forward.layers.slice(from, to).some(hasInputs);
    const own = layers.slice(from, to).flatMap(({ weights }) => weights);
    const names = listTensorNames(readsTokens ? [...ofTokens, ...own] : own);
    const read = names.flatMap((name) => byName.get(name) ?? []);
    filesOf(read, addWindow(windows, from, to).files);
    from = to;
  }
  return windows;
}

const hasInputs = ({ inputs }: Forward['head']): boolean => inputs.length > 0;

const compareText = (a: string, b: string): number => (a < b ? -1 : Number(a > b));

export function listTensorNames(weights: readonly Weight[]): string[] {
  return weights.flatMap(({ tensor, joined }) => (joined ? [tensor, joined] : tensor));
}

function addWindow(windows: GrowingWindow[], from: number, to: number): GrowingWindow {
  const window = { from, to, tensors: [], files: new Map() };
  windows.push(window);
  return window;
}

function add(window: GrowingWindow, tensor: ModelTensor): void {
  window.tensors.push(tensor);
  filesOf([tensor], window.files);
}

function filesOf(tensors: readonly ModelTensor[], into = new Map<string, number>()) {
  for (const { ranges } of tensors.flatMap((tensor) => cutRowGroups(tensor))) {
    for (const { file, offset } of ranges)
      into.set(file, Math.min(offset, into.get(file) ?? offset));
  }
  return into;
}

/** The last of these windows that reads each file, by its position among them. */
export function lastUses(windows: readonly LayerWindow[]): Map<string, number> {
  return new Map(windows.flatMap(({ files }, at) => [...files.keys()].map((file) => [file, at])));
}

/** The bytes that each window stands for: a file counts evenly for the windows that read it. */
export function fileShares(
  windows: readonly LayerWindow[],
  files: readonly SourceFile[],
): Map<LayerWindow, number> {
  const shares = new Map<LayerWindow, number>();
  for (const { file, bytes } of files) {
    const readers = windows.filter((window) => window.files.has(file));
    for (const window of readers)
      shares.set(window, (shares.get(window) ?? 0) + Math.floor(bytes / readers.length));
  }
  return shares;
}

/**
 * The most bytes of the source that are on the disk at a time.
 * @param ahead how many later windows are downloaded while one runs
 */
export function peakBytes(
  windows: readonly LayerWindow[],
  files: readonly SourceFile[],
  ahead: number,
): number {
  const [last, first] = [lastUses(windows), lastUses(windows.toReversed())];
  const bytesAt = (at: number): number =>
    files.reduce((sum, { file, bytes }) => {
      const from = windows.length - 1 - (first.get(file) ?? Number.NaN);
      return from - ahead <= at && at <= (last.get(file) ?? -1) ? sum + bytes : sum;
    }, 0);
  return Math.max(0, ...windows.map((_, at) => bytesAt(at)));
}
