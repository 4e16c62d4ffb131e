/**
 * Converts tasks to and from their wire form, the lease.
 *
 *   Task + fragment digests ──▶ describeTask ──▶ leaseOf ──▶ Lease ──▶ readLease ──▶ Task[]   (on another machine)
 *
 * A received lease is untrusted. The receiver computes the unit ids from the parameters itself, so that no
 * result can get the wrong id, and checks every length that it will allocate.
 */

import { mostOf } from '../../../proto/peer/peer-codec.ts';
import {
  FRAGMENT_BYTES,
  type Lease,
  type LeasedExtent,
  type LeasedTask,
  type PeerId,
  type RunId,
  type SourceOrigin,
} from '../../../proto/peer/peer-messages.ts';
import { isSourceDtype } from '../checkpoint/checkpoint.ts';
import { MICROSCALED } from '../checkpoint/microscaled.ts';
import { type BlockTypeName, blockTypes, isBlockType, rowBytes } from '../gguf/block-types.ts';
import type { Sha256, UnitId } from '../ids/unit-id.ts';
import { type ChannelFactors, GRID_TYPE, isScalable } from '../importance/channel-scales.ts';
import { isRefinable, squareBytes } from '../importance/gram.ts';
import type { ModelTensor } from '../models/family.ts';
import { SPAN_STEP } from '../models/forward/with-gram.ts';
import type { StoredForm } from '../models/forward.ts';
import {
  factorBytes,
  INT4_GROUP,
  isReadWhole,
  matrixRows,
  type RowGroup,
  scaleBytes,
  scalingOf,
  sourceRowBytes,
  sourceType,
  tensorRows,
  tensorScaleCount,
} from '../models/row-groups.ts';
import { formOf, keepsRowsWhole } from '../models/stored-form.ts';
import { type TaskExtentIndex, taskExtents } from './extent-list.ts';
import { digestOf, type Extent, isMadeWithImportance, type Plan, type Task } from './plan.ts';
import { factorFields, quantizeUnit, sourceFields } from './quantize-unit.ts';

/** A task of the plan, and the extents that are asked for. */
export interface WantedTask {
  readonly task: number;
  readonly extents: readonly TaskExtentIndex[];
}

/** Everything of a lease that does not follow from the plan. */
interface LeaseTerms {
  readonly run: RunId;
  readonly sources: readonly PeerId[];
  /** Machines that may pull the results, other than the coordinator. */
  readonly assemblers: readonly PeerId[];
  /** The hub from which the peer downloads the ranges: then nobody knows their fragments yet. */
  readonly origin?: SourceOrigin;
}

export function leaseOf(tasks: readonly LeasedTask[], terms: LeaseTerms): Lease {
  // The others get the results from the coordinator.
  const assemblers = terms.assemblers.slice(0, mostOf('Lease', 'assemblers'));
  return { kind: 'lease', ...terms, assemblers, tasks };
}

/** @param fragments for each range of the task's row group, the digests of its fragments */
export function describeTask(
  plan: Plan,
  { task: index, extents: wanted }: WantedTask,
  fragments: readonly (readonly Uint8Array[])[] = [],
): LeasedTask {
  const task = plan.tasks[index];
  if (task === undefined) throw new Error(`the plan has no task ${index}`);
  const { tensor, group, extents, importance } = task;
  const leased = wanted.flatMap((at) => {
    const blocks = extents[at];
    return blocks === undefined
      ? []
      : [
          {
            unit: blocks.unit as string,
            type: blocks.type,
            bytes: blocks.bytes,
            isRefined: blocks.isRefined,
            keepsGrid: blocks.keepsGrid,
          },
        ];
  });
  const scaling = scalingOf(tensor);
  const isWeighted = leased.some(({ type }) => isMadeWithImportance(type, sourceType(tensor)));
  const isRefined = leased.some((extent) => extent.isRefined);
  return {
    task: index,
    tensor: tensor.name,
    element: sourceType(tensor),
    shape: tensor.shape,
    rowStart: group.rowStart,
    rows: group.rows,
    headRows: tensor.headRows,
    scaling,
    form: formOf(tensor),
    pieces: group.ranges.map(({ file, offset, bytes }, at) => ({
      file,
      fileDigest: digestOf(plan.fileDigests, file),
      offset,
      bytes,
      fragments: fragments[at] ?? [],
    })),
    extents: leased,
    ...(importance === undefined || !isWeighted ? {} : { importance: importance.digest }),
    moments: isRefined ? task.moments?.digest : undefined,
    gramSpan: isRefined ? task.moments?.span : undefined,
    means: isRefined ? task.means?.digest : undefined,
    headGram: isRefined ? task.headGram : undefined,
    columnFactors: task.factors?.columns?.digest,
    rowFactors: task.factors?.rows?.digest,
  };
}

// A row group has at most 8 MiB of source unless one row is longer; the widest rows known have about 2^18
// elements, and a coordinator that asks for more than this is rejected.
const SOURCE_BYTES_MAX = 64 * 1024 * 1024;
const RESULT_BYTES_MAX = 256 * 1024 * 1024;
// Enough for an input of 65 536 columns; the widest known has 53 248.
const GRAM_BYTES_MAX = 2 ** 30;
// The kernels read a row that has a form whole.
const FORM_COLUMNS_MAX = 2 ** 20;

// Their factors and weights are pulled whole.
const CHANNELS_MAX = 2 ** 20;

/** An invalid lease; its sender is broken or hostile. */
export class BadLease extends Error {
  override readonly name = 'BadLease';
}

/**
 * The tasks that a lease asks for; their importance, factors and Gram matrices have no values yet.
 * @throws BadLease if lengths, types and unit ids contradict each other
 */
export function readLease(lease: Lease, sha256: Sha256): Task[] {
  const pieces = lease.tasks.flatMap((task) => task.pieces);
  const extents = lease.tasks.flatMap((task) => task.extents);
  demand(lease.tasks.length > 0, 'no tasks');
  demand(extents.length <= mostOf('LeaseAnswer', 'made'), 'too many extents');
  demand(sumBytes(pieces) <= SOURCE_BYTES_MAX, 'too many source bytes');
  demand(sumBytes(extents) <= RESULT_BYTES_MAX, 'too many result bytes');
  return lease.tasks.map((task) => readTask(task, lease.origin !== undefined, sha256));
}

function sumBytes(parts: readonly { readonly bytes: number }[]): number {
  return parts.reduce((sum, { bytes }) => sum + bytes, 0);
}

function readTask(leased: LeasedTask, hasOrigin: boolean, sha256: Sha256): Task {
  const element = blockTypeOf(leased.element);
  demand(leased.shape.length >= 1, 'no shape');
  const { columns, rowsPerSlice, slices } = tensorRows(leased.shape, leased.headRows);
  demand(leased.rows >= 1, 'no rows');
  const slice = Math.floor(leased.rowStart / rowsPerSlice);
  const last = leased.rowStart + leased.rows - 1;
  demand(slice < slices && Math.floor(last / rowsPerSlice) === slice, 'rows beyond their slice');
  demand(columns % blockTypes[element].blockElements === 0, 'rows that are not whole blocks');
  const { headRows } = leased;
  const tensor: ModelTensor = {
    name: leased.tensor,
    shape: leased.shape,
    keepF32: false,
    headRows,
    source: sourceOf(element, leased),
  };
  const together = matrixRows(tensor);
  demand((leased.rowStart % together) + leased.rows <= together, 'rows beyond their factors');
  demand(hasValidForm(leased, columns, rowsPerSlice), 'a form that does not fit its rows');
  demand(hasValidStride(leased, columns, rowsPerSlice), 'matrices that overlap');
  const sourceBytes =
    leased.rows * (sourceRowBytes(tensor, columns) + scaleBytes(tensor, columns)) +
    factorBytes(tensor) +
    tensorScaleCount(tensor) * Float32Array.BYTES_PER_ELEMENT;
  demand(
    headRows === undefined || hasWholeHeads(leased, headRows),
    'rows that are not whole heads',
  );
  for (const { offset, bytes, fragments } of leased.pieces) {
    demand(offset <= Number.MAX_SAFE_INTEGER - bytes, 'a piece that ends above 2^53');
    // A lease with an origin has no fragments for pieces that the worker downloads.
    const isBare = hasOrigin && fragments.length === 0;
    demand(
      isBare || fragments.length === Math.ceil(bytes / FRAGMENT_BYTES),
      'fragments for other bytes',
    );
  }
  demand(sumBytes(leased.pieces) === sourceBytes, 'pieces whose length does not match the rows');
  const group: RowGroup = {
    rowStart: leased.rowStart,
    rows: leased.rows,
    ranges: leased.pieces.map(({ file, offset, bytes }) => ({ file, offset, bytes })),
    sourceBytes,
  };
  const factors = factorsOf(leased);
  demand(!factors || Math.max(columns, rowsPerSlice) <= CHANNELS_MAX, 'too many scaled channels');
  demand(!leased.importance || columns <= CHANNELS_MAX, 'too many weighted columns');
  demand(!factors || isScalable(element), 'quantized blocks that are scaled');
  const extents = extentsOf(leased, tensor, sha256);
  demand(extents.length > 0, 'no extents');
  const importance =
    leased.importance === undefined
      ? {}
      : { importance: { digest: leased.importance, values: new Float32Array(0) } };
  return {
    tensor,
    group,
    columns,
    extents: taskExtents(extents),
    memoryBytes: sourceBytes + sumBytes(extents),
    ...importance,
    ...(factors && { factors }),
    moments: leased.moments && { digest: leased.moments, span: leased.gramSpan },
    ...(leased.means && { means: { digest: leased.means, values: new Float32Array(0) } }),
    ...(leased.headGram && { headGram: leased.headGram }),
  };
}

function factorsOf({ columnFactors, rowFactors }: LeasedTask): ChannelFactors | undefined {
  const [columns, rows] = [columnFactors, rowFactors].map(
    (digest) => digest && { digest, values: new Float32Array(0) },
  );
  return (columns ?? rows) && { columns, rows };
}

function extentsOf(leased: LeasedTask, tensor: ModelTensor, sha256: Sha256): Extent[] {
  const inputs = [...sourceFields(tensor, leased.pieces), ...factorFields(factorsOf(leased))];
  const { moments, means, gramSpan, headGram, headRows } = leased;
  const { columns, rowsPerSlice, slices } = tensorRows(leased.shape, headRows);
  const element = sourceType(tensor);
  demand((gramSpan ?? 0) % SPAN_STEP === 0, 'a span that cuts through blocks');
  demand(
    !moments || squareBytes(columns, gramSpan) <= GRAM_BYTES_MAX,
    'too many bytes of Gram matrices',
  );
  demand(!means || (leased.importance !== undefined && !moments), 'means that make no Gram matrix');
  if (headGram !== undefined) {
    const isMatrix = slices === 1 && rowsPerSlice <= CHANNELS_MAX;
    demand(isMatrix && rowsPerSlice % headGram.width === 0, 'heads that do not fit the rows');
  }
  return leased.extents.map((extent) => {
    const { isRefined, keepsGrid } = extent;
    const type = blockTypeOf(extent.type);
    demand(
      !isRefined || ((moments ?? means) !== undefined && isRefinable(type)),
      'blocks that cannot be refined',
    );
    demand(!keepsGrid || type === GRID_TYPE, 'blocks that cannot keep a grid');
    const isWeighted = leased.importance !== undefined && isMadeWithImportance(type, element);
    const unit = quantizeUnit(sha256, {
      tensor: leased.tensor,
      group: leased,
      columns,
      type,
      inputs,
      headRows,
      ...(isWeighted ? { importance: leased.importance } : {}),
      ...(isRefined && { moments, means }),
      headGram,
      keepsGrid,
    });
    checkExtent(extent, unit, leased.rows * rowBytes(type, columns), columns, type);
    return {
      unit,
      type,
      isRefined,
      ...(keepsGrid && { keepsGrid }),
      bytes: extent.bytes,
      placements: [],
    };
  });
}

function sourceOf(
  element: BlockTypeName,
  { scaling, form: declared }: LeasedTask,
): ModelTensor['source'] {
  // peer.proto lets only the known values through.
  const form = declared as StoredForm | undefined;
  if (scaling === undefined) return { kind: 'checkpoint', dtype: element, parts: [], form };
  const { type } = scaling;
  demand(isSourceDtype(type) || type === 'F8_E8M0', 'factors of an unknown type');
  demand(element === 'BF16', 'FP8 values that are not read as BF16');
  return {
    kind: 'checkpoint',
    dtype: element,
    parts: [],
    scaling: { ...scaling, type, factors: [] },
    form,
  };
}

/** Only unquantized rows can be reordered. */
function hasWholeHeads({ element, rowStart, rows }: LeasedTask, headRows: number): boolean {
  return (
    isSourceDtype(element) &&
    headRows % 2 === 0 &&
    rowStart % headRows === 0 &&
    rows % headRows === 0
  );
}

function hasValidStride(
  { scaling, form }: LeasedTask,
  columns: number,
  rowsPerSlice: number,
): boolean {
  if (scaling === undefined) return true;
  const { stride, start = 0, partRows } = scaling;
  if (stride === undefined) return scaling.start === undefined && !form?.isTransposed;
  return partRows === undefined && start + (form?.isTransposed ? columns : rowsPerSlice) <= stride;
}

/** As the kernels want it (kernels/layer/stored-rows.cpp). */
function hasValidForm(leased: LeasedTask, columns: number, rowsPerSlice: number): boolean {
  const form = leased.form as StoredForm | undefined;
  if (form === undefined) return true;
  if (columns > FORM_COLUMNS_MAX || !hasValidRows(form, leased, rowsPerSlice)) return false;
  if ((form.hasMultiplier || form.hasDivisor) && form.microscaled !== 'NVFP4') return false;
  if (form.hasHalvesApart || form.integers) return isValidAlone(leased, columns);
  const { alternating, groups, run = 0 } = form;
  if (groups !== undefined && columns % (groups * run) !== 0) return false;
  if (form.hasScalesApart || form.microscaled) return hasValidScales(form, leased, columns);
  return isSourceDtype(leased.element) && !(leased.scaling && alternating);
}

function hasValidRows(
  form: StoredForm,
  { headRows, rows }: LeasedTask,
  rowsPerSlice: number,
): boolean {
  const { alternating, hasOddHalf, isTransposed, microscaled } = form;
  if ((headRows !== undefined && !microscaled) || !hasValidAlternation(form)) return false;
  if (isReadWhole(form) && rows !== rowsPerSlice) return false;
  return !hasOddHalf || (alternating === 'rows' && !isTransposed && rowsPerSlice % 2 === 0);
}

function hasValidScales(
  form: StoredForm,
  { element, scaling }: LeasedTask,
  columns: number,
): boolean {
  const { hasScalesApart, microscaled, groups } = form;
  if (!hasScalesApart || scaling !== undefined || !keepsRowsWhole(form)) return false;
  if (microscaled === undefined) return element === 'MXFP4' && !groups;
  return element === 'BF16' && columns % MICROSCALED[microscaled].blockElements === 0;
}

function hasValidAlternation({
  alternating,
  isOdd,
  isTransposed,
}: NonNullable<LeasedTask['form']>): boolean {
  return alternating ? alternating !== 'halves' || isTransposed === true : !isOdd;
}

/** Halves and INT4 combine with no other step. */
function isValidAlone({ form = {}, element, scaling }: LeasedTask, columns: number): boolean {
  const steps = Object.values(form).filter(Boolean).length;
  if (scaling !== undefined) return false;
  if (form.hasHalvesApart) return steps === 1 && isSourceDtype(element) && columns % 2 === 0;
  return steps === 2 && !!form.hasScalesApart && element === 'BF16' && columns % INT4_GROUP === 0;
}

function checkExtent(
  extent: LeasedExtent,
  unit: UnitId,
  bytes: number,
  columns: number,
  type: BlockTypeName,
): void {
  demand(columns % blockTypes[type].blockElements === 0, 'rows that are not whole blocks');
  demand(extent.bytes === bytes, 'an extent whose length does not match its rows');
  demand(extent.unit === unit, 'a unit id that does not match its parameters');
}

function blockTypeOf(name: string): BlockTypeName {
  demand(isBlockType(name), 'an unknown block type');
  return name;
}

function demand(condition: boolean, why: string): asserts condition {
  if (!condition) throw new BadLease(why);
}
