/**
 * Computes a model's size label, such as 31B.
 *
 *   tensors + number of experts ──▶ sizeLabel ──▶ "31B" or "128x2.6B"
 *
 * It is `general.size_label` of a GGUF, a heuristic for people; nothing is computed from it.
 */

import { layerOf } from '../categories.ts';
import type { ModelTensor } from '../family.ts';

const units = [
  { letter: 'T', elements: 1e12 },
  { letter: 'B', elements: 1e9 },
  { letter: 'M', elements: 1e6 },
  { letter: 'K', elements: 1e3 },
] as const;

/** Weights, but not the factors of RoPE. */
const isCounted = ({ name, source }: ModelTensor): boolean =>
  source.kind !== 'generated' || layerOf(name) !== undefined;

/**
 * The number of weights, rounded to two digits at least; with experts it is
 * `<experts>x<size>`, the size being that of the model with one expert in each layer.
 */
export function sizeLabel(tensors: readonly ModelTensor[], experts: number): string {
  let elements = 0;
  for (const { name, shape } of tensors.filter(isCounted)) {
    const count = elementsOf(shape);
    // llama.cpp's converter counts the biases of all experts.
    const isOfEach = name.includes('_exps.') && !name.endsWith('.bias');
    elements += experts > 1 && isOfEach ? count / experts : count;
  }
  return experts > 1 ? `${experts}x${rounded(elements)}` : rounded(elements);
}

/** The number of weights. */
export function countElements(tensors: readonly ModelTensor[]): number {
  return tensors.filter(isCounted).reduce((sum, { shape }) => sum + elementsOf(shape), 0);
}

/** Number of elements of a tensor. */
export function elementsOf(shape: readonly number[]): number {
  return shape.reduce((product, size) => product * size, 1);
}

function rounded(elements: number): string {
  const unit = units.find((candidate) => elements >= candidate.elements) ?? units[3];
  const size = elements / unit.elements;
  // One digit says too little about a small number: 2.6B is not 3B.
  return `${size.toFixed(size < 9.5 ? 1 : 0)}${unit.letter}`;
}
