/** Describes each tensor of a merged checkpoint: where its values come from, and what is added to them. */

import { isSourceDtype, type SourceTensor, type UnusableTensor } from '../checkpoint/checkpoint.ts';

/** Rows of a tensor; the matrices of a stack follow each other. */
export interface RowRange {
  readonly firstRow: number;
  readonly rows: number;
}

/** A tensor of the adapter as a matrix: entry (i, j) is its element start + i · step + j · rankStep. */
export interface Factor {
  readonly tensor: SourceTensor;
  readonly start: number;
  readonly step: number;
  readonly rankStep: number;
}

/** Adds scale · Σⱼ left(row, j) · right(column, j), with rows counted from `firstRow`. */
export interface Update extends RowRange {
  readonly rank: number;
  readonly scale: number;
  /** Absent for a bias, where it is 1. */
  readonly left?: Factor;
  readonly right: Factor;
  /** DoRA: the length that each row or each column then gets. */
  readonly magnitudes?: { readonly tensor: SourceTensor; readonly of: 'rows' | 'columns' };
}

/** Takes rows from a tensor of the adapter, starting at its row `fromRow`. */
export interface Replacement extends RowRange {
  readonly from: SourceTensor;
  readonly fromRow: number;
}

export interface MergedTensor {
  readonly name: string;
  readonly dtype: string;
  readonly shape: readonly number[];
  /** Its values in the base model, unless it has a `saved` copy. */
  readonly base: UnusableTensor;
  readonly saved?: SourceTensor | undefined;
  /** Applied first. */
  readonly replacements: readonly Replacement[];
  /** No two have a row in common. */
  readonly updates: readonly Update[];
}

export const countElements = (shape: readonly number[]): number =>
  shape.reduce((product, size) => product * size, 1);

/** The kernel of a convolution counts as a matrix with a row for each output channel. */
export function countColumns(shape: readonly number[]): number {
  return countElements(shape.slice(shape.length > 3 ? 1 : -1));
}

/** Presents a tensor in F32 wherever the dtype of the base model would round the adapter's changes. */
export function widenChanged(tensors: readonly MergedTensor[]): MergedTensor[] {
  const needsF32 = ({ dtype, saved, replacements, updates }: MergedTensor): boolean =>
    updates.length > 0 ||
    [saved, ...replacements.map(({ from }) => from)].some((from) => from && from.dtype !== dtype);
  // The experts of a layer become one tensor, so they need one dtype.
  const groupOf = ({ name }: MergedTensor): string => name.replace(/(?<=\.experts)\.\d+\..*/, '');
  const widened = new Set(tensors.filter(needsF32).map(groupOf));
  return tensors.map((tensor) =>
    widened.has(groupOf(tensor)) && isSourceDtype(tensor.dtype)
      ? { ...tensor, dtype: 'F32' }
      : tensor,
  );
}

export function isChanged({ saved, replacements, updates }: MergedTensor): boolean {
  return saved !== undefined || replacements.length > 0 || updates.length > 0;
}
