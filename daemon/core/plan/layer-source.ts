/**
 * Locates a layer's weights in the source, in pieces that can be sent.
 *
 *   Layer + the model's tensors ──▶ layerPieces ──▶ pieces of whole rows, in one order everywhere
 *
 * The pieces are those of the row groups that quantizing cuts, so that a machine which has run a
 * layer has all it needs to quantize it. Read next: row-groups.ts.
 */

import { FRAGMENT_BYTES } from '../../../proto/peer/peer-messages.ts';
import { assert } from '../../util/assert.ts';
import type { SourceRange } from '../checkpoint/checkpoint.ts';
import type { ModelTensor } from '../models/family.ts';
import type { TensorName, Weight } from '../models/forward.ts';
import {
  cutRowGroups,
  scalingOf,
  sourceRowBytes,
  tensorRows,
  tensorScaleCount,
} from '../models/row-groups.ts';
import { formOf } from '../models/stored-form.ts';
import type { FilePiece } from './file-segments.ts';
import { digestOf } from './plan.ts';

/** Rows of one tensor that are contiguous in one file, or the factors or scales of those before them. */
export interface LayerPiece extends FilePiece {
  /** 0 for factors. */
  readonly rows: number;
}

export interface WeightSource {
  readonly weight: Weight;
  /** From the first row to the last. */
  readonly pieces: readonly LayerPiece[];
}

/** The pieces of each weight, in the order of the weights. */
export function weightSources(
  weights: readonly Weight[],
  tensors: ReadonlyMap<string, ModelTensor>,
  fileDigests: ReadonlyMap<string, string>,
): WeightSource[] {
  const piecesOf = (name: TensorName): LayerPiece[] => {
    const tensor = tensors.get(name);
    assert(tensor !== undefined, `the model has a tensor ${name}`);
    const bytesPerRow = sourceRowBytes(tensor, tensorRows(tensor.shape).columns);
    const hasFactors = scalingOf(tensor) !== undefined || formOf(tensor)?.hasScalesApart;
    const factorRanges = hasFactors ? 1 + tensorScaleCount(tensor) : 0;
    const groups = cutRowGroups(tensor);
    return groups.flatMap(({ ranges }, at) => {
      const withRows = ranges.length - factorRanges;
      // The row groups of an FP8 matrix share its factors.
      const isLast = groups[at + 1]?.ranges.at(-factorRanges) !== ranges[withRows];
      return (isLast ? ranges : ranges.slice(0, withRows)).map((range, index) => {
        const rows = index < withRows ? range.bytes / bytesPerRow : 0;
        assert(Number.isInteger(rows), `a piece of ${name} is cut between rows`);
        const { file, offset, bytes } = range;
        return { file, offset, bytes, fileDigest: digestOf(fileDigests, file), rows };
      });
    });
  };
  return weights.map((weight) => {
    const { tensor, joined } = weight;
    const pieces = piecesOf(tensor);
    if (joined === undefined) return { weight, pieces };
    return { weight, pieces: inTurn(weight, pieces, piecesOf(joined)) };
  });
}

/** The pieces of each matrix of one tensor, then those of the same matrix of the other; both have the same size. */
function inTurn(
  { shape: [, bothRows = 0, matrices = 1] }: Weight,
  ...tensors: readonly (readonly LayerPiece[])[]
): LayerPiece[] {
  const rows = bothRows / tensors.length;
  const next = tensors.map(() => 0);
  const pieces: LayerPiece[] = [];
  for (let matrix = 0; matrix < matrices; matrix++) {
    for (const [index, all] of tensors.entries()) {
      for (let taken = 0; ;) {
        const piece = all[next[index] ?? 0];
        // Factors follow their rows.
        if (taken === rows && piece?.rows !== 0) break;
        // Row groups end where a matrix does.
        assert(piece !== undefined && taken + piece.rows <= rows, 'a piece crosses matrices');
        pieces.push(piece);
        taken += piece.rows;
        next[index] = (next[index] ?? 0) + 1;
      }
    }
  }
  return pieces;
}

/** How many fragments a piece has, the last one shorter. */
export function fragmentsOf({ bytes }: Pick<LayerPiece, 'bytes'>): number {
  return Math.ceil(bytes / FRAGMENT_BYTES);
}

/** As `sourceBytesOf`, without cutting the weights into pieces, which takes seconds for the largest models. */
export function weightBytes(
  weights: readonly Weight[],
  tensors: ReadonlyMap<string, ModelTensor>,
): number {
  const ranges = weights
    .flatMap(({ tensor, joined }) => (joined === undefined ? [tensor] : [tensor, joined]))
    .flatMap((name) => tensors.get(name) ?? [])
    .flatMap(({ source }): readonly SourceRange[] => {
      if (source.kind !== 'checkpoint') return source.kind === 'gguf' ? source.parts : [];
      return [...source.parts, ...(source.scales ?? []), ...(source.scaling?.factors ?? [])];
    });
  return distinctBytes(ranges);
}

/** Source bytes of some weights; a piece that two tensors share counts once. */
export function sourceBytesOf(sources: readonly WeightSource[]): number {
  return distinctBytes(sources.flatMap(({ pieces }) => pieces));
}

function distinctBytes(ranges: readonly SourceRange[]): number {
  const offsets = new Map<string, Set<number>>();
  let sum = 0;
  for (const { file, offset, bytes } of ranges) {
    const counted = offsets.get(file) ?? new Set();
    if (!counted.has(offset)) sum += bytes;
    offsets.set(file, counted.add(offset));
  }
  return sum;
}
