/**
 * Decides whether a file was quantized from its teacher, by comparing samples of their weights.
 *
 *   two models ──▶ planSamples ──▶ rows of both ──▶ scaledDistance ──▶ judgeTeacher ──▶ a fault, or notices
 *
 * docs/internals/tune.md has the measurements behind the thresholds.
 */

import { FaultError } from '../../../proto/fault.ts';
import { step } from '../../../proto/remedy.ts';
import { layerOf } from '../models/categories.ts';
import type { Model, ModelTensor } from '../models/family.ts';
import {
  isReadWhole,
  matrixRows,
  scalingOf,
  sourceRowBytes,
  sourceType,
  tensorRows,
} from '../models/row-groups.ts';
import { formOf } from '../models/stored-form.ts';
import { scoreFaults } from '../score/faults.ts';
import { median } from './scaled-distance.ts';

/** The first rows of a matrix that both models have. */
export interface Sample {
  readonly file: ModelTensor;
  readonly source: ModelTensor;
  readonly rows: number;
}

export interface Comparison {
  /** As the file stores it. */
  readonly tensor: ModelTensor;
  readonly distance: number;
}

const SAMPLED_LAYERS = 6;
const SAMPLED_ROWS = 32;
// Scale factors could explain most of a smaller matrix.
const SIDE_MIN = 16;
// Refining and importance matrices accept more weight error for less output error.
const ROUNDING_ERRORS_MAX = 4;
// At two bits that limit exceeds 1, which is the distance between unrelated matrices.
const DISTANCE_MAX = 0.92;
// A single matrix may just be hard to quantize.
const MISMATCHES_MIN = 2;
// The file may have been converted to BF16 before it was quantized.
const BF16_ERROR = 2 ** -8;
// FP8 spends half of its bits on the exponent.
const FP8_ERROR = 2 ** -5;
// A light fine-tune changes its matrices by a few percent.
const LIGHT_CHANGE = 0.03;

function bitsPerWeight(tensor: ModelTensor): number {
  const { columns } = tensorRows(tensor.shape);
  return (8 * sourceRowBytes(tensor, columns)) / columns;
}

/** The typical relative error of a tensor's type, which halves with each bit. */
export function roundingError(tensor: ModelTensor): number {
  const isMinifloat = scalingOf(tensor) !== undefined || formOf(tensor)?.microscaled !== undefined;
  return Math.max(isMinifloat ? FP8_ERROR : BF16_ERROR, 2 ** (1 - bitsPerWeight(tensor)));
}

function distanceLimit(tensor: ModelTensor): number {
  return Math.min(DISTANCE_MAX, ROUNDING_ERRORS_MAX * roundingError(tensor));
}

/** Routers are left out, since an earlier tuning changes each of their weights. */
function listMatrices({ tensors }: Model): ModelTensor[] {
  return tensors.filter(
    ({ name, shape: [columns = 1, rows = 1] }) =>
      Math.min(columns, rows) >= SIDE_MIN && !name.includes('ffn_gate_inp'),
  );
}

/** Whether the source is a GGUF that is quantized more coarsely than the file. */
export function isSwapped(file: Model, source: Model): boolean {
  const meanError = (model: Model): number => {
    let [errors, weights] = [0, 0];
    for (const tensor of listMatrices(model)) {
      const count = tensor.shape.reduce((product, size) => product * size);
      errors += count * roundingError(tensor);
      weights += count;
    }
    return errors / weights;
  };
  const isGguf = source.tensors.some((tensor) => tensor.source.kind === 'gguf');
  return isGguf && meanError(source) > meanError(file);
}

/** MTP layers do not count, since converters may drop them. */
function countLayers({ tensors, shape }: Model): number {
  const mtp = tensors.filter(({ name }) => name.includes('.nextn.'));
  return Math.min(shape.layers, ...mtp.flatMap(({ name }) => layerOf(name) ?? []));
}

/** Samples the embeddings, the output matrix, and the matrices of evenly spaced layers. */
export function planSamples(file: Model, source: Model): Sample[] {
  const layers = countLayers(file);
  const spaced = Array.from({ length: SAMPLED_LAYERS }, (_, at) =>
    Math.round((at * (layers - 1)) / (SAMPLED_LAYERS - 1)),
  );
  // Pruning renumbers the layers.
  const sampled = layers === countLayers(source) ? spaced : [];
  const originals = new Map(source.tensors.map((tensor) => [tensor.name, tensor]));
  return listMatrices(file).flatMap((tensor) => {
    const layer = layerOf(tensor.name);
    if (layer !== undefined && !sampled.includes(layer)) return [];
    const original = originals.get(tensor.name);
    if (original === undefined || `${original.shape}` !== `${tensor.shape}`) return [];
    // A quantized teacher differs from the original model by its own rounding error.
    if (roundingError(original) > roundingError(tensor)) return [];
    return { file: tensor, source: original, rows: countSampledRows(original) };
  });
}

function countSampledRows(tensor: ModelTensor): number {
  if (isReadWhole(formOf(tensor))) return matrixRows(tensor);
  const { headRows = 1 } = tensor;
  return Math.min(matrixRows(tensor), headRows * Math.ceil(SAMPLED_ROWS / headRows));
}

/**
 * Neither quantizing nor channel scaling changes the final norm, so it can reveal a full fine-tune even at two
 * bits. An earlier tuning does change it.
 */
export function planNormSample(file: Model, source: Model): Sample | undefined {
  const metadata = [...file.general, ...file.parameters, ...file.vocabulary];
  if (metadata.some(({ key }) => key.startsWith('quantd.tune.'))) return undefined;
  const [own, original] = [file, source].map(({ tensors }) =>
    tensors.find(({ name }) => name === 'output_norm.weight'),
  );
  return own && original && { file: own, source: original, rows: 1 };
}

/** Allows for rounding to BF16, also in families that store a norm's weights minus 1. */
export function isSameNorm(own: Float32Array, original: Float32Array): boolean {
  return original.every(
    (value, at) => Math.abs(value - (own[at] ?? 0)) <= BF16_ERROR * (1 + Math.abs(value)),
  );
}

/**
 * @returns a notice if a light fine-tune could have gone unnoticed
 * @throws FaultError QD-5312 if the weights differ by more than quantization can explain
 */
export function judgeTeacher(
  file: string,
  comparisons: readonly Comparison[],
  hasOtherNorm: boolean,
): string | undefined {
  const excess = ({ tensor, distance }: Comparison): number => distance / distanceLimit(tensor);
  const mismatches = comparisons.filter((each) => excess(each) > 1);
  const [worst] = mismatches.toSorted((a, b) => excess(b) - excess(a));
  if (worst !== undefined && mismatches.length >= MISMATCHES_MIN) {
    const { tensor, distance } = worst;
    throw new FaultError(scoreFaults.otherModel, {
      file,
      why:
        `${mismatches.length} of ${comparisons.length} sampled matrices do not match: ${tensor.name} differs by ` +
        `${percentText(distance)}, but ${sourceType(tensor)} explains only about ${percentText(roundingError(tensor))}`,
      remedies: [
        step(
          'pass the exact model that the file was quantized from: for a fine-tune, its adapter or merged checkpoint rather than its base',
        ),
      ],
    });
  }
  const advice = 'make sure that SOURCE is the exact model that the file was quantized from';
  if (worst !== undefined)
    return `${worst.tensor.name} differs from SOURCE by ${percentText(worst.distance)}: ${advice}`;
  if (hasOtherNorm)
    return `the final norm differs from SOURCE, so this is probably another fine-tune: ${advice}`;
  const limits = comparisons
    .filter(({ tensor }) => layerOf(tensor.name) !== undefined)
    .map(({ tensor }) => distanceLimit(tensor));
  if (limits.length === 0) return `cannot compare the file's layers with SOURCE: ${advice}`;
  if (median(limits) <= LIGHT_CHANGE) return undefined;
  return `cannot tell a fine-tune from its base at this precision: ${advice}`;
}

function percentText(share: number): string {
  return `${(100 * share).toFixed(1)} %`;
}
