/**
 * Goal: every family is accepted and planned at the shapes of its published models, with default options.
 * Method: their configs and tensor listings (fixtures/real-shapes), with holes for weights. A full plan of the
 * largest takes a minute, so outside the soak only those whose layers need more than 1 GiB get one.
 *
 * @module-tag long
 */

import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import type { RunEstimate } from '../../proto/events/estimate.ts';
import type { ChoiceReport } from '../../proto/reports/choice.ts';
import { type Content, writeSparseModel } from '../support/checkpoints/real-shapes.ts';
import { makeScratch, mustRunQuantd, parseEvents, runQuantd } from '../support/quantd.ts';
import { isLeftToSoak, isSoak, sampleCases } from '../support/soak.ts';
import { openPublished } from './edited.ts';
import { tekkenOf } from './tekken.ts';

/** In GB. Those with a comment are also the sizes of published files, which have the real vocabulary. */
const Q4_K_M_SIZES: Readonly<Record<string, number>> = {
  'DeepSeek-R1': 404,
  'DeepSeek-V4-Flash': 152,
  'Devstral-Small-2-24B': 14.33,
  'Devstral-Small-2507': 14.33,
  'Flint-40B-A2.5B': 24.16,
  'gemma-3-1b-it': 0.81,
  'gemma-3-27b-it': 16.55,
  'gemma-4-26B-A4B-it': 16.8, // ggml-org
  'gemma-4-31B-it': 18.69,
  'gemma-4-E4B-it': 5.33,
  'GLM-4.5-Air': 72.9,
  'GLM-4.7-Flash': 18.9,
  'GLM-5.1': 455,
  'GLM-5.2-FP8': 455,
  'GLM-5.3-Flash': 194,
  'gpt-oss-20b': 11.6,
  'granite-4.0-h-tiny': 4.23,
  'Kimi-K2-Instruct': 621,
  'Kimi-K2.5': 621,
  'LFM2-1.2B': 0.73,
  'LFM2-8B-A1B': 5.04,
  'LFM3-1.7B': 1.094,
  'Llama-3.1-70B': 42.5,
  'Llama-3.1-8B': 4.92, // bartowski
  'Llama-3.2-3B': 2.01,
  'MiniMax-M2.7': 138,
  'Nemotron-3-Nano-30B-A3B': 24.5,
  'Nemotron-3.5-Lightning-30B-A3B': 25.4,
  'phi-4': 9.06,
  'Phi-4-mini-reasoning': 2.49,
  'Qwen2.5-7B-Instruct': 4.68, // Qwen
  'Qwen2.5-VL-3B-Instruct': 1.927,
  'Qwen3-32B': 19.76, // Qwen
  'Qwen3-8B': 5.03, // Qwen
  'Qwen3-Coder-480B-A35B-Instruct': 290,
  'Qwen3-Next-80B-A3B-Instruct': 49.6,
  'Qwen3-VL-30B-A3B-Instruct': 18.55,
  'Qwen3-VL-8B-Instruct': 5.03,
  'Qwen3.5-35B-A3B': 21.7,
  'Qwen3.6-27B': 16.82,
  'Qwen3.8-Flash-Next': 121,
  'Qwen4-35B-A3B': 36.02,
  'Spark-X2.5-4B': 2.6,
};
const WIDE_MODEL = 'Qwen3-32B';
// One of each kind: dense and wide, mixture of experts, hybrid, already quantized.
const USUAL_MODELS = ['Qwen3-32B', 'gemma-4-26B-A4B-it', 'Qwen3.6-27B', 'gpt-oss-20b'];
const NOT_ENOUGH_DISK = 'QD-6401';
const BEST = ['--type', 'Q4_K_M', '--best', '--json'];

async function sparseModel(model: string, content: Content): Promise<string> {
  const scratch = await makeScratch('shapes');
  onTestFinished(scratch.remove);
  const directory = join(scratch.path, model);
  await writeSparseModel(model, directory, content);
  if (model === 'Devstral-Small-2507') {
    const tekken = tekkenOf((await openPublished('ministral3')).json('tokenizer.json'));
    await writeFile(join(directory, 'tekken.json'), JSON.stringify(tekken));
    await writeFile(join(directory, 'chat_template.jinja'), '{{ messages[-1].content }}');
  }
  return directory;
}

const models = Object.entries(Q4_K_M_SIZES);
const usualModels = models.filter(([model]) => USUAL_MODELS.includes(model));

test.each(sampleCases(models, usualModels))(
  '--best can be planned for %s at its published size',
  async (model, gigabytes) => {
    const source = await sparseModel(model, 'headers');
    // Enough for Q4_K_M, a short context and Gemma's encoder, but not for Q8_0.
    const spareMegabytes = model.startsWith('gemma-4') ? 2300 : 1100;
    const fits = [
      '--fits',
      `${Math.round(1000 * gigabytes) + spareMegabytes}MB`,
      '--fits-ctx',
      '512',
    ];
    const [answer] = parseEvents(await mustRunQuantd(['choose', source, ...fits, '--json']));
    const { types, best, mix } = answer as unknown as ChoiceReport;
    const usual = types.find(({ ftype }) => ftype === 'Q4_K_M');
    expect((usual?.bytes ?? 0) / 1e9 / gigabytes).toBeCloseTo(1, 2);
    expect(best?.seconds).toBeGreaterThan(0);
    if (best?.ftype !== 'Q8_0') expect(mix?.seconds).toBeGreaterThan(0);

    const isPlanned = isSoak || model === WIDE_MODEL;
    if (mix !== undefined && !isPlanned) return;
    const marked = await sparseModel(model, 'marked weights');
    const plan = await runQuantd(['plan', marked, ...BEST], { timeoutMs: 600_000 });
    const estimate = parseEvents(plan).find(({ type }) => type === 'estimate');
    expect(estimate, plan.stdout).toBeDefined();
    const { faults } = estimate as unknown as RunEstimate;
    expect(faults.filter(({ code }) => code !== NOT_ENOUGH_DISK)).toEqual([]);
  },
);

test("Qwen4's n-gram table counts neither against a gaming PC, nor against the memory of a run", async () => {
  const source = await sparseModel('Qwen4-35B-A3B', 'marked weights');
  const memory = ['--vram', '12GB', '--fits', '12GB', '--json'];
  const [answer] = parseEvents(await mustRunQuantd(['choose', source, ...memory, '--no-times']));
  const { best } = answer as unknown as ChoiceReport;
  expect(best?.ftype).toBe('Q4_K_M');
  // The size of llama-quantize's file is 34,396 MiB.
  expect((best?.bytes ?? 0) / 2 ** 20 / 34_396).toBeCloseTo(1, 2);
  if (isLeftToSoak("the plan of Qwen4's --best")) return;
  // The table has 38 GiB.
  const plan = await runQuantd(['plan', source, '--best', ...memory, '--ram', '4GiB', '--solo']);
  const estimate = parseEvents(plan).find(({ type }) => type === 'estimate');
  const { faults } = estimate as unknown as RunEstimate;
  expect(faults.filter(({ code }) => code !== NOT_ENOUGH_DISK)).toEqual([]);
});

test('DeepSeek V3.2 is reported as unsupported', async () => {
  const { code, stderr } = await runQuantd([
    'plan',
    await sparseModel('DeepSeek-V3.2', 'headers'),
    '--type',
    'Q8_0',
  ]);
  expect(code).toBe(4);
  expect(stderr).toMatch(/QD-2301.*V3\.2/s);
});

test('with too little --ram, a run stops before hashing and names a value that is enough', async () => {
  const source = await sparseModel('Qwen3-32B', 'marked weights');
  const options = ['--calibration', 'default', '--ctx', '4096', '--ram', '256MiB', '--json'];
  const run = await runQuantd(['imatrix', source, ...options, '--out', join(source, '../m.gguf')]);
  const events = parseEvents(run);
  expect(events.filter(({ type }) => type === 'progress')).toEqual([]);
  expect(events.at(-1)).toMatchObject({ code: 'QD-5301' });
  const [, enough = ''] = /--ram (\d+MiB)/.exec(run.stdout) ?? [];
  const planned = ['--type', 'Q4_K_M', ...options.with(5, enough)];
  expect((await runQuantd(['plan', source, ...planned])).stdout).toMatch(
    /"faults":\[(\]|\{"code":"QD-6401")/,
  );
});
