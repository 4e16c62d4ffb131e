/**
 * Goal: with --vram, quantd's figures agree with llama.cpp's --fit, and the chosen file fits the card and the RAM.
 * Method: files are planned at the shapes of published models, and compared with llama.cpp's recorded answers.
 *
 * @module-tag long
 */

import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { openSourceDirectory } from '../../daemon/adapters/disk/source/source-directory.ts';
import { chooseType } from '../../daemon/core/advice/choose-type.ts';
import { FITS_CONTEXT, sizedFile } from '../../daemon/core/advice/memory.ts';
import { placeFile } from '../../daemon/core/advice/offload.ts';
import type { Importance } from '../../daemon/core/importance/importance.ts';
import { chooseMix, unmeasuredMix } from '../../daemon/core/mix/choose-mix.ts';
import { probesOf } from '../../daemon/core/mix/probes.ts';
import { bitsOf, bytesOf, type Mixing, targetsOf } from '../../daemon/core/mix/targets.ts';
import { describeModel, forwardOf } from '../../daemon/core/models/families.ts';
import { planOutputs } from '../../daemon/core/plan/outputs.ts';
import { parseFtype } from '../../daemon/core/recipe/ftypes.ts';
import type { RecipeOutput } from '../../daemon/core/recipe/recipe.ts';
import { defaultOptions } from '../../daemon/core/recipe/type-rules.ts';
import { openCheckpoint } from '../../daemon/roles/inputs/open-checkpoint.ts';
import { optionsOf } from '../../daemon/roles/inputs/output-options.ts';
import { type GpuMemory, quantizeRequest } from '../../proto/requests/requests.ts';
import { atOnce } from '../support/at-once.ts';
import { writeSparseModel } from '../support/checkpoints/real-shapes.ts';
import { makeScratch } from '../support/quantd.ts';
import { sampleCases } from '../support/soak.ts';
import { llamaFit } from './llama-fit.ts';

const MIB = 1024 ** 2;
const GIB = 1024 ** 3;
const TOLERANCE_MIB = 0.3 * 1024;
const MACHINES = {
  '8 + 12 GB': { vramBytes: 8 * GIB, ramBytes: 12 * GIB },
  '12 + 28 GB': { vramBytes: 12 * GIB, ramBytes: 28 * GIB },
  '24 GB': { vramBytes: 24 * GIB },
};

let scratch: Awaited<ReturnType<typeof makeScratch>>;
beforeAll(async () => {
  scratch = await makeScratch('fit');
});
afterAll(() => scratch.remove());

async function openShapes(name: string): Promise<Mixing> {
  const directory = join(scratch.path, name);
  // The order of the tensors breaks ties in a mix, and llama.cpp's answers were recorded with these shards.
  await writeSparseModel(name, directory, 'marked weights', 'even');
  const source = await openSourceDirectory(directory, { hashFile: async () => new Uint8Array(32) });
  const { checkpoint } = await openCheckpoint(source, new AbortController().signal);
  await source.close();
  const model = describeModel(checkpoint, name);
  const entry = { weights: new Float32Array(), digests: [], tokensMin: 900 };
  const importance: Importance = {
    file: 'imatrix',
    given: 'imatrix',
    entries: 1,
    dataset: undefined,
    chunks: 1,
    notices: [],
    misfits: new Map(),
    tensors: new Map(model.tensors.map((tensor) => [tensor.name, entry])),
  };
  const request = quantizeRequest.parse({ kind: 'quantize', source: name, out: '.', dryRun: true });
  const options = { ...optionsOf(request), importance };
  const plan: Mixing['plan'] = (output) => planOutputs(model, name, [output], options);
  return { model, forward: forwardOf(checkpoint), importance, plan };
}

function plainOutput(name: string): RecipeOutput {
  return { name, ftype: parseFtype(name), options: defaultOptions };
}

async function expectToFit({ model, plan }: Mixing, output: RecipeOutput, memory: GpuMemory) {
  const [{ file, layout, types } = expect.unreachable()] = plan(output);
  const { gpuBytes, cpuBytes, driverBytes, hostBytes } = placeFile(
    model,
    [...types],
    memory,
  ).offload;
  const { vramBytes, ramBytes, context = FITS_CONTEXT } = memory;
  const freeMib = (vramBytes - driverBytes) / MIB;
  const { vramMib, ramMib } = await llamaFit({ file, layout, freeMib, context }, scratch.path);
  expect(Math.abs(gpuBytes / MIB - vramMib)).toBeLessThan(TOLERANCE_MIB);
  expect(Math.abs(cpuBytes / MIB - ramMib)).toBeLessThan(TOLERANCE_MIB);
  // On a card alone, not even the smallest layer may have gone to RAM.
  if (ramBytes === undefined) expect(ramMib - cpuBytes / MIB).toBeLessThan(10);
  else expect(ramMib * MIB + hostBytes).toBeLessThanOrEqual(ramBytes);
}

describe.each(['gemma-4-26B-A4B-it', 'Qwen3.5-35B-A3B', 'Qwen3-32B'])('%s', (name) => {
  let mixing: Mixing;
  beforeAll(async () => {
    mixing = await openShapes(name);
  });

  test.each(Object.entries(MACHINES))('the chosen type fits %s', async (_, memory) => {
    const { best = expect.unreachable() } = chooseType({ ...mixing, name, memory });
    await expectToFit(mixing, plainOutput(best.ftype), memory);
  });

  test.each(['8 + 12 GB', '24 GB'] as const)('a mix fills %s', async (machine) => {
    const [target = expect.unreachable()] = atOnce(targetsOf([MACHINES[machine]], mixing));
    const mix = unmeasuredMix(target, mixing);
    expect(bytesOf(mixing.plan(mix)) / target.bytes).toBeGreaterThan(0.97);
    await expectToFit(mixing, mix, MACHINES[machine]);
  });
});

/** Each bit quarters a tensor's error, and all tensors are equally sensitive. */
function searchMix(mixing: Mixing) {
  const [target = expect.unreachable()] = atOnce(targetsOf([{ type: 'Q4_K_M' }], mixing));
  const probes = probesOf(target.free.map(({ tensor }) => tensor.name)).map((probe) => ({
    ...probe,
    divergence: probe.tensors.length,
  }));
  const errors = new Map(
    target.free.map(({ tensor, types }) => [
      tensor.name,
      { probe: 1, grid: 1, types: new Map(types.map((type) => [type, 4 ** -bitsOf(type)])) },
    ]),
  );
  const { output, estimatedKld } = chooseMix(target, { probes, errors }, mixing);
  return { estimatedKld, types: sizedFile(...mixing.plan(output)).types };
}

test('a mix for a GPU has less error, pairs gate and up, and keeps attention on the GPU', async () => {
  const mixing = await openShapes('Qwen3.5-35B-A3B');
  const { estimatedKld, types } = searchMix({ ...mixing, gpu: { vramBytes: 8 * GIB } });
  expect(estimatedKld).toBeLessThan(searchMix(mixing).estimatedKld);
  const typesOf = (kind: RegExp) => types.flatMap(([name, type]) => (kind.test(name) ? type : []));
  expect(typesOf(/ffn_gate_(exps|shexp)/)).toEqual(typesOf(/ffn_up_(exps|shexp)/));
  const gpu = { vramBytes: 3.5 * GIB };
  expect(placeFile(mixing.model, types, gpu).shares.dense).toBeLessThan(1);
  expect(placeFile(mixing.model, searchMix({ ...mixing, gpu }).types, gpu).shares.dense).toBe(1);
});

const OTHER_CASES = [
  { name: 'gpt-oss-20b', vram: 8, context: 65_536 },
  { name: 'GLM-4.7-Flash', vram: 12, context: 32_768 },
  { name: 'Nemotron-3.5-Lightning-30B-A3B', vram: 8, context: 8192 },
  { name: 'gemma-4-E4B-it', vram: 8, context: 8192 },
  // The card cannot even hold everything outside the experts.
  { name: 'gemma-4-26B-A4B-it', vram: 3.75, context: 8192 },
];

test.each(sampleCases(OTHER_CASES, OTHER_CASES.slice(0, 1)))(
  '$name fits in $vram GB of VRAM with a context of $context',
  async ({ name, vram, context }) => {
    const memory = { vramBytes: vram * GIB, ramBytes: 32 * GIB, context };
    await expectToFit(await openShapes(name), plainOutput('Q4_K_M'), memory);
  },
);
