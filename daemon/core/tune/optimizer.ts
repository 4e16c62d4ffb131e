/**
 * Trains the factors with Adam. A factor is 1 + a + b, where a belongs to its tensor and b to itself.
 *
 * It uses only +, −, ·, / and square roots, which every machine rounds alike.
 */

import type { FactorRange } from './tuned-model.ts';

const BETA_1 = 0.9;
const BETA_2 = 0.99;
const EPSILON = 1e-12;
const WARM_UP_STEPS = 4;
const TENSOR_RATE_SHARE = 1 / 3;
// Trained factors differ from 1 by a few per cent; these bounds only stop a run that diverges.
const FACTOR_MIN = 0.5;
const FACTOR_MAX = 2;

/**
 * The error of the weights grows with the square root of the KL divergence, and so does the distance to good
 * factors. A shorter run has to cover that distance in larger steps.
 */
export function learningRate(divergence: number, steps: number): number {
  return Math.min(0.004, Math.max(0.0005, 0.03 * Math.sqrt(divergence / steps)));
}

export interface OptimizerState {
  /** The steps that are done. */
  readonly step: number;
  /** The running mean of the gradients' norm; 0 before the first. */
  readonly usualNorm: number;
  /** For every b and then every a: its value, and Adam's two moments. */
  readonly numbers: Float32Array;
}

export class Optimizer {
  readonly #ranges: readonly FactorRange[];
  readonly #count: number;
  readonly #steps: number;
  readonly #rate: number;
  #state: OptimizerState;

  constructor(
    ranges: readonly FactorRange[],
    { steps, rate }: { readonly steps: number; readonly rate: number },
    resumed?: OptimizerState,
  ) {
    this.#ranges = ranges;
    this.#count = ranges.reduce((sum, { count }) => sum + count, 0);
    this.#steps = steps;
    this.#rate = rate;
    const length = 3 * (this.#count + ranges.length);
    this.#state = resumed ?? { step: 0, usualNorm: 0, numbers: new Float32Array(length) };
  }

  get state(): OptimizerState {
    return this.#state;
  }

  factors(): Float32Array {
    const { numbers } = this.#state;
    const factors = new Float32Array(this.#count);
    for (const [tensor, { start, count }] of this.#ranges.entries()) {
      const shared = 1 + (numbers[3 * (this.#count + tensor)] ?? 0);
      for (let at = start; at < start + count; at++) {
        factors[at] = Math.min(FACTOR_MAX, Math.max(FACTOR_MIN, shared + (numbers[3 * at] ?? 0)));
      }
    }
    return factors;
  }

  /** Takes one step. A gradient that is not finite changes no factor. */
  update(ofFactors: Float32Array): void {
    const { step, usualNorm: before, numbers } = this.#state;
    const ofTensors = this.#ranges.map(({ start, count }) =>
      ofFactors.subarray(start, start + count).reduce((sum, each) => sum + each, 0),
    );
    const addSquare = (sum: number, each: number): number => sum + each * each;
    const norm = Math.sqrt(ofFactors.reduce(addSquare, 0) + ofTensors.reduce(addSquare, 0));
    this.#state = { step: step + 1, usualNorm: before, numbers };
    if (!Number.isFinite(norm) || norm === 0) return;
    const usualNorm = before === 0 ? norm : 0.9 * before + 0.1 * Math.min(norm, 2 * before);
    this.#state = { step: step + 1, usualNorm, numbers };

    const clip = Math.min(1, usualNorm / norm);
    const rate = this.#rate * Math.min(1, (step + 1) / WARM_UP_STEPS) * (1 - step / this.#steps);
    const [firstBias, secondBias] = [1 - power(BETA_1, step + 1), 1 - power(BETA_2, step + 1)];
    const move = (index: number, gradient: number, by: number): void => {
      const at = 3 * index;
      const first = BETA_1 * (numbers[at + 1] ?? 0) + (1 - BETA_1) * gradient;
      const second = BETA_2 * (numbers[at + 2] ?? 0) + (1 - BETA_2) * gradient * gradient;
      const direction = first / firstBias / (Math.sqrt(second / secondBias) + EPSILON);
      numbers[at] = (numbers[at] ?? 0) - by * direction;
      numbers[at + 1] = first;
      numbers[at + 2] = second;
    };
    for (let at = 0; at < this.#count; at++) move(at, clip * (ofFactors[at] ?? 0), rate);
    for (const [tensor, gradient] of ofTensors.entries()) {
      move(this.#count + tensor, clip * gradient, TENSOR_RATE_SHARE * rate);
    }
  }
}

/** `**` may round differently on another engine. */
function power(base: number, exponent: number): number {
  let product = 1;
  for (let done = 0; done < exponent; done++) product *= base;
  return product;
}
