/** @module-tag long */

import { createHash } from 'node:crypto';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { layoutGguf } from '../../daemon/core/gguf/layout.ts';
import { BadLease, describeTask, leaseOf, readLease } from '../../daemon/core/plan/leased-task.ts';
import { planConversion } from '../../daemon/core/plan/outputs.ts';
import { planRun } from '../../daemon/core/plan/plan.ts';
import { parseBlockType, parseFtype } from '../../daemon/core/recipe/ftypes.ts';
import { compareGguf } from '../oracle/compare-gguf.ts';
import { readGguf } from '../oracle/gguf-file.ts';
import { numbersOf } from '../reference/small-layer.ts';
import { encodeWeights } from '../support/checkpoints/safetensors.ts';
import { makeScratch, mustRunQuantd } from '../support/quantd.ts';
import { type Edited, openPublished, type Stored, type Values } from './edited.ts';
import { published } from './families.ts';
import { writeEightBits } from './fp8.ts';
import { differences, type Listing, listGguf } from './listing.ts';
import { unpackExperts } from './unpack-experts.ts';

// Qwen3.5 and gpt-oss in the forms that their fixtures lack.

async function withConfig(name: string, values: Values): Promise<Edited> {
  const model = await openPublished(name);
  model.edit(
    'config.json',
    (config) => void Object.assign(config['text_config'] ?? config, values),
  );
  return model;
}

test('the tensors decide whether there is an MTP layer', async () => {
  const counts = async (model: Edited): Promise<unknown[]> => {
    const { keys } = await model.describe();
    return ['block_count', 'nextn_predict_layers'].map((key) => keys.get(`qwen35.${key}`));
  };
  expect(await counts(await withConfig('qwen35', { mtp_num_hidden_layers: 0 }))).toEqual([5, 1]);
  const saved = await openPublished('qwen35');
  for (const name of saved.tensors.keys()) if (name.startsWith('mtp.')) saved.tensors.delete(name);
  expect(await counts(saved)).toEqual([4, undefined]);
});

const FC = 'mtp.fc.weight';
const isMtp = (name: string): boolean => name.startsWith('mtp.');

function setTensor(model: Edited, name: string, change: (fc: Stored) => Partial<Stored>): void {
  const fc = model.tensors.get(FC) ?? expect.unreachable();
  model.tensors.set(name, { ...fc, ...change(fc) });
}

/** Moves the MTP layer into the file mtp.safetensors, and writes an index. */
function withMtpFile(model: Edited): Edited {
  const names = [...model.tensors.keys()];
  const files = names.map((name) => (isMtp(name) ? 'mtp.safetensors' : 'text.safetensors'));
  const map = Object.fromEntries(names.map((name, at) => [name, files[at]]));
  model.text('model.safetensors.index.json', JSON.stringify({ weight_map: map }));
  model.spread((at) => files[at] ?? '');
  return model;
}

test.each<[string, (model: Edited) => unknown]>([
  ['a missing tensor', (model) => model.tensors.delete(FC)],
  [
    'shape does not match',
    (model) => setTensor(model, FC, ({ shape }) => ({ shape: shape.toReversed() })),
  ],
  ['a second layer', (model) => setTensor(model, 'mtp.layers.1.mlp.gate.weight', () => ({}))],
  ['a repeated tensor', (model) => setTensor(model, `model.${FC}`, () => ({}))],
  ['quantized weights', (model) => setTensor(model, 'mtp.fc.qweight', () => ({ dtype: 'I16' }))],
  ['an adapter', (model) => setTensor(model, 'mtp.fc.lora_A.weight', () => ({}))],
  ['NaN', (model) => setTensor(model, FC, ({ bytes }) => ({ bytes: bytes.map(() => 0xff) }))],
  ['a missing file', (model) => withMtpFile(model).files.delete('mtp.safetensors')],
  ['a damaged file', (model) => withMtpFile(model).text('mtp.safetensors', 'not tensors')],
  [
    'tensors that only the index has',
    (model) => {
      withMtpFile(model).files.delete('mtp.safetensors');
      const index = JSON.stringify(model.json('model.safetensors.index.json'));
      model.text('model.safetensors.index.json', index.replaceAll('mtp.safe', 'text.safe'));
    },
  ],
])('an MTP layer with %s is left out', async (_, damage) => {
  const [damaged, plain] = [await openPublished('qwen35-moe'), await openPublished('qwen35-moe')];
  damage(damaged);
  for (const name of [...plain.tensors.keys()].filter(isMtp)) plain.tensors.delete(name);
  const [{ model, notices }, expected] = [await damaged.describe(), await plain.describe()];
  const names = ({ tensors }: typeof model) => tensors.map(({ name }) => name).sort();
  expect(names(model)).toEqual(names(expected.model));
  expect(model.parameters).toEqual(expected.model.parameters);
  expect(notices).toContainEqual(expect.stringContaining('the MTP layer'));
});

test('a valid MTP layer in its own file is kept, and does not mask errors in the model', async () => {
  const { keys } = await withMtpFile(await openPublished('qwen35')).describe();
  expect(keys.get('qwen35.nextn_predict_layers')).toBe(1);
  const broken = await withConfig('qwen35-moe', { num_experts: 4 });
  await expect(broken.describe()).rejects.toThrow(/language_model\.layers\.0\./);
});

test.each([
  ['qwen35', 'attn_output_gate', false],
  ['qwen35', 'linear_num_value_heads', 5],
  ['qwen35', 'linear_value_head_dim', 32],
  ['qwen35', 'linear_conv_kernel_dim', 9],
  ['qwen35-moe', 'layer_types', ['linear_attention', 'sliding_attention']],
  ['qwen35-moe', 'norm_topk_prob', false],
  ['gpt-oss', 'swiglu_limit', 10],
  ['gpt-oss', 'layer_types', ['full_attention', 'sliding_attention']],
])(
  '%s with an unsupported %s is refused, and the error names the key',
  async (name, key, value) => {
    await expect((await withConfig(name, { [key]: value })).describe()).rejects.toThrow(key);
  },
);

test.each(['qwen35', 'gpt-oss', 'deepseek3-fp8', 'kimi-k2', 'deepseek4', 'qwen4-exp'])(
  'a lease for %s round-trips, and is rejected if its storage form is altered',
  async (name) => {
    const { model } = await (await openPublished(name)).describe();
    const sha256 = (bytes: Uint8Array): Uint8Array => createHash('sha256').update(bytes).digest();
    const plan = planRun({
      tensors: model.tensors,
      outputs: [planConversion(model, 'x.gguf', parseFtype('BF16'))],
      fileDigests: new Map([['model.safetensors', '0'.repeat(64)]]),
      sha256,
    });
    for (const [index, { group, extents }] of plan.tasks.entries()) {
      const fragments = group.ranges.map(() => [new Uint8Array(32)]);
      const wanted = extents.map((_, at) => at);
      const leased = describeTask(plan, { task: index, extents: wanted }, fragments);
      const lease = leaseOf([leased], { run: '', sources: [], assemblers: [] });
      const ranges = group.ranges.map(({ file, offset, bytes }) => ({ file, offset, bytes }));
      expect(readLease(lease, sha256)[0]?.group).toEqual({ ...group, ranges });
      const form = { ...leased.form, isOdd: !leased.form?.isOdd };
      expect(() => readLease({ ...lease, tasks: [{ ...leased, form }] }, sha256)).toThrow(BadLease);
    }
  },
);

describe('whole runs', () => {
  let scratch: Awaited<ReturnType<typeof makeScratch>>;
  const at = (name: string): string => join(scratch.path, name);
  beforeAll(async () => {
    scratch = await makeScratch('forms');
  });
  afterAll(async () => {
    await scratch.remove();
  });

  let outputs = 0;
  /** The file that a command writes. */
  const made = async (...args: readonly string[]): Promise<string> => {
    const out = at(`${outputs++}.gguf`);
    await mustRunQuantd([...args, '--out', out]);
    return out;
  };
  const calibration = [
    '--calibration',
    join(published, '../evaluation.txt'),
    '--chunks',
    '1',
    '--ctx',
    '32',
  ];
  const matrixOf = (source: string): Promise<string> => made('imatrix', source, ...calibration);

  const expectAlike = async (one: string, other: string): Promise<void> => {
    const widened = (source: string) => made('convert', source, '--type', 'F32', '--name', 'x');
    for (const make of [widened, matrixOf]) {
      const [ours, theirs] = [await readGguf(await make(one)), await readGguf(await make(other))];
      expect(compareGguf({ ours, theirs })).toEqual([]);
    }
  };

  test('gpt-oss with transposed BF16 experts gives the same model as in MXFP4', async () => {
    await unpackExperts(join(published, 'gpt-oss'), at('trained'));
    await expectAlike(at('trained'), join(published, 'gpt-oss'));
  });

  test("Qwen3.5's FP8 heads are reordered together with their scales", async () => {
    const model = await withConfig('qwen35', {
      linear_key_head_dim: 128,
      linear_value_head_dim: 128,
    });
    for (const [index, [name, { dtype, shape: before }]] of [...model.tensors].entries()) {
      if (!/linear_attn\.(?:in_proj_qkv|in_proj_z|conv1d|norm|out_proj)/.test(name)) continue;
      const shape = before.map((size, axis) =>
        axis === (name.includes('out_') ? 1 : 0) ? 2 * size : size,
      );
      const count = shape.reduce((product, size) => product * size);
      // They grow along rows and columns, so that no two blocks have the same factor.
      const numbers = numbersOf(index, count).map(
        (x, i) => x * ((i + 1) / count + (i % 512) / 2048),
      );
      model.tensors.set(name, { dtype, shape, bytes: encodeWeights(numbers, 'BF16') });
    }
    await writeEightBits(await model.write(scratch.path), { eight: at('eight'), wide: at('wide') });
    await expectAlike(at('eight'), at('wide'));
  });

  test("the fused tensors of llama.cpp's converter give the same imatrix sums", async () => {
    const source = join(published, 'qwen35');
    const official: Listing = JSON.parse(await readFile(join(source, 'official.json'), 'utf8'));
    const apart = await readGguf(await made('convert', source, '--type', 'BF16'));
    const { model } = await (await openPublished('qwen35')).describe();
    const layout = layoutGguf({
      metadata: [...model.general, ...model.parameters, ...model.vocabulary],
      tensors: official.tensors.map(({ name, shape, type }) => ({
        name,
        shape,
        type: parseBlockType(type),
      })),
    });
    const joined = /(qkv|beta)_(gate|alpha)/;
    const file = new Uint8Array(layout.fileBytes);
    file.set(layout.header);
    for (const { name, offset } of layout.tensors) {
      const names = new Set([name.replace(joined, '$1'), name.replace(joined, '$2')]);
      const parts = [...names].flatMap((part) =>
        apart.tensors.filter((each) => each.name === part),
      );
      file.set(Buffer.concat(parts.map(({ bytes }) => bytes)), offset);
    }
    await writeFile(at('joined.gguf'), file);
    expect(
      differences({ ...(await listGguf(at('joined.gguf'))), keys: official.keys }, official),
    ).toEqual([]);

    const sumsOf = async (of: string): Promise<string[]> => {
      const { tensors } = await listGguf(await matrixOf(of));
      const first = tensors.filter(({ name }) => !/attn_gate|ssm_alpha/.test(name));
      // The checkpoint's imatrix has these entries under both names.
      const lines = first.map(({ name, sha256 }) => `${name.replace(joined, '$1')} ${sha256}`);
      return [...new Set(lines)].sort();
    };
    expect(await sumsOf(at('joined.gguf'))).toEqual(await sumsOf(source));
  });

  test('the MTP layer, which has no imatrix data, gets Q4_K in a 2-bit file', async () => {
    const out = await made(
      'quantize',
      join(published, 'qwen35'),
      '--type',
      'Q2_K_S',
      ...calibration,
    );
    const downs = (await listGguf(out)).tensors.filter(({ name }) => name.includes('ffn_down'));
    expect(downs.map(({ type }) => type)).toEqual(['Q2_K', 'Q2_K', 'Q2_K', 'Q2_K', 'Q4_K']);
  });
});
