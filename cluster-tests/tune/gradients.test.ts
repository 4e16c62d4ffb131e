/**
 * Goal: the backward pass gives the gradient of the forward pass, with the same bits everywhere, in every family.
 * Method: central differences along a random direction for each tensor, with fixed routing and no rounding but binary32's.
 * The gradient in integers is compared with that one.
 *
 * @module-tag long
 */

import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { divergencesOf, meanOf } from '../../daemon/core/tune/judge.ts';
import { Optimizer } from '../../daemon/core/tune/optimizer.ts';
import { factorSpan, TUNED_ARCHITECTURES } from '../../daemon/core/tune/tuned-model.ts';
import { joinFloats } from '../../daemon/roles/tune/layer-stack.ts';
import { makeScratch, mustRunQuantd } from '../support/quantd.ts';
import { sampleEvery } from '../support/soak.ts';
import { openStack, type Stack } from './open-stack.ts';

// More than a block of queries, and than a segment of the delta rule.
const POSITIONS = 52;
// A weak slope needs a long step, to stand out from the noise, and a steep one a short step.
const STEPS = [1e-2, 1e-3, 5e-2];
// Of the gradient's length, which is the usual size of its product with a direction.
const ERROR_MAX = 0.02;
// The noise of I8 is up to half as long as the gradient of so short a chunk.
const COSINE_MIN = 0.8;

/** Between them, these have every kind of operation. */
const USUAL = {
  'published/granite-moe': 'granitemoe',
  'published/qwen35-moe': 'qwen35moe',
};
const OTHERS = {
  'tiny-gemma4': 'gemma4',
  'tiny-gemma4-e': 'gemma4',
  'tiny-gemma4-k': 'gemma4',
  'published/gemma3': 'gemma3',
  'published/granite': 'granite',
  'published/llama3': 'llama',
  'published/mistral': 'llama',
  'published/mixtral': 'llama',
  'published/ministral3': 'mistral3',
  'published/phi3': 'phi3',
  'published/phi4': 'phi3',
  'published/smollm3': 'smollm3',
  'published/qwen2': 'qwen2',
  'published/qwen25-vl': 'qwen2vl',
  'published/qwen3': 'qwen3',
  'published/qwen3-moe': 'qwen3moe',
  'published/qwen3-next': 'qwen3next',
  'published/qwen3-vl': 'qwen3vl',
  'published/qwen3-vl-moe': 'qwen3vlmoe',
  'published/qwen35': 'qwen35',
};

let scratch: Awaited<ReturnType<typeof makeScratch>>;
beforeAll(async () => {
  scratch = await makeScratch('gradients');
});
afterAll(() => scratch.remove());

async function open(...options: Parameters<typeof openStack>): Promise<Stack> {
  const stack = await openStack(...options);
  onTestFinished(stack.close);
  return stack;
}

/** Signs from a seed. */
function direction(length: number, seed: number): Float32Array {
  let state = seed;
  return Float32Array.from({ length }, () => {
    state = (Math.imul(state, 1664525) + 1013904223) | 0;
    return state < 0 ? -1 : 1;
  });
}

const dot = (a: Float32Array, b: Float32Array): number =>
  a.reduce((sum, each, at) => sum + each * (b[at] ?? 0), 0);

/** The KL divergence of a chunk from `reference`, as a function of the factors. */
function lossOf(
  { model, body, head, activations, inputs, signal }: Stack,
  reference?: Float32Array,
) {
  const { end } = factorSpan(model, body);
  const targets = reference ? joinFloats([new Float32Array(POSITIONS), reference]) : inputs;
  const toHead = async (factors: Float32Array) => {
    const passed = await body.forward({
      factors: factors.subarray(0, end),
      activations,
      inputs,
      signal,
    });
    const job = { ...passed, factors: factors.subarray(end), inputs: targets, signal };
    return { passed, job };
  };
  const output = async (factors: Float32Array): Promise<Float32Array> =>
    (await head.forward((await toHead(factors)).job)).activations;
  return {
    output,
    value: async (factors: Float32Array): Promise<number> => {
      const divergences = divergencesOf([await output(factors)]);
      return meanOf(divergences) * divergences.length;
    },
    gradient: async (factors: Float32Array): Promise<Float32Array> => {
      const { passed, job } = await toHead(factors);
      const ofHead = await head.differentiateLoss(job);
      return joinFloats([(await passed.backward(ofHead.activations)).factors, ofHead.factors]);
    },
  };
}

type Loss = ReturnType<typeof lossOf>;

/** The tensors whose gradient does not fit the differences, each with its error. */
async function wrongTensors(
  { model }: Stack,
  loss: Loss,
  factors: Float32Array,
): Promise<string[]> {
  const gradient = await loss.gradient(factors);
  const wrong: string[] = [];
  for (const { weight, start, count } of model.factors.flat()) {
    const [own, along] = [gradient.subarray(start, start + count), direction(count, start)];
    const moved = (by: number): Promise<number> => {
      const changed = factors.slice();
      changed.set(
        along.map((sign, at) => (factors[start + at] ?? 0) + by * sign),
        start,
      );
      return loss.value(changed);
    };
    let error = Number.POSITIVE_INFINITY;
    for (const step of STEPS) {
      const slope = ((await moved(step)) - (await moved(-step))) / (2 * step);
      error = Math.min(error, Math.abs(slope - dot(own, along)) / Math.sqrt(dot(own, own)));
      if (error < ERROR_MAX) break;
    }
    if (!(error < ERROR_MAX)) wrong.push(`${weight.tensor} ${error}`);
  }
  return wrong;
}

async function checkFamily(fixture: string, architecture: string): Promise<void> {
  const out = join(scratch.path, fixture);
  const types = ['--type', 'BF16,Q4_0', '--name', 'm', '--out', out];
  await mustRunQuantd(['quantize', `fixtures/${fixture}`, ...types]);
  const [source, file] = [join(out, 'm-BF16.gguf'), join(out, 'm-Q4_0.gguf')];
  const whole = await open(source, { positions: POSITIONS });
  const ones = ({ model }: Stack) => new Float32Array(model.factorCount).fill(1);
  const reference = await lossOf(whole).output(ones(whole));
  const stack = await open(file, { positions: POSITIONS, source });
  expect(stack.architecture).toBe(architecture);

  // Far from its minimum, and with strong branches, the loss has slopes that stand out from the noise of binary32.
  const far = direction(reference.length, 1).map((sign, at) => sign * (reference[at] ?? 0));
  const factors = direction(stack.model.factorCount, 2).map((sign) => 1.5 + sign / 16);
  expect(await wrongTensors(stack, lossOf(stack, far), factors)).toEqual([]);

  const exact = await lossOf(stack, far).gradient(ones(stack));
  const precise = await open(file, { positions: POSITIONS, source, precision: 'I16' });
  const found = await lossOf(precise, far).gradient(ones(stack));
  const noise = found.map((each, at) => each - (exact[at] ?? 0));
  expect(Math.sqrt(dot(noise, noise) / dot(exact, exact))).toBeLessThan(ERROR_MAX);

  const trained = { positions: POSITIONS, source, precision: 'I8' } as const;
  const rounded = await open(file, trained);
  const gradient = await lossOf(rounded, far).gradient(ones(stack));
  const cosine = dot(gradient, exact) / Math.sqrt(dot(gradient, gradient) * dot(exact, exact));
  expect(cosine).toBeGreaterThan(COSINE_MIN);
  for (const precision of [undefined, 'I8'] as const) {
    const expected = await lossOf(precision ? rounded : stack, far).gradient(factors);
    for (const isa of stack.isas) {
      const other = await open(file, { ...trained, precision, isa, threads: 3 });
      const bits = Buffer.from((await lossOf(other, far).gradient(factors)).buffer);
      expect(bits.equals(Buffer.from(expected.buffer)), isa).toBe(true);
    }
  }

  const [loss, training] = [lossOf(stack, reference), lossOf(rounded, reference)];
  const optimizer = new Optimizer(stack.model.factors.flat(), { steps: 6, rate: 0.001 });
  while (optimizer.state.step < 6) optimizer.update(await training.gradient(optimizer.factors()));
  expect(await loss.value(optimizer.factors())).toBeLessThan(await loss.value(ones(stack)));
}

test.for(Object.entries(USUAL))('%s', ([fixture, architecture]) =>
  checkFamily(fixture, architecture),
);

test.for(sampleEvery(Object.entries(OTHERS), 4, 1))('%s', ([fixture, architecture]) =>
  checkFamily(fixture, architecture),
);

test('every tunable family has a gradient check', () => {
  expect(new Set(Object.values({ ...USUAL, ...OTHERS }))).toEqual(new Set(TUNED_ARCHITECTURES));
});
