/**
 * Goal: `--best` works at the size of Inkling 2 Mini.
 * Method: a plan of its shapes with holes for weights, and a run of two looped layers with generated ones.
 *
 * @module-tag long
 */

import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import type { RunEstimate } from '../../proto/events/estimate.ts';
import type { Recommendation } from '../../proto/events/score.ts';
import { openPublished } from '../published/edited.ts';
import { seededRandom } from '../support/checkpoints/random.ts';
import { REAL_SHAPES, readListing, writeSparseModel } from '../support/checkpoints/real-shapes.ts';
import { encodeWeights } from '../support/checkpoints/safetensors.ts';
import { makeScratch, mustRunQuantd, parseEvents, runQuantd } from '../support/quantd.ts';
import { soakTest } from '../support/soak.ts';

const MODEL = 'Inkling-2-Mini';
const BEST = ['--type', 'Q4_K_M', '--best', '--json'];
const NOT_ENOUGH_DISK = 'QD-6401';
const TIMEOUT_MS = 30 * 60 * 1000;

async function openScratch(): Promise<string> {
  const scratch = await makeScratch('inkling-size');
  onTestFinished(scratch.remove);
  return scratch.path;
}

test('the published model is planned with default options', async () => {
  const source = join(await openScratch(), MODEL);
  await writeSparseModel(MODEL, source, 'marked weights');
  const plan = await runQuantd(['plan', source, ...BEST], { timeoutMs: TIMEOUT_MS });
  const estimate = parseEvents(plan).find(({ type }) => type === 'estimate');
  expect(estimate, plan.stdout).toBeDefined();
  const { faults } = estimate as unknown as RunEstimate;
  expect(faults.filter(({ code }) => code !== NOT_ENOUGH_DISK)).toEqual([]);
});

// Each token still uses 8 of them, so a pass takes as many multiplications as with all 128.
const EXPERTS = 16;
const VOCABULARY = 384;
/** The published layers that are kept: one before the loop, then a sliding and a full one in it. */
const LAYERS = [0, 6, 11];

/** Undefined for the tensors of other layers. */
function keptName(name: string): string | undefined {
  const [match, stem, number] = /(layers|mlp_queries|attn_queries)\.(\d+)/.exec(name) ?? [];
  if (match === undefined) return name;
  const shift = stem === 'attn_queries' ? 1 : 0;
  const layer = LAYERS.indexOf(Number(number) + shift);
  return layer < 0 ? undefined : name.replace(match, `${stem}.${layer - shift}`);
}

function keptShape(name: string, shape: readonly number[]): readonly number[] {
  if (/embed\.weight/.test(name)) return shape.with(0, VOCABULARY);
  if (/cross_pass/.test(name)) return shape.with(0, 4);
  return /\.mlp\.(?:gate|experts)/.test(name) && shape[0] !== 1 ? shape.with(0, EXPERTS) : shape;
}

/** A pattern of odd length, to be repeated. Norms and scales are near 1, and matrices keep the size of their input. */
function drawPattern(name: string, dtype: string, columns: number, seed: number): Uint8Array {
  const random = seededRandom(seed);
  const length = 100_003;
  if (dtype === 'U8') return Uint8Array.from({ length }, () => random.below(256));
  if (dtype === 'F8_E4M3') return Uint8Array.from({ length }, () => 112 + random.below(15));
  const isScale = /norm|clip|amax/.test(name);
  const draw = (): number => {
    if (name.endsWith('denominator')) return 30_000;
    return isScale ? 1 + 0.1 * random.normal() : random.normal() / Math.sqrt(columns);
  };
  return encodeWeights(Float32Array.from({ length }, draw), dtype === 'F32' ? 'F32' : 'BF16');
}

async function writeLoopedLayers(directory: string): Promise<string> {
  const model = await openPublished('inkling2');
  const config = JSON.parse(await readFile(join(REAL_SHAPES, MODEL, 'config.json'), 'utf8'));
  Object.assign(config.text_config, {
    ...{
      num_hidden_layers: LAYERS.length,
      local_layer_ids: [0, 1],
      n_layers_per_attn_res_block: 1,
    },
    ...{ vocab_size: VOCABULARY, unpadded_vocab_size: 370, n_routed_experts: EXPERTS },
    loop_config: { ...config.text_config.loop_config, core_start: 1, core_end: LAYERS.length },
  });
  model.text('config.json', JSON.stringify(config));
  model.tensors.clear();
  for (const [seed, { dtype, ...listed }] of (await readListing(MODEL)).tensors.entries()) {
    const name = keptName(listed.name);
    if (name === undefined) continue;
    const shape = keptShape(name, listed.shape);
    const size = (listed.bytes * (shape[0] ?? 1)) / (listed.shape[0] ?? 1);
    const bytes = Buffer.alloc(size, drawPattern(name, dtype, shape.at(-1) ?? 1, seed));
    model.tensors.set(name, { dtype, shape, bytes });
  }
  return await model.write(directory);
}

soakTest(
  '--best beats the plain type on two looped layers of the published width',
  async () => {
    const folder = await openScratch();
    const source = await writeLoopedLayers(folder);
    const options = [
      '--chunks',
      '4',
      '--score-chunks',
      '1',
      '--solo',
      '--out',
      join(folder, 'out'),
    ];
    const run = await mustRunQuantd(['quantize', source, ...BEST, ...options], {
      timeoutMs: TIMEOUT_MS,
    });
    const advice = parseEvents(run).find(({ type }) => type === 'recommendation');
    const { kld, plain } = advice as unknown as Recommendation;
    console.log(`KL divergence ${kld?.value}, of the plain type ${plain?.kld.value}`);
    expect(kld?.value).toBeGreaterThan(0);
    expect(kld?.value).toBeLessThan(plain?.kld.value ?? 0);
  },
  TIMEOUT_MS,
);
