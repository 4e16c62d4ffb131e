/** Refuses a SOURCE that FILE was not quantized from. It reads only a few rows, so it runs before any download. */

import { shellWord } from '../../../proto/encoding/escape.ts';
import { FaultError } from '../../../proto/fault.ts';
import { HUB_PREFIX } from '../../../proto/hub-name.ts';
import type { TuneRequest } from '../../../proto/requests/requests.ts';
import type { Model, ModelTensor } from '../../core/models/family.ts';
import { rowGroupAt, tensorRows } from '../../core/models/row-groups.ts';
import { tuneFaults } from '../../core/tune/faults.ts';
import { scaledDistance } from '../../core/tune/scaled-distance.ts';
import {
  isSameNorm,
  isSwapped,
  judgeTeacher,
  planNormSample,
  planSamples,
  type Sample,
} from '../../core/tune/teacher.ts';
import { TaskRunner } from '../quantize/task-runner.ts';
import type { TuneRun } from './tune-ports.ts';

// Larger samples would only take longer.
const COMPARED_ROWS = 32;
const COMPARED_COLUMNS = 512;

/** @throws FaultError QD-5312, QD-5324 */
export async function checkTeacher(run: TuneRun, file: Model, source: Model): Promise<void> {
  if (isSwapped(file, source))
    throw new FaultError(tuneFaults.swapped, { hint: swapHint(run.request) });
  const samples = planSamples(file, source);
  const quantized = await readSamples(run, 'file', samples);
  const originals = await readSamples(run, 'source', samples);
  const comparisons = samples.map((sample, at) => ({
    tensor: sample.file,
    distance: scaledDistance(quantized[at] ?? [], originals[at] ?? []),
  }));
  const text = judgeTeacher(run.file.name, comparisons, await hasOtherNorm(run, file, source));
  if (text !== undefined) run.report({ type: 'notice', text });
}

async function hasOtherNorm(run: TuneRun, file: Model, source: Model): Promise<boolean> {
  const sample = planNormSample(file, source);
  if (sample === undefined) return false;
  const [own] = (await readSamples(run, 'file', [sample])).flat();
  const [original] = (await readSamples(run, 'source', [sample])).flat();
  return own !== undefined && original !== undefined && !isSameNorm(own, original);
}

export function swapHint({ source, file, out }: TuneRequest): string {
  const typed = source.startsWith(HUB_PREFIX) ? source.slice(HUB_PREFIX.length) : source;
  const words = [file.given, typed, '--out', out].map((word) => shellWord(word));
  return `the original model comes first: quantd tune ${words.join(' ')}`;
}

function readSamples(
  run: TuneRun,
  side: 'file' | 'source',
  samples: readonly Sample[],
): Promise<Float32Array[][]> {
  const runner = new TaskRunner(run.ports.kernels);
  return run[side].use(async (open) => {
    // Reading from the hub directly stores nothing, but merged weights have to be computed.
    const reader = open.merged ? open : (open.remote ?? open);
    const matrices: Float32Array[][] = [];
    for (const { [side]: tensor, rows } of samples) {
      const numbers = await runner.numbers(tensor, rowGroupAt(tensor, 0, rows), reader, run.drain);
      matrices.push(cropRows(tensor, numbers));
    }
    return matrices;
  }, false);
}

/** Returns the top left corner of a matrix, with its rows in GGUF order. */
function cropRows({ shape, headRows }: ModelTensor, numbers: Float32Array): Float32Array[] {
  const { columns } = tensorRows(shape);
  return Array.from({ length: Math.min(COMPARED_ROWS, numbers.length / columns) }, (_, row) => {
    const start = columns * (headRows === undefined ? row : checkpointRow(row, headRows));
    return numbers.slice(start, start + Math.min(COMPARED_COLUMNS, columns));
  });
}

/** A GGUF interleaves the two halves of each head. */
function checkpointRow(row: number, headRows: number): number {
  const inHead = row % headRows;
  return row - inHead + (inHead >> 1) + (inHead % 2) * (headRows / 2);
}
