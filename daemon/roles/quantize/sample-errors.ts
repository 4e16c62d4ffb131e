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
import { numberBytes } from '../../core/importance/weights.ts';
import type { TensorErrors } from '../../core/mix/choose-mix.ts';
import { ErrorSums, RUN_ROWS, sampleOf, weighingOf } from '../../core/mix/errors.ts';
import type { FreeTensor } from '../../core/mix/targets.ts';
import { tensorRows } from '../../core/models/row-groups.ts';
import { PROBE_TYPE } from '../../core/score/passes.ts';
import type { ErrorsJob, Kernels, Source } from '../../ports/index.ts';
import { mapConcurrently } from '../../util/concurrently.ts';
import { TaskRunner } from './task-runner.ts';

interface Sampled extends Pick<FreeTensor, 'tensor' | 'importance' | 'types'> {
  readonly scaling?: TensorScaling | undefined;
}

type Sample = Omit<ErrorsJob, 'type' | 'blocks' | 'scales' | 'sums'>;

interface Rounding {
  readonly type: BlockTypeName;
  readonly keepsGrid?: boolean;
  readonly sums: ErrorSums;
  /** Set if the type cannot hold the numbers. */
  hasFailed?: true;
}

interface Channels {
  readonly weights?: Float32Array | undefined;
  /** The factors by which the columns are multiplied before they are rounded. */
  readonly scales?: Digested | undefined;
}

/** @throws FaultError if the source cannot be read, or has a number that is not finite */
export async function sampleErrors(
  { tensor, importance, types, scaling }: Sampled,
  { source, kernels }: { readonly source: Pick<Source, 'read'>; readonly kernels: Kernels },
  signal: AbortSignal,
): Promise<TensorErrors> {
  const { columns, rowsPerSlice } = tensorRows(tensor.shape);
  const producer = new TaskRunner(kernels);
  const probe: Rounding = { type: PROBE_TYPE, sums: new ErrorSums() };
  const grid: Rounding = { type: GRID_TYPE, keepsGrid: true, sums: new ErrorSums() };
  const candidates = types.map((type): Rounding => ({ type, sums: new ErrorSums() }));
  const weighted = candidates.filter(({ type }) => usesImportance(type));
  const unweighted = candidates.filter(({ type }) => !usesImportance(type));
  // The runs of one matrix have the same importance, so one job rounds them all.
  const runs = Map.groupBy(await readRuns(tensor, producer, source, signal), ({ rowStart }) =>
    Math.floor(rowStart / rowsPerSlice),
  );
  const rounding = [...runs].flatMap(([slice, parts]) => {
    const rows = new Float32Array(joinBytes(parts.map(({ bytes }) => bytes)).buffer);
    const weights = sliceOf(importance, slice)?.weights;
    // The factor of a row changes no relative error.
    const scales = scaling?.of(slice).columns;
    const sample = {
      source: rows,
      rows: rows.length / columns,
      columns,
      ...weighingOf(weights, columns),
    };
    return [
      round(sample, [probe, grid], {}, kernels),
      round(sample, weighted, { weights, scales }, kernels),
      round(sample, unweighted, { scales }, kernels),
    ];
  });
  await kernels.sumErrors((await Promise.all(rounding)).flat());
  const errors = candidates.map(
    ({ type, sums, hasFailed }) => [type, hasFailed ? Infinity : sums.error] as const,
  );
  return { probe: probe.sums.error, types: new Map(errors), grid: grid.sums.error };
}

/** The sampled rows as binary32. */
function readRuns(
  tensor: Sampled['tensor'],
  producer: TaskRunner,
  source: Pick<Source, 'read'>,
  signal: AbortSignal,
): Promise<{ readonly rowStart: number; readonly bytes: Uint8Array }[]> {
  const { columns } = tensorRows(tensor.shape);
  const groups = sampleOf(tensor);
  // The group of a transposed matrix has all its rows.
  const atATime = groups.some(({ rows }) => rows > RUN_ROWS) ? 1 : groups.length;
  return mapConcurrently(groups, atATime, async (group) => {
    const numbers = await producer.numbers(tensor, group, source, signal);
    return { rowStart: group.rowStart, bytes: numberBytes(numbers.slice(0, RUN_ROWS * columns)) };
  });
}

/** Quantizes the sample to all these types in one job, which costs the host far less than a job for each. */
async function round(
  sample: Sample,
  roundings: readonly Rounding[],
  channels: Channels,
  kernels: Kernels,
): Promise<ErrorsJob[]> {
  if (roundings.length === 0) return [];
  const { source, rows, columns } = sample;
  const { weights, scales } = channels;
  const targets = roundings.map(({ type, keepsGrid, sums }) => {
    const into = new Uint8Array(rows * rowBytes(type, columns));
    return { type: blockTypes[type].id, keepsGrid, into, sums: sums.bytes };
  });
  const result = await kernels.quantize({
    source: new Uint8Array(source.buffer),
    element: 'F32',
    rows,
    columns,
    importance: weights,
    ...(scales &&
      scaledJob({ columns: scales }, { group: { rows, rowStart: 0 }, columns }, weights)),
    targets,
  });
  if (result.ok) {
    return targets.map(({ type, into: blocks, sums }) => {
      return { ...sample, type, blocks, scales: scales?.values, sums };
    });
  }
  // Without a target, the scaled numbers themselves are not finite.
  const failed = roundings.filter((_, at) => at === (result.target ?? at));
  for (const each of failed) each.hasFailed = true;
  const others = roundings.filter((each) => !failed.includes(each));
  return await round(sample, others, channels, kernels);
}
