/**
 * Quantizes a few rows of a tensor to each type, and compares them with the source.
 *
 *   core/mix/errors.ts says which rows ──▶ binary32 ──▶ blocks of each type ──▶ TensorErrors
 */

import { joinBytes } from '../../../proto/encoding/bytes.ts';
import { type BlockTypeName, blockTypes, rowBytes } from '../../core/gguf/block-types.ts';
import {
  type Digested,
  GRID_TYPE,
  scaledJob,
  type TensorScaling,
} from '../../core/importance/channel-scales.ts';
import { sliceOf, usesImportance } from '../../core/importance/importance.ts';
import type { TensorErrors } from '../../core/mix/choose-mix.ts';
import { ErrorSums, RUN_ROWS, sampleOf, weighingOf } from '../../core/mix/errors.ts';
import type { FreeTensor } from '../../core/mix/targets.ts';
import { tensorRows } from '../../core/models/row-groups.ts';
import { PROBE_TYPE } from '../../core/score/passes.ts';
import type { ErrorsJob, Kernels, Source } from '../../ports/index.ts';
import { TaskRunner } from './task-runner.ts';

interface Sampled extends Pick<FreeTensor, 'tensor' | 'importance' | 'types'> {
  readonly scaling?: TensorScaling | undefined;
}

/** @throws FaultError if the source cannot be read, or has a number that is not finite */
export async function sampleErrors(
  { tensor, importance, types, scaling }: Sampled,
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
    const sample = {
      source: rows,
      rows: rows.length / columns,
      columns,
      ...weighingOf(weights, columns),
    };
    await Promise.all([
      addErrors(probe, sample, { type: PROBE_TYPE }, kernels),
      addErrors(grid, sample, { type: GRID_TYPE, keepsGrid: true }, kernels),
      ...[...sums].map(async ([type, own]) => {
        if (!(await addErrors(own, sample, { type, weights, scales }, kernels))) unable.add(type);
      }),
    ]);
  }
  const errors = [...sums].map(
    ([type, { error }]) => [type, unable.has(type) ? Infinity : error] as const,
  );
  return { probe: probe.error, types: new Map(errors), grid: grid.error };
}

interface Rounding {
  readonly type: BlockTypeName;
  readonly weights?: Float32Array;
  /** Of the columns while they are rounded. */
  readonly scales?: Digested;
  readonly keepsGrid?: boolean;
}

/** @returns false if the type cannot hold the numbers */
async function addErrors(
  sums: ErrorSums,
  sample: Omit<ErrorsJob, 'type' | 'blocks' | 'scales' | 'sums'>,
  rounding: Rounding,
  kernels: Kernels,
): Promise<boolean> {
  const { source, rows, columns } = sample;
  const { scales, keepsGrid } = rounding;
  const type = blockTypes[rounding.type].id;
  const importance = usesImportance(rounding.type) ? rounding.weights : undefined;
  const blocks = new Uint8Array(rows * rowBytes(rounding.type, columns));
  const { ok } = await kernels.quantize({
    source: new Uint8Array(source.buffer),
    element: 'F32',
    rows,
    columns,
    importance,
    ...(scales &&
      scaledJob({ columns: scales }, { group: { rows, rowStart: 0 }, columns }, importance)),
    targets: [{ type, keepsGrid, into: blocks }],
  });
  if (ok)
    await kernels.sumErrors({ ...sample, type, blocks, scales: scales?.values, sums: sums.bytes });
  return ok;
}
