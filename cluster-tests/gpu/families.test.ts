/**
 * Goal: a graphics card gives the CPU's files and scores for every family that it covers, whatever its memory.
 * Method: `--best` on three daemons: without a card, with an emulated one, and with one that has a few megabytes.
 *
 * @module-tag long
 */

import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { listScores, readFiles, TEXT } from '../gpu-faults/commands.ts';
import { openPublished } from '../published/edited.ts';
import { numbersOf } from '../reference/small-layer.ts';
import { encodeWeights } from '../support/checkpoints/safetensors.ts';
import { endDaemons, startDaemon } from '../support/cluster.ts';
import { makeScratch, mustRunQuantd } from '../support/quantd.ts';
import { sampleCases } from '../support/soak.ts';
import { expectAllOnCard, isWithoutEmulator, withEmulatedCard } from './emulated-card.ts';

const FAMILIES = [
  ...['llama3', 'mistral', 'ministral3', 'mixtral'],
  ...['granite', 'granite-moe', 'granite4', 'granite4-h', 'granite4-h-dense'],
  ...['gemma3', 'gemma4-dense', 'gemma4-moe-vision', 'gemma4-e-unused-kv', 'gemma4-unified'],
  ...['qwen2', 'qwen3', 'qwen3-fp8', 'qwen3-moe', 'qwen3-vl-moe', 'qwen3-next'],
  ...['qwen35', 'qwen35-moe', 'qwen4-exp', 'qwen4-moe', 'qwen4-dense'],
];
// Together with the enlarged Granite, they have dense layers, experts, and both kinds of recurrence.
const USUAL_FAMILIES = ['granite4-h', 'gemma4-moe-vision', 'qwen4-moe'];
const SMALL_BYTES = 12 << 20;

const MACHINES = {
  cpu: {},
  ample: withEmulatedCard(),
  // Its launches are split too.
  small: withEmulatedCard({ memory: SMALL_BYTES }, { launchOperations: 1 << 24 }),
};
type Machine = keyof typeof MACHINES;
const CARDS = sampleCases<Machine>(['ample', 'small'], ['small']);

describe.skipIf(isWithoutEmulator('--best on a card'))('--best on a card', async () => {
  const scratch = await makeScratch('gpu');
  const dataOf = (machine: Machine): string => join(scratch.path, machine);
  let runs = 0;

  beforeAll(async () => {
    for (const machine of ['cpu', ...CARDS] as const) {
      const gpu = ['--gpu', machine === 'cpu' ? 'off' : 'on'];
      const options = { data: dataOf(machine), environment: MACHINES[machine] };
      await startDaemon(['up', '--listen', '127.0.0.1:0', ...gpu], options);
    }
  });
  afterAll(async () => {
    await endDaemons();
    await scratch.remove();
  });

  async function makeBest(machine: Machine, source: string, type: string) {
    const out = join(scratch.path, `out-${runs++}`);
    const best = ['--best', '--type', type, ...TEXT, '--score-chunks=1', '--out', out, '--json'];
    const run = await mustRunQuantd(['quantize', source, ...best], { data: dataOf(machine) });
    return { run, results: { files: readFiles(out), scores: listScores(run) } };
  }

  async function compare(source: string, type: string): Promise<void> {
    const { results } = await makeBest('cpu', source, type);
    expect(Object.keys(results.files)).toContainEqual(expect.stringContaining('imatrix'));
    for (const card of CARDS) {
      const onCard = await makeBest(card, source, type);
      expect(onCard.results).toEqual(results);
      expectAllOnCard(onCard.run);
    }
  }

  test.each(sampleCases(FAMILIES, USUAL_FAMILIES))('gives the bytes of the CPU for %s', (family) =>
    compare(join('fixtures', 'published', family), 'Q4_K_M'),
  );

  test('lets the cores make plain types while it calibrates', async () => {
    const make = async (machine: Machine) => {
      const out = join(scratch.path, `out-${runs++}`);
      const args = [
        'fixtures/published/qwen3',
        '--type',
        'Q4_K_M',
        '--calibration',
        'default',
        ...TEXT,
        '--out',
        out,
        '--json',
      ];
      const options = { data: dataOf(machine) };
      const planned = await mustRunQuantd(['plan', ...args], options);
      await mustRunQuantd(['quantize', ...args], options);
      return { plan: planned.stdout, files: readFiles(out) };
    };
    const [onCpu, onCard] = [await make('cpu'), await make('small')];
    const overlapping = /"overlaps":\[[^\]]*"windows"/;
    expect(onCpu.plan).not.toMatch(overlapping);
    expect(onCard.plan).toMatch(overlapping);
    expect(onCard.files).toEqual(onCpu.files);
  });

  test('takes the experts of a layer in parts if they exceed its memory', async () => {
    const experts = 160;
    const model = await openPublished('granite-moe');
    model.edit(
      'config.json',
      (config) => void Object.assign(config, { num_local_experts: experts }),
    );
    for (const [seed, [name, stored]] of [...model.tensors].entries()) {
      if (!name.includes('block_sparse_moe')) continue;
      const shape = [experts, ...stored.shape.slice(1)];
      const count = shape.reduce((product, size) => product * size);
      const weights = numbersOf(seed, count).map((x) => 0.05 * x);
      model.tensors.set(name, { ...stored, shape, bytes: encodeWeights(weights, 'BF16') });
    }
    // A card holds at least a byte for each weight, and pads their rows to 256.
    expect(experts * (64 + 256) * 256).toBeGreaterThan(SMALL_BYTES);
    await compare(await model.write(scratch.path), 'Q3_K_M');
  });
});
