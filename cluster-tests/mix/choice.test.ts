/**
 * Goal: what the search decides without measuring: safe types, speed, small and split files, giant columns.
 *
 * @module-tag long
 */

import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { Importance } from '../../daemon/core/importance/importance.ts';
import { chooseMix, type Measurements, unmeasuredMix } from '../../daemon/core/mix/choose-mix.ts';
import { ErrorSums, weighingOf } from '../../daemon/core/mix/errors.ts';
import { type Probe, probesOf, underratedTensors } from '../../daemon/core/mix/probes.ts';
import { estimateSensitivities } from '../../daemon/core/mix/sensitivity-table.ts';
import {
  activeWeights,
  estimateActiveWeights,
  SLOWDOWN_MAX,
  timeOf,
} from '../../daemon/core/mix/speed.ts';
import {
  bitsOf,
  bytesOf,
  type Mixing,
  type Target,
  targetsOf,
} from '../../daemon/core/mix/targets.ts';
import { forwardOf } from '../../daemon/core/models/families.ts';
import type { Forward } from '../../daemon/core/models/forward.ts';
import { type OutputOptions, planOutputs } from '../../daemon/core/plan/outputs.ts';
import { parseFtype } from '../../daemon/core/recipe/ftypes.ts';
import type { RecipeOutput } from '../../daemon/core/recipe/recipe.ts';
import { defaultOptions } from '../../daemon/core/recipe/type-rules.ts';
import { optionsOf } from '../../daemon/roles/inputs/output-options.ts';
import { quantizeRequest } from '../../proto/requests/requests.ts';
import { sumErrors } from '../reference/sum-errors.ts';
import { openModel } from '../score/open-model.ts';
import { atOnce } from '../support/at-once.ts';
import { makeScratch, mustRunQuantd } from '../support/quantd.ts';

const RARE = 'blk.1.ffn_gate_up_exps.weight';
let scratch: Awaited<ReturnType<typeof makeScratch>>;
let opened: Awaited<ReturnType<typeof openModel>>;

beforeAll(async () => {
  scratch = await makeScratch('choice');
  const path = join(scratch.path, 'm.gguf');
  await mustRunQuantd(['convert', 'fixtures/tiny-gemma4', '--type', 'BF16', '--out', path]);
  opened = await openModel(path);
});
afterAll(() => scratch.remove());

/** One expert of RARE has seen three tokens. */
function mixingOf(
  parts?: OutputOptions['parts'],
  model = opened.model,
): Mixing & { readonly forward: Forward } {
  const entryOf = (name: string) => ({
    weights: new Float32Array(),
    digests: [],
    tokensMin: name === RARE ? 3 : 900,
  });
  const importance: Importance = {
    ...{
      file: 'm',
      given: 'm',
      entries: 1,
      dataset: undefined,
      chunks: 1,
      notices: [],
      misfits: new Map(),
    },
    tensors: new Map(model.tensors.map(({ name }) => [name, entryOf(name)])),
  };
  const request = quantizeRequest.parse({ kind: 'quantize', source: 'm', out: '.', dryRun: true });
  const options = { ...optionsOf(request), importance, parts };
  const plan: Mixing['plan'] = (output) => planOutputs(model, 'm', [output], options);
  return { model, forward: forwardOf(opened.checkpoint), importance, plan };
}

test.each([
  ['Q5_K_M', 'IQ4_XS', 'Q2_K'],
  ['Q3_K_M', 'Q3_K', 'Q2_K'],
  ['Q2_K', 'Q2_K', 'IQ2_XXS'],
] as const)(
  'at the size of %s, rarely used experts get at least %s, and others at least %s',
  (type, safe, least) => {
    const [target] = atOnce(targetsOf([{ type }], mixingOf()));
    const smallestOf = (name: string) =>
      target?.free.find(({ tensor }) => tensor.name === name)?.types[0] ?? 'F32';
    expect(bitsOf(smallestOf(RARE))).toBe(bitsOf(safe));
    expect(smallestOf('blk.2.ffn_gate_up_exps.weight')).toBe(least);
  },
);

test.each([undefined, { limit: { of: 'bytes', most: 400_000 }, above: 0 } as const])(
  'every target size is met when split by %j',
  (parts) => {
    const mixing = mixingOf(parts);
    for (let bytes = 2_500_000; bytes < 5_300_000; bytes += 233_333) {
      const sizes = atOnce(targetsOf([{ bytes }], mixing)).map((target) =>
        bytesOf(mixing.plan(unmeasuredMix(target, mixing))),
      );
      expect(sizes[0]).toBeLessThanOrEqual(bytes);
      expect(sizes[0]).toBeGreaterThanOrEqual(0.995 * bytes);
    }
  },
);

test("active weights count only a token's routed experts, and tied embeddings once", () => {
  const { model, forward } = mixingOf();
  const active = activeWeights(model, forward);
  const matrices = model.tensors.filter(({ shape }) => shape.length > 1);
  expect(matrices.reduce((sum, { name }) => sum + (active.get(name) ?? 0), 0)).toBe(
    [...forward.layers, forward.head].reduce((sum, layer) => sum + layer.multiplications, 0),
  );
});

test('without a forward pass, the matrices of a mix have the same active weights', () => {
  const { model, forward } = mixingOf();
  const [estimated, active] = [estimateActiveWeights(model), activeWeights(model, forward)];
  const [target] = atOnce(targetsOf([{ type: 'Q4_K_M' }], mixingOf()));
  const names = target?.free.map(({ tensor }) => tensor.name) ?? [];
  expect(names).toContain(RARE);
  expect(names.map((name) => estimated.get(name))).toEqual(names.map((name) => active.get(name)));
});

test('an estimate never lowers a kind of tensor that its table lacks', () => {
  const known = mixingOf();
  const renames = new Map([
    ['blk.2.attn_output.weight', 'blk.2.novel.weight'],
    ['blk.3.attn_output.weight', 'novel_table.weight'],
  ]);
  const tensors = known.model.tensors.map((one) => ({
    ...one,
    name: renames.get(one.name) ?? one.name,
  }));
  const mixing = mixingOf(undefined, { ...known.model, tensors });
  const [target = expect.unreachable()] = atOnce(
    targetsOf([{ type: 'Q5_K_M', estimated: true }], mixing),
  );
  const smallestOf = (name: string) =>
    target.free.find(({ tensor }) => tensor.name === name)?.types[0];
  expect(smallestOf('blk.1.attn_output.weight')).toBe('Q2_K');
  expect(smallestOf('blk.2.novel.weight')).toBe('Q5_K');
  expect(target.fixed.get('novel_table.weight')).toBe('Q5_K');
  const inLayer = tensors.map(({ name }) => name).filter((name) => name.startsWith('blk.2.attn_'));
  const errors = new Map(target.free.map(({ tensor }) => [tensor.name, 1]));
  const slopes = estimateSensitivities(errors, mixing.model);
  const most = Math.max(...inLayer.map((name) => slopes.get(name)?.slope ?? 0));
  expect(slopes.get('blk.2.novel.weight')?.slope).toBeGreaterThanOrEqual(most);
});

/** Each bit quarters a tensor's error. */
function measurementsOf(
  { free }: Target,
  divergenceOf: (probe: Probe, at: number) => number,
): Measurements {
  const probes = probesOf(free.map(({ tensor }) => tensor.name));
  const errors = free.map(({ tensor, types }) => {
    const own = new Map(types.map((one) => [one, 4 ** -bitsOf(one)]));
    return [tensor.name, { probe: 1, grid: 1, types: own }] as const;
  });
  return {
    probes: probes.map((probe, at) => ({ ...probe, divergence: divergenceOf(probe, at) })),
    errors: new Map(errors),
  };
}

test('a mix keeps the size and nearly the speed of its type', () => {
  const type = 'Q2_K';
  const mixing = mixingOf();
  const active = activeWeights(mixing.model, mixing.forward);
  const tokenTime = (output: RecipeOutput): number =>
    mixing
      .plan(output)
      .flatMap(({ types }) => [...types])
      .reduce((sum, [name, own]) => sum + (active.get(name) ?? 0) * timeOf(own), 0);
  const plain = tokenTime({ name: type, ftype: parseFtype(type), options: defaultOptions });
  const [limited = expect.unreachable()] = atOnce(targetsOf([{ type }], mixing));
  const [free, usual, fastest] = [Infinity, limited.timeMax, 0].map((timeMax) => {
    const target = { ...limited, timeMax };
    const measured = measurementsOf(target, (_, at) => 1 + (at % 4));
    const { output } = chooseMix(target, measured, mixing);
    expect(bytesOf(mixing.plan(output)) / target.bytes).toBeGreaterThanOrEqual(0.995);
    return tokenTime(output) / plain;
  });
  expect(free).toBeGreaterThan(SLOWDOWN_MAX);
  expect(usual).toBeLessThanOrEqual(SLOWDOWN_MAX);
  // It is no faster than it must be, since that costs error.
  expect(usual).toBeGreaterThan(Number(fastest));
});

test.each(['Q4_0', 'Q4_1', 'IQ4_NL'])('--best keeps the types of %s', (type) => {
  const mixing = mixingOf();
  const typesOf = (output: RecipeOutput) => mixing.plan(output).flatMap(({ types }) => [...types]);
  const [target = expect.unreachable()] = atOnce(targetsOf([{ type, refine: true }], mixing));
  const measured = measurementsOf(target, ({ tensors }) => tensors.length);
  const { output } = chooseMix(target, measured, mixing);
  const plain = typesOf({ name: type, ftype: parseFtype(type), options: defaultOptions });
  expect(typesOf(output)).toEqual(plain);
});

test('underratedTensors selects queries, keys, and the first and last layers', () => {
  const underrated = ['blk.0.ffn_up', 'blk.9.attn_q', 'blk.9.attn_k', 'blk.10.ffn_down'];
  const others = ['token_embd', 'blk.1.ffn_up', 'blk.9.attn_v', 'output'];
  const namesOf = (stems: string[]): string[] => stems.map((stem) => `${stem}.weight`);
  expect([...underratedTensors(namesOf([...underrated, ...others]))]).toEqual(namesOf(underrated));
});

test('2-bit types cost half as much again in underrated tensors, and larger ones do not', () => {
  const mixing = mixingOf();
  const [whole = expect.unreachable()] = atOnce(targetsOf([{ type: 'Q2_K' }], mixing));
  const costOf = (name: string, type: 'Q2_K' | 'Q4_K'): number => {
    const free = whole.free.map((one) => ({ ...one, types: [type] }));
    const target = { ...whole, free, bytes: 2 * whole.bytes };
    const probes = [{ kind: 'own', label: 'own', tensors: [name], divergence: 1 }];
    return chooseMix(target, { ...measurementsOf(target, () => 1), probes }, mixing).estimatedKld;
  };
  const [query, output] = ['blk.1.attn_q.weight', 'blk.1.attn_output.weight'];
  expect(costOf(query, 'Q2_K') / costOf(output, 'Q2_K')).toBeCloseTo(1.5);
  expect(costOf(query, 'Q4_K') / costOf(output, 'Q4_K')).toBeCloseTo(1);
});

test('a mix estimates less error for tensors that will be rounded per head', () => {
  const mixing = mixingOf();
  const withHeadGram = new Set(mixing.model.tensors.map(({ name }) => name));
  const estimate = (refine: true | undefined, heads: Measurements['withHeadGram']): number => {
    const [target = expect.unreachable()] = atOnce(targetsOf([{ type: 'Q4_K_M', refine }], mixing));
    const measured = measurementsOf(target, ({ tensors }) => tensors.length);
    return chooseMix(target, { ...measured, withHeadGram: heads }, mixing).estimatedKld;
  };
  expect(estimate(true, withHeadGram) / estimate(true, undefined)).toBeCloseTo(0.6);
  expect(estimate(undefined, withHeadGram)).toBe(estimate(undefined, undefined));
});

test('a huge column that quantizes exactly does not mask the error of the others', () => {
  const importance = new Float32Array(256).fill(1).fill(1e9, 0, 1);
  const sums = new ErrorSums();
  const rows = new Float32Array(256).fill(1);
  sumErrors(
    { source: rows, sums: sums.bytes, ...weighingOf(importance, 256) },
    rows.map((_, column) => (column === 0 ? 1 : 1.5)),
  );
  expect(sums.error).toBeCloseTo((0.25 * 255) / (255 + 64) / 2, 5);
});

test('finding targets yields to the event loop after every layout', () => {
  const mixing = mixingOf();
  let layouts = 0;
  const plan: Mixing['plan'] = (output) => {
    layouts++;
    return mixing.plan(output);
  };
  const pauses = [...targetsOf([{ type: 'Q4_K_M' }], { ...mixing, plan })];
  expect(layouts).toBeGreaterThan(10);
  expect(pauses.length).toBeGreaterThanOrEqual(layouts);
});
