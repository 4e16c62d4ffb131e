/**
 * Quantizes a few rows of a tensor to each type, and compares them with the source.
 *
 *   core/mix/errors.ts says which rows ──▶ binary32 ──▶ blocks of each type ──▶ binary32 ──▶ TensorErrors
 */

import { joinBytes } from '../../../proto/encoding/bytes.ts';
import type { Method } from '../../../proto/requests/requests.ts';
import { type BlockTypeName, blockTypes, rowBytes } from '../../core/gguf/block-types.ts';
import {
  type Digested,
  GRID_TYPE,
  scaledJob,
  type TensorScaling,
} from '../../core/importance/channel-scales.ts';
import { sliceOf, usesImportance } from '../../core/importance/importance.ts';
import { ErrorSums, RUN_ROWS, sampleOf, weighingOf } from '../../core/mix/errors.ts';
import type { TensorErrors } from '../../core/mix/finalists.ts';
import type { FreeTensor } from '../../core/mix/targets.ts';
import { tensorRows } from '../../core/models/row-groups.ts';
import { PROBE_TYPE } from '../../core/score/passes.ts';
import type { Kernels, Source } from '../../ports/index.ts';
import { TaskRunner } from './task-runner.ts';

interface Sampled extends Pick<FreeTensor, 'tensor' | 'importance' | 'types'> {
  /** With method 2 the error of keeping a grid is among the results. */
  readonly method?: Method | undefined;
  readonly scaling?: TensorScaling | undefined;
}

/** @throws FaultError if the source cannot be read, or has a number that is not finite */
export async function sampleErrors(
  { tensor, importance, types, method, scaling }: Sampled,
  { source, kernels }: { readonly source: Pick<Source, 'read'>; readonly kernels: Kernels },
  signal: AbortSignal,
): Promise<TensorErrors> {
  const { columns, rowsPerSlice } = tensorRows(tensor.shape);
  const producer = new TaskRunner(kernels);
  const [probe, grid] = [new ErrorSums(), new ErrorSums()];
  const sums = new Map(types.map((type) => [type, new ErrorSums()]));
  const unable = new Set<BlockTypeName>();
  // The runs of one matrix have the same importance, so one job rounds them all.
  const runs = new Map<number, Float32Array[]>();
  for (const group of sampleOf(tensor)) {
    const slice = Math.floor(group.rowStart / rowsPerSlice);
    const numbers = await producer.numbers(tensor, group, source, signal);
    runs.set(slice, [...(runs.get(slice) ?? []), numbers.slice(0, RUN_ROWS * columns)]);
  }
  for (const [slice, parts] of runs) {
    const rows = new Float32Array(
      joinBytes(parts.map(({ buffer }) => new Uint8Array(buffer))).buffer,
    );
    const weights = sliceOf(importance, slice)?.weights;
    // The factor of a row changes no relative error.
    const scales = scaling?.of(slice).columns;
    const [plain, kept, ...rounded] = await Promise.all([
      roundedTo(PROBE_TYPE, { rows, columns }, kernels),
      method && roundedTo(GRID_TYPE, { rows, columns, keepsGrid: true }, kernels),
      ...types.map((type) => roundedTo(type, { rows, columns, weights, scales }, kernels)),
    ]);
    const weighing = weighingOf(weights, columns);
    if (plain !== undefined) probe.add(rows, plain, weighing);
    if (kept !== undefined) grid.add(rows, kept, weighing);
    for (const [at, type] of types.entries()) {
      const numbers = rounded[at];
      if (numbers === undefined) unable.add(type);
      else sums.get(type)?.add(rows, numbers, weighing);
    }
  }
  const errors = [...sums].map(
    ([type, { error }]) => [type, unable.has(type) ? Infinity : error] as const,
  );
  return { probe: probe.error, types: new Map(errors), ...(method && { grid: grid.error }) };
}

interface Rounding {
  readonly rows: Float32Array;
  readonly columns: number;
  readonly weights?: Float32Array;
  /** Of the columns while they are rounded. */
  readonly scales?: Digested;
  readonly keepsGrid?: boolean;
}

/** Undefined if the type cannot hold the numbers. */
async function roundedTo(
  type: BlockTypeName,
  of: Rounding,
  kernels: Kernels,
): Promise<Float32Array | undefined> {
  const { columns, scales, keepsGrid } = of;
  const importance = usesImportance(type) ? of.weights : undefined;
  const shape = { rows: of.rows.length / columns, columns };
  const blocks = new Uint8Array(shape.rows * rowBytes(type, columns));
  const made = await kernels.quantize({
    ...shape,
    source: new Uint8Array(of.rows.buffer, of.rows.byteOffset, of.rows.byteLength),
    element: 'F32',
    importance,
    ...(scales &&
      scaledJob({ columns: scales }, { group: { ...shape, rowStart: 0 }, columns }, importance)),
    targets: [{ type: blockTypes[type].id, keepsGrid, into: blocks }],
  });
  if (!made.ok) return undefined;
  const rounded = new Float32Array(of.rows.length);
  const targets = [{ type: blockTypes.F32.id, into: new Uint8Array(rounded.buffer) }];
  await kernels.quantize({ ...shape, source: blocks, element: type, targets });
  if (scales !== undefined) divideColumns(rounded, columns, scales.values);
  return rounded;
}

function divideColumns(rows: Float32Array, columns: number, scales: Float32Array): void {
  for (let start = 0; start < rows.length; start += columns) {
    for (let column = 0; column < columns; column++)
      rows[start + column] = (rows[start + column] ?? 0) / (scales[column] ?? 1);
  }
}
