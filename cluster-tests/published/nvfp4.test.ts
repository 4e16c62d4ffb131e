/**
 * Goal: a checkpoint in NVFP4 gives what its BF16 copy gives, and any variant that quantd cannot read is refused.
 * Method: fixtures with random codes and scales; the copy is computed here, number by number.
 *
 * @module-tag long
 */

import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { scoresOf } from '../score/llama-score.ts';
import { seededRandom } from '../support/checkpoints/random.ts';
import { encodeWeights } from '../support/checkpoints/safetensors.ts';
import { endDaemons } from '../support/cluster.ts';
import { digestsOf } from '../support/cluster-run.ts';
import { startCoordinator, startWorkers } from '../support/imatrix-run.ts';
import { makeScratch, mustRunQuantd, parseEvents, runQuantd } from '../support/quantd.ts';
import { sampleEvery, soakTest } from '../support/soak.ts';
import { type Edited, openPublished, type Stored } from './edited.ts';
import { values } from './fp8.ts';

type Tool = 'ModelOpt' | 'llm-compressor';

const E2M1 = [0, 0.5, 1, 1.5, 2, 3, 4, 6];
const MATRICES = /^(?:lm_head|(?:model|backbone).*\.layers\..*_proj(?:_qkvz?|_z)?)\.weight$/;
const TEXT = ['--chunks', '2', '--ctx', '16'];
const CALIBRATED = ['--type', 'BF16,Q4_K_M', '--calibration', 'default', ...TEXT, '--name', 'x'];

let scratch: Awaited<ReturnType<typeof makeScratch>>;
let folders = 0;
const newFolder = (): string => join(scratch.path, String(folders++));
beforeAll(async () => {
  scratch = await makeScratch('nvfp4');
});
afterAll(() => scratch.remove());

const scalar = (value: number, shape: number[] = []): Stored => {
  return { dtype: 'F32', shape, bytes: encodeWeights(Float32Array.of(value), 'F32') };
};

/** @returns the tensors by the ending of their names, and the numbers that they stand for */
function drawMatrix([rows = 0, columns = 0]: readonly number[], tool: Tool, seed: number) {
  const random = seededRandom(seed);
  const codes = Uint8Array.from({ length: (rows * columns) / 2 }, () => random.below(256));
  const scales = Uint8Array.from({ length: (rows * columns) / 16 }, () => 100 + random.below(27));
  const divisor = Math.fround(500.3 * Math.sqrt(columns) + seed);
  const multiplier = Math.fround(1 / divisor);
  const numbers = Float32Array.from({ length: rows * columns }, (_, at) => {
    const code = ((codes[at >> 1] ?? 0) >> (4 * (at % 2))) & 15;
    const level = (code < 8 ? 1 : -1) * (E2M1[code % 8] ?? 0);
    return level * (values[scales[at >> 4] ?? 0] ?? 0) * multiplier;
  });
  const packed = { dtype: 'U8', shape: [rows, columns / 2], bytes: codes };
  const weight_scale = { dtype: 'F8_E4M3', shape: [rows, columns / 16], bytes: scales };
  const stored: Record<string, Stored> =
    tool === 'ModelOpt'
      ? { weight: packed, weight_scale_2: scalar(multiplier), input_scale: scalar(0.1) }
      : {
          weight_packed: packed,
          weight_global_scale: scalar(divisor, [1]),
          input_global_scale: scalar(9, [1]),
        };
  return { stored: { ...stored, weight_scale }, numbers };
}

async function openPair(fixture: string, tool: Tool, names = MATRICES) {
  const [packed, copy] = [await openPublished(fixture), await openPublished(fixture)];
  const matrices = [...copy.tensors].filter(([name]) => names.test(name));
  expect(matrices.length).toBeGreaterThan(0);
  for (const [seed, [name, { shape }]] of matrices.entries()) {
    const { stored, numbers } = drawMatrix(shape, tool, seed + 1);
    copy.tensors.set(name, { dtype: 'BF16', shape, bytes: encodeWeights(numbers, 'BF16') });
    packed.tensors.delete(name);
    for (const [ending, tensor] of Object.entries(stored))
      packed.tensors.set(name.replace(/weight$/, ending), tensor);
  }
  // Older versions of ModelOpt say nothing in config.json.
  if (tool === 'llm-compressor') declare(packed, { format: 'nvfp4-pack-quantized' });
  return { packed, copy };
}

function declare(model: Edited, settings: object): void {
  const quantization_config = { quant_method: 'compressed-tensors', ...settings };
  model.edit('config.json', (config) => ({ ...config, quantization_config }));
}

async function quantize(model: Edited, data?: string): Promise<Map<string, string>> {
  const out = newFolder();
  await mustRunQuantd(['quantize', await model.write(newFolder()), ...CALIBRATED, '--out', out], {
    data,
  });
  expect(digestsOf(out).size).toBeGreaterThan(1);
  return digestsOf(out);
}

const isLikeCopy = async (fixture: string, tool: Tool): Promise<void> => {
  const { packed, copy } = await openPair(fixture, tool);
  expect(await quantize(packed)).toEqual(await quantize(copy));
};

test('reads Llama, whose rows of q and k are permuted', () => isLikeCopy('llama3', 'ModelOpt'));

test.each<[string, Tool]>(
  sampleEvery(
    [
      ['qwen3-moe', 'llm-compressor'],
      ['nemotron3', 'ModelOpt'],
      // Linear attention has its rows and columns in another order.
      ['qwen35', 'llm-compressor'],
      ['qwen3-next', 'ModelOpt'],
    ],
    3,
  ),
)('reads %s as %s saves it', isLikeCopy);

test('reads the FP8 matrices of a mixed-precision ModelOpt checkpoint', async () => {
  const { packed, copy } = await openPair('qwen3', 'ModelOpt', /mlp.*weight$/);
  const name = 'model.layers.0.self_attn.o_proj.weight';
  const { shape = [] } = copy.tensors.get(name) ?? {};
  const bytes = Uint8Array.from({ length: (shape[0] ?? 0) * (shape[1] ?? 0) }, (_, at) => at % 127);
  const numbers = Float32Array.from(bytes, (byte) => (values[byte] ?? 0) * Math.fround(1e-4));
  packed.tensors.set(name, { dtype: 'F8_E4M3', shape, bytes }).set(`${name}_scale`, scalar(1e-4));
  packed.tensors.set('model.layers.0.self_attn.k_proj.k_scale', scalar(1));
  copy.tensors.set(name, { dtype: 'BF16', shape, bytes: encodeWeights(numbers, 'BF16') });
  expect(await quantize(packed)).toEqual(await quantize(copy));
});

soakTest('a cluster makes the same files, and an NVFP4 head can be scored', async () => {
  onTestFinished(endDaemons);
  const coordinator = await startCoordinator(scratch.path);
  await startWorkers(scratch.path, coordinator, [{ name: 'a' }]);
  const { packed, copy } = await openPair('llama3', 'ModelOpt');
  expect(packed.tensors.has('lm_head.weight_scale')).toBe(true);
  expect(await quantize(packed, coordinator.data)).toEqual(await quantize(copy));
  const file = `${newFolder()}.gguf`;
  await mustRunQuantd(['convert', await copy.write(newFolder()), '--type', 'BF16', '--out', file]);
  const args = ['score', await packed.write(newFolder()), file, ...TEXT, '--json'];
  const [score] = scoresOf(parseEvents(await mustRunQuantd(args, { data: coordinator.data })));
  expect(score?.all.kld.value).toBeLessThan(1e-9);
});

const UP = 'model.layers.0.mlp.up_proj';

test.each<[string, Tool, string, (model: Edited) => void]>([
  [
    'rotated inputs',
    'llm-compressor',
    'QD-2226',
    (model) => declare(model, { transform_config: { config_groups: {} } }),
  ],
  [
    'a missing tensor scale',
    'ModelOpt',
    'QD-2226',
    (model) => model.tensors.delete(`${UP}.weight_scale_2`),
  ],
  [
    'swizzled scales',
    'ModelOpt',
    'QD-2226',
    ({ tensors }) => {
      const { bytes = new Uint8Array() } = tensors.get(`${UP}.weight_scale`) ?? {};
      tensors.set(`${UP}.weight_scale`, { dtype: 'U8', shape: [bytes.length], bytes });
    },
  ],
  [
    'the input scales of AWQ',
    'ModelOpt',
    'QD-2303',
    (model) => model.tensors.set(`${UP}.pre_quant_scale`, scalar(2, [1])),
  ],
])('refuses %s', async (_, tool, code, change) => {
  const { packed } = await openPair('qwen3', tool, /0\.mlp\.up_proj/);
  change(packed);
  await expect(packed.describe()).rejects.toMatchObject({ kind: { code } });
});

test('refuses a matrix that the GGUF has transposed', async () => {
  const { packed } = await openPair('deepseek3', 'ModelOpt', /0\.self_attn\.kv_b_proj/);
  await expect(packed.describe()).rejects.toMatchObject({
    detail: { why: expect.stringMatching(/NVFP4.*layout/) },
  });
});

test('names the tensor whose divisor is zero', async () => {
  const { packed } = await openPair('qwen3', 'llm-compressor', /0\.mlp\.up_proj/);
  packed.tensors.set(`${UP}.weight_global_scale`, scalar(0, [1]));
  const source = await packed.write(newFolder());
  const { code, stderr } = await runQuantd([
    'convert',
    source,
    '--type',
    'BF16',
    '--out',
    `${source}.gguf`,
  ]);
  expect(code).toBe(4);
  expect(stderr).toContain('blk.0.ffn_up.weight');
});
