/**
 * Splits each tensor into row groups, the same way in every cluster.
 *
 *   ModelTensor ──▶ cutRowGroups ──▶ RowGroup[]  (read next: plan.ts)
 *
 * The split depends on the tensor alone (never on peers, memory or threads), because it is part of every unit's
 * id.
 */

import { assert } from '../../util/assert.ts';
import type { SourceRange } from '../checkpoint/checkpoint.ts';
import { MICROSCALED } from '../checkpoint/microscaled.ts';
import { type BlockTypeName, blockTypes, rowBytes } from '../gguf/block-types.ts';
import type { ModelTensor } from './family.ts';
import type { Scaling, StoredForm } from './forward.ts';
import { formOf } from './stored-form.ts';

/** Large enough that a read has little overhead, small enough that a few fit anywhere. */
export const ROW_GROUP_BYTES_MAX: number = 8 * 1024 * 1024;

/** Numbers of INT4 that share a scale. */
export const INT4_GROUP = 32;

/** Rows [rowStart, rowStart + rows) of a tensor whose slices (experts) follow one another. */
export interface RowGroup {
  readonly rowStart: number;
  readonly rows: number;
  /**
   * The byte ranges of the rows in the source, in order, and last those of their factors or scales if those are
   * stored separately; empty for a generated tensor.
   */
  readonly ranges: readonly SourceRange[];
  readonly sourceBytes: number;
}

/** Elements of a row, rows of a slice (an expert's matrix), and slices. */
export function tensorRows(
  shape: readonly number[],
  headRows?: number,
): { columns: number; rowsPerSlice: number; slices: number } {
  // A bias is permuted like the rows of its matrix.
  const isBias = shape.length === 1 && headRows !== undefined;
  const [columns = 1, rowsPerSlice = 1, ...outer] = isBias ? [1, ...shape] : shape;
  return { columns, rowsPerSlice, slices: outer.reduce((product, size) => product * size, 1) };
}

/** The source's block type; generated tensors are F32. */
export function sourceType({ source }: ModelTensor): BlockTypeName {
  return source.kind === 'generated' ? 'F32' : source.dtype;
}

export function scalingOf({ source }: ModelTensor): Scaling | undefined {
  return source.kind === 'checkpoint' ? source.scaling : undefined;
}

/** The bytes that are read for a row, without factors and scales that are stored separately. */
export function sourceRowBytes(tensor: ModelTensor, columns: number): number {
  if (scalingOf(tensor) !== undefined) return columns;
  if (formOf(tensor)?.integers === 'I4') return columns / 2;
  const microscaled = formOf(tensor)?.microscaled;
  if (microscaled) return readColumns(tensor, columns) / MICROSCALED[microscaled].codesPerByte;
  return rowBytes(sourceType(tensor), readColumns(tensor, columns)) - scaleBytes(tensor, columns);
}

/** The bytes of the scales that are read for a row, where they are stored separately. */
export function scaleBytes(tensor: ModelTensor, columns: number): number {
  if (!formOf(tensor)?.hasScalesApart) return 0;
  if (formOf(tensor)?.integers === 'I4') return rowBytes('BF16', columns / INT4_GROUP);
  const microscaled = formOf(tensor)?.microscaled;
  const { blockElements } = microscaled ? MICROSCALED[microscaled] : blockTypes.MXFP4;
  return readColumns(tensor, columns) / blockElements;
}

/** How many F32 numbers follow the scales of a row group. */
export function tensorScaleCount(tensor: ModelTensor): number {
  const { hasMultiplier = false, hasDivisor = false } = formOf(tensor) ?? {};
  return Number(hasMultiplier) + Number(hasDivisor);
}

/** The form of the rows from `rowStart` on, up to the end of their row group. */
export function formAt(tensor: ModelTensor, rowStart: number): StoredForm | undefined {
  const form = formOf(tensor);
  if (!form?.hasOddHalf) return form;
  const { rowsPerSlice } = tensorRows(tensor.shape);
  return { ...form, isOdd: 2 * (rowStart % rowsPerSlice) >= rowsPerSlice };
}

/** Two tensors that alternate both read all of their bytes, in the same pieces. */
function readColumns(tensor: ModelTensor, columns: number): number {
  return formOf(tensor)?.alternating === undefined ? columns : 2 * columns;
}

/** The rows of a slice, or of a part of it that has factors, scales or a form of its own. */
export function matrixRows(tensor: ModelTensor): number {
  const { columns, rowsPerSlice } = tensorRows(tensor.shape, tensor.headRows);
  if (formOf(tensor)?.hasOddHalf) return rowsPerSlice / 2;
  const scales = tensor.source.kind === 'checkpoint' ? tensor.source.scales?.[0] : undefined;
  if (scales) return Math.min(rowsPerSlice, scales.bytes / scaleBytes(tensor, columns));
  return scalingOf(tensor)?.partRows ?? rowsPerSlice;
}

/** The bytes of the FP8 factors that go with a row group. */
export function factorBytes(tensor: ModelTensor): number {
  const scaling = scalingOf(tensor);
  if (scaling === undefined) return 0;
  const { type, rows, columns, stride } = scaling;
  const own = tensorRows(tensor.shape, tensor.headRows);
  const down = stride === undefined ? matrixRows(tensor) : own.slices * stride;
  const across = formOf(tensor)?.isTransposed ? own.rowsPerSlice : own.columns;
  const each = type === 'F8_E8M0' ? 1 : rowBytes(type, 1);
  return Math.ceil(down / rows) * Math.ceil(across / columns) * each;
}

/** Where a row of an FP8 tensor is in the matrix that its factors belong to. */
export function factorRow(tensor: ModelTensor, row: number): number {
  const { start = 0, stride = 0 } = scalingOf(tensor) ?? {};
  const rows = matrixRows(tensor);
  return start + Math.floor(row / rows) * stride + (row % rows);
}

/** Whether the rows of a matrix can only be read all together. */
export function isReadWhole(form: StoredForm | undefined): boolean {
  return form?.isTransposed === true || form?.hasHalvesApart === true;
}

/**
 * Covers every row once, in order; no group crosses from one slice into the next, or holds a part of a
 * head whose rows the GGUF has in another order, or of a transposed matrix.
 */
export function cutRowGroups(tensor: ModelTensor): RowGroup[] {
  const { columns, rowsPerSlice, slices } = tensorRows(tensor.shape, tensor.headRows);
  const bytesPerRow = sourceRowBytes(tensor, columns);
  // The blocks of a quantized source may be larger than the source, which therefore counts as F16.
  const countedPerRow = Math.max(bytesPerRow, 2 * columns);
  const { headRows = 1 } = tensor;
  const headsMax = Math.max(1, Math.floor(ROW_GROUP_BYTES_MAX / (countedPerRow * headRows)));
  const rowsMax = isReadWhole(formOf(tensor)) ? rowsPerSlice : headsMax * headRows;
  const together = matrixRows(tensor);
  const groups: RowGroup[] = [];
  const cursor = { part: 0, start: 0 };
  for (let first = 0; first < slices * rowsPerSlice; first += together) {
    for (let rowStart = first; rowStart < first + together; rowStart += rowsMax) {
      const rows = Math.min(rowsMax, first + together - rowStart);
      groups.push(rowGroupAt(tensor, rowStart, rows, cursor));
    }
  }
  return groups;
}

/** Every range of every row group lies within one of these. */
export function listRanges({ source }: ModelTensor): readonly SourceRange[] {
  if (source.kind !== 'checkpoint') return source.kind === 'gguf' ? source.parts : [];
  const scales = (source.scales ?? []).flatMap((part) => [part, part.multiplier, part.divisor]);
  const all = [...source.parts, ...scales, ...(source.scaling?.factors ?? [])];
  return all.filter((range) => range !== undefined);
}

/** All rows as one group: too large for a task, but enough to estimate its time. */
export function uncut(tensor: ModelTensor): RowGroup[] {
  const { rowsPerSlice, slices } = tensorRows(tensor.shape, tensor.headRows);
  return [rowGroupAt(tensor, 0, rowsPerSlice * slices)];
}

/** A part of a tensor, and its first byte in the tensor. It only moves on: a stack of experts has hundreds of parts. */
interface Cursor {
  part: number;
  start: number;
}

/** The rows must be of one matrix, and of a transposed one all. */
export function rowGroupAt(
  tensor: ModelTensor,
  rowStart: number,
  rows: number,
  cursor: Cursor = { part: 0, start: 0 },
): RowGroup {
  const bytesPerRow = sourceRowBytes(tensor, tensorRows(tensor.shape, tensor.headRows).columns);
  const factors = factorsOf(tensor, rowStart, rows);
  const bytes = rows * bytesPerRow;
  return {
    rowStart,
    rows,
    sourceBytes: factors.reduce((sum, range) => sum + range.bytes, bytes),
    // Unlike spreading, this reserves no spare space: a plan has up to a million of these lists.
    ranges: rangesOf(tensor, rowStart * bytesPerRow, bytes, cursor).concat(factors),
  };
}

function factorsOf(tensor: ModelTensor, rowStart: number, rows: number): readonly SourceRange[] {
  if (tensor.source.kind !== 'checkpoint') return [];
  const { scales, scaling } = tensor.source;
  if (scales !== undefined) {
    const each = scaleBytes(tensor, tensorRows(tensor.shape).columns);
    const partRows = (scales[0]?.bytes ?? 0) / each;
    const part = scales[Math.floor(rowStart / partRows)];
    assert(part !== undefined, `${tensor.name} has scales for every row`);
    const offset = part.offset + (rowStart % partRows) * each;
    const tensorScale = [part.multiplier, part.divisor].flatMap((range) => range ?? []);
    return [{ file: part.file, offset, bytes: rows * each }, ...tensorScale];
  }
  // All factors of a matrix go with each of its row groups: they are few, and so no range crosses another.
  const matrix = scaling?.stride === undefined ? Math.floor(rowStart / matrixRows(tensor)) : 0;
  const factors = scaling?.factors[matrix];
  return factors === undefined ? [] : [factors];
}

/** The source ranges that hold bytes [start, start + bytes) of the tensor's elements. */
function rangesOf(
  tensor: ModelTensor,
  start: number,
  bytes: number,
  cursor: Cursor,
): SourceRange[] {
  if (tensor.source.kind === 'generated') return [];
  const ranges: SourceRange[] = [];
  const { parts } = tensor.source;
  for (let part = parts[cursor.part]; part !== undefined; part = parts[++cursor.part]) {
    const end = cursor.start + part.bytes;
    const [from, to] = [Math.max(start, cursor.start), Math.min(start + bytes, end)];
    if (from < to) {
      ranges.push({
        file: part.file,
        offset: part.offset + (from - cursor.start),
        bytes: to - from,
      });
    }
    if (end >= start + bytes) break;
    cursor.start = end;
  }
  const found = ranges.reduce((sum, range) => sum + range.bytes, 0);
  assert(found === bytes, `the parts of ${tensor.name} hold fewer bytes than its shape`);
  return ranges;
}
