/**
 * Builds the layers of each kind of pass. Those of a score end in a head that lists numbers for each token.
 *
 *   source: layers ──▶ last norm ──▶ the reference ─┐ × the source's output matrix
 *   file:   layers ──▶ last norm ───────────────────┴─▶ compare ──▶ four numbers per token (figures.ts)
 */

import { FaultError } from '../../../proto/fault.ts';
import { assert } from '../../util/assert.ts';
import { GROUP_CHUNKS } from '../calibration/chunks.ts';
import { SUM_BYTES } from '../importance/statistics.ts';
import { forwardOf, normalizeTensors, tensorsOf } from '../models/families.ts';
import type { ModelTensor } from '../models/family.ts';
import { modelFaults } from '../models/faults.ts';
import { decodeDescription } from '../models/forward/description.ts';
import { countedOf, type MeasuredModel, measuredModel } from '../models/forward/measured-model.ts';
import type {
  Forward,
  Layer,
  Operation,
  Statistic,
  TensorName,
  Weight,
} from '../models/forward.ts';
import { COMPARE_NUMBERS } from './figures.ts';
import { peakList } from './peaks.ts';
import {
  inIntegers,
  PROBE_PRECISION,
  roundingInput,
  SCORE_PRECISION,
  withProbeGain,
  withWeights,
} from './precision.ts';

/**
 * In a file's pass, the prefix of the names of the source's tensor and files. No path inside a source starts
 * with it.
 */
export const OF_SOURCE = '/source/';

/** What a probe rounds its tensors to, without importance: it is quick, and fits all rows. */
export const PROBE_TYPE = 'Q4_0';

/** All that a machine needs to run layers. */
export interface Pass {
  readonly forward: Forward;
  readonly model: MeasuredModel;
  /** By name. */
  readonly tensors: ReadonlyMap<string, ModelTensor>;
  readonly fileDigests: ReadonlyMap<string, string>;
}

/**
 * The pass that a description stands for, that of an importance matrix too.
 * @param referenceOf gives the pass that a comparison is against, which its caller may know already
 * @throws FaultError if it describes no model of a known family
 */
export function passOf(description: Uint8Array, referenceOf = sourcePassOf): Pass {
  const { checkpoint, fileDigests, positions, pass } = decodeNormalized(description);
  const plain = forwardOf(checkpoint);
  const tensors = new Map(tensorsOf(checkpoint).map((tensor) => [tensor.name, tensor]));
  if (pass.kind === 'imatrix') {
    const model = measuredModel(plain, positions, pass.head);
    return { forward: plain, model, tensors, fileDigests };
  }
  const chunk = { positions, firstScored: pass.firstScored };
  if (pass.kind === 'probe') {
    const forward = withProbeGain(inIntegers(PROBE_PRECISION, plain));
    return probingPass({ forward, tensors, fileDigests }, chunk, pass.probes);
  }
  if (pass.kind === 'reference') {
    const forward = inIntegers(SCORE_PRECISION, plain);
    return { forward, model: scoredModel(forward, chunk), tensors, fileDigests };
  }
  const { forward: other, ...source } = referenceOf(pass.against);
  const forward = inIntegers(
    SCORE_PRECISION,
    pass.roundsActivations ? withWeights(plain, roundingInput) : plain,
  );
  const { weight } = lossOf(other.head);
  const matrix = source.tensors.get(weight);
  if (matrix !== undefined) tensors.set(`${OF_SOURCE}${weight}`, ofSource(matrix));
  const digests = new Map(fileDigests);
  for (const [file, digest] of source.fileDigests) digests.set(`${OF_SOURCE}${file}`, digest);
  const model = withPeaks(scoredModel(forward, chunk, other));
  return { forward, model, tensors, fileDigests: digests };
}

function withPeaks(model: MeasuredModel): MeasuredModel {
  const peaks = model.layers.slice(0, -1).map(({ statistics }) => peakList(statistics));
  return { ...model, statistics: [...peaks, ...model.statistics.slice(-1)], listsPeaks: true };
}

export function sourcePassOf(description: Uint8Array): Pass {
  return passOf(description, () => {
    throw new FaultError(modelFaults.badDescription, { key: 'against' });
  });
}

/** The source against itself. */
function probingPass(
  source: Omit<Pass, 'model'>,
  chunk: Pick<MeasuredModel, 'positions' | 'firstScored'>,
  probes: NonNullable<MeasuredModel['probes']>,
): Pass {
  const { forward } = source;
  const tensors = new Map(source.tensors);
  const { weight } = lossOf(forward.head);
  const matrix = tensors.get(weight);
  if (matrix !== undefined) tensors.set(`${OF_SOURCE}${weight}`, matrix);
  const scored = scoredModel(forward, chunk, forward);
  const probeStarts = probes.map((probe) => probeStart(new Set(probe), forward.embedding, scored));
  return { ...source, model: { ...scored, probes, probeStarts }, tensors };
}

function probeStart(
  probe: ReadonlySet<TensorName>,
  embedding: Forward['embedding'],
  { layers, boundaries }: MeasuredModel,
): number {
  const isRounded = ({ tensor }: Weight): boolean => probe.has(tensor);
  if ([...embedding.lookups.map(({ table }) => table), ...embedding.layer.weights].some(isRounded))
    return 0;
  const first = layers.findIndex(({ weights }) => weights.some(isRounded));
  return Math.max(0, boundaries.slice(0, first + 1).findLastIndex(Boolean));
}

/** The names of those weights that are rounded for a chunk. */
export function roundedOf(
  { probes }: MeasuredModel,
  chunk: number,
  weights: readonly Weight[],
): TensorName[] {
  const probe = probes?.[Math.floor(chunk / GROUP_CHUNKS)];
  if (probe === undefined) return [];
  return weights.map(({ tensor }) => tensor).filter((tensor) => probe.includes(tensor));
}

function ofSource({ source, ...tensor }: ModelTensor): ModelTensor {
  assert(source.kind === 'checkpoint', 'an output matrix lies in files');
  const moved = <Range extends { readonly file: string }>(ranges: readonly Range[]): Range[] =>
    ranges.map((range) => ({ ...range, file: `${OF_SOURCE}${range.file}` }));
  const scaling = source.scaling && { ...source.scaling, factors: moved(source.scaling.factors) };
  const scales = moved(source.scales ?? []).map((range) => {
    const [multiplier, divisor] = [range.multiplier, range.divisor].map(
      (one) => one && moved([one])[0],
    );
    return { ...range, multiplier, divisor };
  });
  const parts = moved(source.parts);
  return { ...tensor, source: { ...source, parts, scaling, ...(source.scales && { scales }) } };
}

/** @param source without it this is the source's own pass */
export function scoredModel(
  forward: Forward,
  chunk: Pick<MeasuredModel, 'positions' | 'firstScored'>,
  source?: Forward,
): MeasuredModel {
  const { positions, firstScored } = chunk;
  const normed = normOf(forward.head);
  const head =
    source === undefined ? normed : comparing(normed, forward.head, source.head, firstScored);
  const [listed] = head.leaves;
  assert(listed !== undefined, 'the head leaves something');
  const numbers = GROUP_CHUNKS * countedOf(chunk).tokens * listed.width;
  const columns = (numbers * Float32Array.BYTES_PER_ELEMENT) / SUM_BYTES;
  return {
    layers: [...forward.layers, head],
    statistics: [
      ...forward.layers.map(() => []),
      [{ names: [], matrices: 1, columns, isList: true }],
    ],
    boundaries: measuredModel(forward, positions, { perplexity: true, output: true }).boundaries,
    ...chunk,
    listed,
  };
}

/** The numbers of one chunk in the head's sums of its group: a view. */
export function listOf(model: MeasuredModel, sums: Uint8Array, chunk: number): Float32Array {
  const count = countedOf(model).tokens * (model.listed?.width ?? 0);
  const at = (chunk % GROUP_CHUNKS) * count * Float32Array.BYTES_PER_ELEMENT;
  return new Float32Array(sums.buffer, sums.byteOffset + at, count);
}

/** Whether every layer returns something, not only the head. */
export function hasLayerResults({ listed, listsPeaks }: MeasuredModel): boolean {
  return listed === undefined || listsPeaks === true;
}

/** The layers of a pass that return something; the others only pass their activations on. */
export function resultLayers(model: MeasuredModel): number[] {
  return hasLayerResults(model) ? [...model.layers.keys()] : [model.layers.length - 1];
}

/** Whether a layer returns numbers for each token. */
export function isListing({ listed, layers }: MeasuredModel, index: number): boolean {
  return listed !== undefined && index === layers.length - 1;
}

/** Whether a layer returns only the peaks of its sums. */
export function isReduced({ listsPeaks, layers }: MeasuredModel, index: number): boolean {
  return listsPeaks === true && index < layers.length - 1;
}

/** What a layer has in memory while chunks pass it. */
export function accumulatedIn(model: MeasuredModel, index: number): readonly Statistic[] {
  const reduced = isReduced(model, index) ? model.layers[index]?.statistics : undefined;
  return reduced ?? model.statistics[index] ?? [];
}

/** The head as far as the input of its output matrix. */
function normOf(head: Layer): Layer {
  const { from, weight } = lossOf(head);
  return {
    ...head,
    operations: head.operations.filter(({ kind }) => kind !== 'loss'),
    weights: head.weights.filter(({ tensor }) => tensor !== weight),
    inputs: [],
    leaves: [{ register: from, width: head.registers.get(from) ?? 0 }],
    multiplications: 0,
  };
}

function comparing(normed: Layer, head: Layer, source: Layer, first: number | undefined): Layer {
  const [own, other] = [lossOf(head), lossOf(source)];
  const sourceWeight = `${OF_SOURCE}${other.weight}`;
  const matrix = source.weights.filter(({ tensor }) => tensor === other.weight);
  const reference = { register: 'reference', width: source.registers.get(other.from) ?? 0 };
  const compare: Operation = {
    ...own,
    kind: 'compare',
    sourceFrom: reference.register,
    sourceWeight,
    sourceSoftcap: other.softcap,
    ...(first !== undefined && { first }),
  };
  // Two matrices for half of the tokens are as many multiplications as the head had.
  return {
    ...head,
    operations: [...normed.operations, compare],
    weights: [...head.weights, ...matrix.map((weight) => ({ ...weight, tensor: sourceWeight }))],
    inputs: [...head.inputs, reference],
    leaves: [{ register: own.into, width: COMPARE_NUMBERS }],
  };
}

function lossOf({ operations }: Layer): Extract<Operation, { kind: 'loss' }> {
  const loss = operations.at(-1);
  assert(loss?.kind === 'loss', 'a head ends with its loss');
  return loss;
}

function decodeNormalized(bytes: Uint8Array) {
  const described = decodeDescription(bytes);
  const { checkpoint } = described;
  if (checkpoint.isGguf) return described;
  return {
    ...described,
    checkpoint: { ...checkpoint, ...normalizeTensors(checkpoint, checkpoint.config) },
  };
}
