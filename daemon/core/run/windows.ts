/**
 * Cuts a run into windows that each read only a small part of the source.
 *
 *   tensors + layers of the forward pass ──▶ smallestWindows ──▶ the layers, tensors and byte ranges of each window
 *
 * Read next: strategy.ts, which decides whether a run uses them.
 */

import type { SourceRange } from '../checkpoint/checkpoint.ts';
import { layerOf } from '../models/categories.ts';
import type { ModelTensor } from '../models/family.ts';
import { layerNumber } from '../models/forward/visits.ts';
import type { Forward, Weight } from '../models/forward.ts';
import { listRanges } from '../models/row-groups.ts';
import { compareRanges, mergeOverlapping, totalBytes } from './byte-ranges.ts';

export interface WindowRange extends SourceRange {
  /** Set if only one smallest window reads it: that window's first layer. The token tables and the head have none. */
  readonly layer?: number | undefined;
}

export interface LayerWindow {
  /** Layers [from, to) of a pass, in which the head is the last; none if the window only quantizes. */
  readonly from: number;
  readonly to: number;
  /** Those that are quantized in this window. Their importance is complete once its layers are measured. */
  readonly tensors: readonly ModelTensor[];
  /** The range of each tensor that it reads, in file order. For an adapter they are in the files of the base model. */
  readonly ranges: readonly WindowRange[];
}

export type LayerRange = Pick<LayerWindow, 'from' | 'to'>;

/** The only window of a source that stays on the disk. */
export const ALL_LAYERS: LayerWindow = { from: 0, to: Infinity, tensors: [], ranges: [] };

/** A model that is run as well as quantized. */
export interface RunnableModel {
  readonly forward: Forward;
  /** All that the forward pass names. */
  readonly tensors: readonly ModelTensor[];
}

/** Maps a range of the source to the stored bytes that it is read from. */
export type LocateRange = (range: SourceRange) => readonly SourceRange[];

interface LayerSpan extends LayerRange {
  /** The tensors that a pass through these layers reads. */
  readonly weights: readonly ModelTensor[];
  readonly tensors: ModelTensor[];
}

// A window without layers has this share of the source, up to this limit. Each one ends with a sync of the outputs.
const PLAIN_WINDOW = { share: 1 / 16, bytesMax: 2 ** 31 };

/**
 * One layer in each, unless the model cannot be cut there. Tensors that no pass reads follow in file order.
 * @param made the tensors of the outputs
 */
export function smallestWindows(
  made: readonly ModelTensor[],
  run: RunnableModel | undefined,
  locate: LocateRange,
): LayerWindow[] {
  const rangesOf = (tensors: readonly ModelTensor[]): SourceRange[] =>
    mergeOverlapping(tensors.flatMap(listRanges).flatMap((range) => locate(range)));
  const spans = run === undefined ? [] : cutLayers(run);
  const others: LayerWindow[] = [];
  for (const tensor of made) {
    const span = run && findSpan(tensor, spans, run.forward);
    if (span !== undefined) span.tensors.push(tensor);
    else others.push({ from: 0, to: 0, tensors: [tensor], ranges: rangesOf([tensor]) });
  }
  const tableNames = new Set(
    run && listTensorNames([...listTokenWeights(run.forward), ...run.forward.head.weights]),
  );
  const layers = spans.map(({ from, to, weights, tensors }) => {
    const read = [...weights, ...tensors];
    const tables = rangesOf(read.filter(({ name }) => tableNames.has(name)));
    const own = rangesOf(read.filter(({ name }) => !tableNames.has(name)));
    const ranges = mergeOverlapping([
      ...tables,
      ...own.map((range) => ({ ...range, layer: from })),
    ]);
    return { from, to, tensors, ranges };
  });
  const { share, bytesMax } = PLAIN_WINDOW;
  const shareBytes = share * totalBytes(others.flatMap(({ ranges }) => ranges));
  const limit = Math.max(Math.min(bytesMax, shareBytes), largestWindowBytes(layers));
  return [...layers, ...packInFileOrder(others, limit)];
}

/** Joins those with layers into windows of about equal length, each of at most `count`. */
export function joinWindows(smallest: readonly LayerWindow[], count: number): LayerWindow[] {
  const layers = smallest.filter(({ from, to }) => from < to);
  const length = Math.ceil(layers.length / count);
  const edge = (at: number): number => Math.floor((at * layers.length) / length);
  const joined = Array.from({ length }, (_, at) => join(layers.slice(edge(at), edge(at + 1))));
  return [...joined, ...smallest.filter(({ from, to }) => from === to)];
}

export function largestWindowBytes(windows: readonly LayerWindow[]): number {
  return windows.reduce((most, { ranges }) => Math.max(most, totalBytes(ranges)), 0);
}

/** Whether two consecutive windows read the same tensor, as with per-layer embeddings or looped layers. */
export function shareTensors(windows: readonly LayerWindow[]): boolean {
  return windows.slice(1).some((next, at) => {
    const ranges = [...(windows[at]?.ranges ?? []), ...next.ranges];
    return totalBytes(mergeOverlapping(ranges)) < totalBytes(ranges);
  });
}

export function listTensorNames(weights: readonly Weight[]): string[] {
  return weights.flatMap(({ tensor, joined }) => (joined ? [tensor, joined] : tensor));
}

function join(parts: readonly LayerWindow[]): LayerWindow {
  return {
    from: parts[0]?.from ?? 0,
    to: parts.at(-1)?.to ?? 0,
    tensors: parts.flatMap(({ tensors }) => tensors),
    ranges: mergeOverlapping(parts.flatMap(({ ranges }) => ranges)),
  };
}

/** In this order, each file can be hashed as it is read. */
function packInFileOrder(parts: readonly LayerWindow[], bytesMax: number): LayerWindow[] {
  const start = ({ ranges }: LayerWindow) => ranges[0] ?? { file: '', offset: 0, bytes: 0 };
  const groups: LayerWindow[][] = [];
  let groupBytes = Infinity;
  for (const part of parts.toSorted((a, b) => compareRanges(start(a), start(b)))) {
    const bytes = totalBytes(part.ranges);
    if (groupBytes + bytes > bytesMax) {
      groups.push([]);
      groupBytes = 0;
    }
    groups.at(-1)?.push(part);
    groupBytes += bytes;
  }
  return groups.map(join);
}

/** A tensor is quantized with the last layer that measures it, or else with the first that reads it. */
function findSpan(tensor: ModelTensor, spans: readonly LayerSpan[], forward: Forward) {
  const name = tensor.originalName ?? tensor.name;
  const layer = layerInPass(name, forward);
  if (layer !== undefined) return spans.find(({ to }) => layer < to);
  return spans.find(({ weights }) => weights.some((weight) => weight.name === name));
}

/** Tied embeddings belong to the head. */
function layerInPass(name: string, { layers, head }: Forward): number | undefined {
  if (listTensorNames(head.weights).includes(name)) return layers.length;
  const layer = layerOf(name);
  const index = layers.findLastIndex((_, at) => layerNumber(layers, at) === layer);
  return index < 0 ? undefined : index;
}

function cutLayers({ forward, tensors }: RunnableModel): LayerSpan[] {
  const byName = new Map(tensors.map((tensor) => [tensor.name, tensor]));
  const { boundaries } = forward;
  const ofTokens = listTokenWeights(forward);
  const layers = [...forward.layers, forward.head];
  const spans: LayerSpan[] = [];
  for (let from = 0, to = 1; to <= layers.length; to++) {
    if (to < layers.length && boundaries[to] === undefined) continue;
    const readsTokens = from === 0 || forward.layers.slice(from, to).some(hasInputs);
    const own = layers.slice(from, to).flatMap(({ weights }) => weights);
    const names = listTensorNames(readsTokens ? [...ofTokens, ...own] : own);
    spans.push({ from, to, weights: names.flatMap((name) => byName.get(name) ?? []), tensors: [] });
    from = to;
  }
  return spans;
}

function listTokenWeights({ embedding }: Forward): Weight[] {
  return [...embedding.lookups.map(({ table }) => table), ...embedding.layer.weights];
}

const hasInputs = ({ inputs }: Forward['head']): boolean => inputs.length > 0;
