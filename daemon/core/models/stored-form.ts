/**
 * Describes how the rows of a checkpoint's tensor differ from those in the GGUF.
 *
 *   a family's table ──▶ StoredForm ──▶ row groups, unit ids, leases ──▶ kernels/layer/stored-rows.h
 *
 * The kernels undo it whenever they read rows, for blocks and for a forward pass alike, so nothing is converted
 * on disk first.
 */

import { FaultError } from '../../../proto/fault.ts';
import { assert } from '../../util/assert.ts';
import type { SourceRange } from '../checkpoint/checkpoint.ts';
import { checkpointFaults } from '../checkpoint/faults.ts';
import type { BlockTypeName } from '../gguf/block-types.ts';
import type { ModelTensor } from './family.ts';
import type { Scaling, StoredForm } from './forward.ts';

/** A task reads a matrix whole if it is transposed or in halves. The largest, of gpt-oss in F32, has 63.3 MiB. */
export const WHOLE_BYTES_MAX: number = 64 * 1024 * 1024;

export function formOf({ source }: ModelTensor): StoredForm | undefined {
  return source.kind === 'checkpoint' ? source.form : undefined;
}

/** How a forward pass reads a tensor. Integers, such as the numbers of experts, are widened to F32. */
export function asWeight(source: Extract<ModelTensor['source'], { kind: 'checkpoint' }>): {
  readonly dtype: BlockTypeName;
  readonly form?: StoredForm;
  readonly scaling?: Scaling;
} {
  const { dtype, form } = source;
  if (dtype === 'I32' || dtype === 'I64') return { dtype: 'F32', form: { integers: dtype } };
  if (source.scaling === undefined) return { dtype, form };
  const { factors: _factors, partRows: _partRows, ...scaling } = source.scaling;
  return { dtype, form, scaling };
}

/** Adds to the form that the tensor has, except for steps that the program which saved it has done. */
export function withForm(tensor: ModelTensor, form: StoredForm): ModelTensor {
  const { source } = tensor;
  assert(source.kind === 'checkpoint', `${tensor.name} is not of a checkpoint`);
  if (source.form?.microscaled && !keepsRowsWhole(form)) refusePacked(tensor);
  const { isPlusOne, isTransposed, isSplit } = source.parts[0]?.saved ?? {};
  const done = [
    ...(isPlusOne && form.change === 'plus-one' ? ['change'] : []),
    ...(isTransposed ? ['isTransposed'] : []),
    ...(isSplit ? ['alternating', 'isOdd'] : []),
  ];
  const steps = Object.entries({ ...source.form, ...form }).filter(([key]) => !done.includes(key));
  const parts = source.parts.filter(
    (_, at) => !(isSplit && form.alternating) || at === (form.isOdd ? 1 : 0),
  );
  const left = steps.length === 0 ? undefined : Object.fromEntries(steps);
  return { ...tensor, source: { ...source, parts, form: left } };
}

/** Whether a form suits rows whose scales are apart: those are decoded one whole row at a time. */
export function keepsRowsWhole(form: StoredForm): boolean {
  const { isTransposed, isReversed, hasHalvesApart, alternating, integers, change } = form;
  return !(
    isTransposed ||
    isReversed ||
    hasHalvesApart ||
    integers ||
    change ||
    alternating === 'columns'
  );
}

function refusePacked(tensor: ModelTensor): never {
  const why = `${formOf(tensor)?.microscaled}, in a matrix that the GGUF has in another layout`;
  throw new FaultError(checkpointFaults.dtypeUnsupported, { tensor: tensor.name, why });
}

/** A stack of matrices, each with its even rows first, then the odd ones. Both halves read all of its bytes. */
export function withOddHalf(tensor: ModelTensor): ModelTensor {
  const [, , matrices = 1] = tensor.shape;
  const { source } = withForm(tensor, { alternating: 'rows', hasOddHalf: true });
  assert(source.kind === 'checkpoint' && !source.scaling, `${tensor.name} has no whole rows`);
  const twice = <Range extends SourceRange>(ranges: readonly Range[]): Range[] =>
    ranges
      .flatMap((range) => cutEvenly(range, matrices / ranges.length))
      .flatMap((matrix) => [matrix, matrix]);
  const scales = source.scales && twice(source.scales);
  return { ...tensor, source: { ...source, parts: twice(source.parts), scales } };
}

export function cutEvenly<Range extends SourceRange>(whole: Range, length: number): Range[] {
  const bytes = whole.bytes / length;
  return Array.from({ length }, (_, at) => ({
    ...whole,
    offset: whole.offset + at * bytes,
    bytes,
  }));
}

/**
 * Takes `rows` rows, from `start` on, out of every `stride` rows of a matrix: each run becomes a matrix.
 */
export function cutOut(
  tensor: ModelTensor,
  { start, rows, stride }: Record<'start' | 'rows' | 'stride', number>,
): ModelTensor {
  const { source, shape } = tensor;
  const [columns = 1, all = 1] = shape;
  assert(source.kind === 'checkpoint', `${tensor.name} is not of a checkpoint`);
  const [whole, ...more] = source.parts;
  assert(whole !== undefined && more.length === 0, `${tensor.name} has several parts`);
  const runsOf = <Range extends SourceRange>(range: Range): Range[] => {
    const rowBytes = range.bytes / all;
    return Array.from({ length: all / stride }, (_, run) => {
      const offset = range.offset + (start + run * stride) * rowBytes;
      return { ...range, offset, bytes: rows * rowBytes };
    });
  };
  const parts = runsOf(whole);
  const scales = source.scales?.flatMap(runsOf);
  const scaling = source.scaling && { ...source.scaling, start, stride };
  const cut = parts.length === 1 ? [columns, rows] : [columns, rows, parts.length];
  return { ...tensor, shape: cut, source: { ...source, parts, scaling, scales } };
}

/**
 * A matrix whose rows are cut into equal runs and taken in another order. That needs no form: each run is
 * a part of its own.
 * @param order the source run for each position
 * @param runs of the source, if `order` takes only some of them
 * @returns undefined if it is FP8, and a block crosses from one run into the next
 */
export function withRuns(
  tensor: ModelTensor,
  order: readonly number[],
  runs = order.length,
): ModelTensor | undefined {
  const { source } = tensor;
  assert(source.kind === 'checkpoint', `${tensor.name} is not of a checkpoint`);
  const cut = <Range extends SourceRange>(whole: Range): Range[] => {
    const bytes = whole.bytes / runs;
    return order.map((run) => ({ ...whole, offset: whole.offset + run * bytes, bytes }));
  };
  const parts = source.parts.flatMap(cut);
  const [, rows = 1] = tensor.shape;
  const partRows = rows / runs;
  const shape = tensor.shape.with(1, partRows * order.length);
  if (source.scaling === undefined || source.scaling.rows >= rows) {
    return { ...tensor, shape, source: { ...source, parts, scales: source.scales?.flatMap(cut) } };
  }
  if (partRows % source.scaling.rows !== 0) return undefined;
  const scaling = { ...source.scaling, partRows, factors: source.scaling.factors.flatMap(cut) };
  return { ...tensor, shape, source: { ...source, parts, scaling } };
}
