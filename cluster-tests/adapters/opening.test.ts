/**
 * Goal: an adapter is merged as it was trained, or refused when it is opened. Method: edited fixtures, in process.
 *
 * @module-tag long
 */

import { cpSync, mkdirSync, readFileSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { AdapterConfig } from '../../daemon/core/lora/adapter-config.ts';
import { listBaseCandidates } from '../../daemon/core/lora/base-name.ts';
import { planMerge } from '../../daemon/core/lora/plan-merge.ts';
import type { Source } from '../../daemon/ports/index.ts';
import { checkRounding } from '../../daemon/roles/inputs/check-adapter.ts';
import { readSmall } from '../../daemon/roles/inputs/read-file.ts';
import { noticeText } from '../../proto/events/notices.ts';
import {
  rewriteSafetensors,
  type StoredTensor,
} from '../support/checkpoints/rewrite-safetensors.ts';
import { adapters, copyAdapter, type Edit, published } from './fixtures.ts';
import { byName, digest, drop, mapTensors, rename, setUpAdapters, WEIGHTS } from './in-process.ts';
import { readValues, toBf16, writeMerged } from './plain-merge.ts';

const { signal, newFolder, copy, use, describe, merge } = setUpAdapters();

const zeroFactors = mapTensors((tensor) =>
  tensor.name.includes('lora_B') ? { ...tensor, bytes: Buffer.alloc(tensor.bytes.length) } : tensor,
);

test.each([
  ['llama-lora', 'llama3'],
  ['llama-embedding', 'llama3'],
  ['qwen35-lora', 'qwen35-moe'],
])('merging %s follows the documented order of operations, bit for bit', async (name, base) => {
  const merged = writeMerged(join(adapters, name), join(published, base), newFolder());
  const expected = byName(readFileSync(join(merged, WEIGHTS)));
  expect(digest(await merge(join(adapters, name)))).toEqual(digest(expected));
});

test.each([
  'gemma4-dora-embedding',
  'gemma4-tokens',
  'qwen35-experts',
  'qwen35-dora',
  'qwen2-bias',
])('merging %s gives the same bytes however the reads are split', (name) =>
  use(join(adapters, name), {}, async (source) => {
    const whole = Buffer.from((await readSmall(source, WEIGHTS, 1e8, signal)) ?? []);
    const parts = new Uint8Array(whole.length);
    for (let at = 0; at < parts.length; at += 7919) {
      await source.read(WEIGHTS, at, parts.subarray(at, at + 7919));
    }
    expect(whole.equals(parts)).toBe(true);
  }),
);

test.each(['gemma4-vision', 'qwen35-vision'])(
  "the merged encoder of %s matches PEFT's",
  async (name) => {
    const merged = await merge(join(adapters, name));
    const expected = byName(readFileSync(join(adapters, name, 'merged.safetensors')));
    expect(expected.size).toBeGreaterThan(3);
    for (const tensor of expected.values()) {
      const exact = readValues(merged.get(tensor.name) ?? { dtype: 'F32', bytes: Buffer.alloc(0) });
      const values = readValues({ dtype: 'BF16', bytes: toBf16(exact) });
      // BLAS rounds its sums differently, which rarely changes a BF16.
      const others = readValues(tensor).filter((value, at) => value !== values[at]);
      expect(others.length).toBeLessThan(values.length / 500);
    }
  },
);

test('a trained encoder needs an mmproj file, or --mmproj none', async () => {
  const folder = join(adapters, 'gemma4-vision');
  await expect(describe(folder)).rejects.toMatchObject({
    kind: { code: 'QD-2236' },
    detail: { tensor: expect.stringContaining('vision_tower') },
  });
  expect((await describe(folder, { mmproj: ['F16'] })).encoders).toBeDefined();
  await describe(folder, { mmproj: [] });
  const { notices } = await describe(copy('gemma4-vision', zeroFactors));
  expect(notices.map(noticeText).join()).toContain('QD-2951');
});

test('only a 16-bit output can lose a small update, and that is a defect', async () => {
  const check = (alpha: number, types: readonly string[]) =>
    use(copy('llama-lora', { config: { lora_alpha: alpha } }), {}, async ({ merged }) =>
      (merged ? await checkRounding(merged, types, signal) : ['no adapter']).map(noticeText).join(),
    );
  expect(await check(4, ['BF16', 'F16'])).toBe('');
  expect(await check(0.005, ['F32', 'Q4_K_M'])).toBe('');
  expect(await check(0.005, ['BF16'])).toMatch(/QD-2953.*BF16 would lose about \d\d %/);
});

test.each([
  ['gemma4-embedding', true],
  ['gemma4-saved', true],
  ['gemma4-tied', false],
  ['gemma4-tokens', false],
  ['qwen2-mlx-embedding', false],
])('merging %s unties the output head: %s', async (name, isUntied) => {
  const { model } = await describe(join(adapters, name));
  expect(model.tensors.some(({ name }) => name === 'output.weight')).toBe(isUntied);
});

/** Puts each expert's columns of B together. */
const groupColumns = (experts: number) =>
  mapTensors((tensor) => {
    if (!tensor.name.includes('lora_B')) return tensor;
    const [, columns = 0] = tensor.shape;
    const rank = columns / experts;
    const halves = new Uint16Array(Uint8Array.from(tensor.bytes).buffer);
    const grouped = halves.map((_, at) => {
      const column = at % columns;
      return halves[at - column + (column % rank) * experts + Math.floor(column / rank)] ?? 0;
    });
    return { ...tensor, bytes: Buffer.from(grouped.buffer) };
  });
const GROUPED = { lora_B_layout: 'grouped_by_expert' };

test.each([
  GROUPED,
  { auto_mapping: { unsloth_fixed: true } },
  { unsloth_fused_expert_lora: { parameters: { gate_up_proj: GROUPED, down_proj: GROUPED } } },
])("reads Unsloth's order of experts with %j", async (config) => {
  const expected = digest(await merge(join(adapters, 'qwen35-experts')));
  expect(digest(await merge(copy('qwen35-experts', groupColumns(6))))).not.toEqual(expected);
  expect(digest(await merge(copy('qwen35-experts', { ...groupColumns(6), config })))).toEqual(
    expected,
  );
});

test('applies per-expert factors to stacked experts', async () => {
  const slice = (tensor: StoredTensor) => {
    const [experts = 0, rows = 0, columns = 0] = tensor.shape;
    const [, block, part, factor] = /(.*)\.switch_glu\.(\w+)\.lora_(.)$/.exec(tensor.name) ?? [];
    if (factor === undefined) return [];
    const bytes = tensor.bytes.length / experts;
    return Array.from({ length: experts }, (_, expert) => ({
      ...tensor,
      name: `${block}.${expert}.${part}.lora_${factor.toUpperCase()}.weight`,
      shape: [rows, columns],
      bytes: tensor.bytes.subarray(expert * bytes, (expert + 1) * bytes),
    }));
  };
  const base = join(published, 'gemma4-moe-vision');
  const config = { peft_type: 'LORA', r: 2, lora_alpha: 6 };
  const single = copy('gemma4-mlx', { ...mapTensors(slice), config });
  cpSync(join(single, 'adapters.safetensors'), join(single, 'adapter_model.safetensors'));
  const stacked = copy(
    'gemma4-mlx',
    mapTensors((each) => (each.name.includes('switch') ? each : [])),
  );
  expect(digest(await merge(single, base))).toEqual(digest(await merge(stacked)));
});

// Each was confirmed against the logits of that version.
test.each([
  ['0.18.1', 'lora_A', 'lora_A'],
  ['0.19.0', 'lora_A', 'lora_B'],
  ['0.19.1', 'lora_B', 'lora_A'],
  ['0.22.0', 'lora_B', 'lora_A'],
])(
  'PEFT %s takes the rows of square experts from %s, of gpt-oss from %s',
  (version, ...factors) => {
    const tensor = (name: string, shape: number[]) =>
      ({
        name: `model.layers.0.mlp.experts.${name}`,
        shape,
        dtype: 'F32',
        file: '',
        offset: 0,
        bytes: 512,
      }) as const;
    const stack = tensor('down_proj', [2, 8, 8]);
    const plan = (name: string, peft_version: string) =>
      planMerge(
        {
          config: { architectures: [name] },
          tensors: new Map([[stack.name, stack]]),
          unusable: new Map(),
          files: [],
        },
        [tensor('lora_A.weight', [2, 8]), tensor('lora_B.weight', [8, 2])],
        new AdapterConfig({
          peft_type: 'LORA',
          r: 1,
          lora_alpha: 1,
          peft_version,
          target_parameters: ['down_proj'],
        }),
      );
    for (const [at, name] of ['Qwen3MoeForCausalLM', 'GptOssForCausalLM'].entries()) {
      expect(plan(name, version)[0]?.updates[0]?.left?.tensor.name).toContain(factors[at]);
      expect(() => plan(name, `${version}.dev0`)).toThrow('may or may not');
    }
  },
);

const Q = 'layers.0.self_attn.q_proj';
const refused: readonly (readonly [string, string, Edit, string, string])[] = [
  ['another method', 'llama-lora', { config: { peft_type: 'IA3' } }, 'QD-2227', 'IA3'],
  ['PiSSA', 'llama-lora', { config: { init_lora_weights: 'pissa_niter_4' } }, 'QD-2227', 'pissa'],
  ['aLoRA', 'llama-lora', { config: { alora_invocation_tokens: [3] } }, 'QD-2227', 'alora'],
  ['a future variant', 'llama-lora', { config: { new_config: {} } }, 'QD-2227', 'new_config'],
  ['another rank', 'llama-lora', { config: { r: 4 } }, 'QD-2227', 'its rank is 2'],
  ['a lone factor', 'llama-lora', drop(`${Q}.lora_B`), 'QD-2227', `${Q}.lora_A`],
  ['DoRA without magnitudes', 'llama-dora', drop(`${Q}.lora_mag`), 'QD-2227', Q],
  [
    'magnitudes without DoRA',
    'llama-dora',
    { config: { use_dora: false } },
    'QD-2227',
    'magnitude',
  ],
  ['an unknown module', 'llama-lora', rename(Q, 'pooler'), 'QD-2235', 'pooler.lora_A'],
  [
    'an unknown suffix',
    'llama-lora',
    rename(/lora_(.)\./, 'lora_$1_other.'),
    'QD-2227',
    'form of name',
  ],
  [
    'two adapters',
    'llama-lora',
    rename(/(\d)(.*lora_.)/, '$1$2.task$1'),
    'QD-2227',
    '"task0" and "task1"',
  ],
  [
    'a frozen table alone',
    'llama-saved',
    rename('lm_head', 'lm_head.original_module'),
    'QD-2227',
    'frozen',
  ],
  [
    "Unsloth's 4-bit experts",
    'llama-lora',
    rename(Q, 'layers.0.mlp.experts.down_projs.0'),
    'QD-2227',
    'gpt-oss',
  ],
  ['an alpha of 0', 'llama-lora', { config: { lora_alpha: 0 } }, 'QD-2227', 'key lora_alpha'],
  [
    'a scale of 0',
    'llama-mlx',
    { config: { lora_parameters: { scale: 0 } } },
    'QD-2227',
    'lora_parameters.scale',
  ],
  [
    'too many patterns',
    'llama-lora',
    { config: { rank_pattern: { ...new Array(10_001).fill(2) } } },
    'QD-2206',
    'the limit is 10000',
  ],
  [
    'a long base name',
    'llama-lora',
    { config: { base_model_name_or_path: `/models--${'a--'.repeat(300_000)}` } },
    'QD-2206',
    'the limit is 4096',
  ],
  [
    'a large config',
    'llama-lora',
    { config: { note: 'x'.repeat(1e7) } },
    'QD-2202',
    'the limit is 10000000',
  ],
  ['a classifier', 'llama-saved', rename('lm_head', 'score'), 'QD-2227', 'classifier'],
  ['more layers', 'llama-lora', rename('layers.1.', 'layers.2.'), 'QD-2235', 'layers.2.'],
  ['fewer layers', 'llama-lora', drop('layers.1.'), 'QD-2235', 'a layer 1'],
  [
    'a module twice',
    'llama-lora',
    mapTensors((each) => [
      each,
      { ...each, name: each.name.replace('.layers', '.language_model.layers') },
    ]),
    'QD-2227',
    'the same rows',
  ],
  [
    'a token outside the base',
    'llama-tokens',
    { config: { trainable_token_indices: [1, 2, 640] } },
    'QD-2235',
    'token 640',
  ],
  [
    'too few tokens',
    'llama-tokens',
    { config: { trainable_token_indices: [1] } },
    'QD-2235',
    'trainable_tokens_delta',
  ],
  [
    'an unknown order of experts',
    'qwen35-experts',
    { config: { lora_B_layout: 'new' } },
    'QD-2227',
    'lora_B_layout',
  ],
  [
    'two orders of experts',
    'qwen35-experts',
    { config: { ...GROUPED, auto_mapping: { lora_B_layout: 'rank_major' } } },
    'QD-2227',
    'lora_B_layout',
  ],
  [
    "Gemma's embedding from an old PEFT",
    'gemma4-embedding',
    { config: { peft_version: null } },
    'QD-2227',
    'lora_embedding_A',
  ],
  [
    'a missing base',
    'llama-lora',
    { config: { base_model_name_or_path: '/no/such' } },
    'QD-2234',
    '/no/such',
  ],
  [
    'no base',
    'llama-lora',
    { config: { base_model_name_or_path: null } },
    'QD-2234',
    'does not name',
  ],
  [
    'another base',
    'llama-lora',
    { config: { base_model_name_or_path: join(published, 'qwen3') } },
    'QD-2235',
    'its shape is',
  ],
  [
    'a base in FP8',
    'llama-lora',
    { config: { base_model_name_or_path: join(published, 'qwen3-fp8') } },
    'QD-2227',
    'quantized',
  ],
  [
    'an adapter as the base',
    'llama-lora',
    { config: { base_model_name_or_path: join(adapters, 'llama-dora') } },
    'QD-2234',
    'adapter itself',
  ],
];

test.each(refused)('refuses %s', async (_, name, edit, code, text) => {
  await expect(describe(copy(name, edit))).rejects.toMatchObject({
    kind: { code },
    message: expect.stringContaining(text),
  });
});

test('refuses a truncated adapter, and --base without an adapter', async () => {
  const folder = copy('llama-lora');
  truncateSync(join(folder, 'adapter_model.safetensors'), 30_000);
  await expect(describe(folder)).rejects.toMatchObject({
    detail: { file: 'adapter_model.safetensors' },
  });
  const base = join(published, 'llama3');
  await expect(describe(base, { base })).rejects.toThrow('the model is not an adapter');
});

test('refuses a factor that is not finite', async () => {
  const spoil = (tensor: StoredTensor) => ({
    ...tensor,
    bytes: Buffer.alloc(tensor.bytes.length, 0xff),
  });
  await expect(merge(copy('llama-lora', mapTensors(spoil)))).rejects.toThrow(/lora_.\.weight/);
});

test('refuses to change a tensor that the model leaves out', async () => {
  const base = newFolder();
  cpSync(join(published, 'llama3'), base, { recursive: true });
  const addHead = (all: readonly StoredTensor[]) => [
    ...all,
    ...all
      .filter(({ name }) => name.includes(Q))
      .map((each) => ({ ...each, name: 'v_head.summary.weight' })),
  ];
  writeFileSync(
    join(base, WEIGHTS),
    rewriteSafetensors(readFileSync(join(base, WEIGHTS)), addHead),
  );
  await expect(
    describe(copy('llama-lora', rename(`model.${Q}`, 'v_head.summary')), { base }),
  ).rejects.toThrow(/QD-2236.*v_head/);
});

test('patterns in alpha_pattern cannot cause catastrophic backtracking', async () => {
  const withPatterns = (keys: readonly string[]) =>
    describe(
      copy('llama-lora', {
        config: { alpha_pattern: Object.fromEntries(keys.map((key) => [key, 1])) },
      }),
    );
  await withPatterns(['(.*)*(.*)*(.*)*x', '(\\w+|\\.|.)*!']);
  await expect(withPatterns(['(a)\\1'])).rejects.toThrow('backreferences');
  await expect(withPatterns(['a)|(b'])).rejects.toThrow('syntax');
  await expect(withPatterns(['(((){999}){999}){999}'])).rejects.toThrow('repeats');
  await expect(
    withPatterns(Array.from({ length: 999 }, (_, at) => `(.?){999}x${at}`)),
  ).rejects.toThrow('steps');
});

test('takes its name, tokenizer and template from the adapter, and the licence from the base', async () => {
  const [folder, base] = [copy('llama-added'), newFolder()];
  cpSync(join(published, 'llama3'), base, { recursive: true });
  writeFileSync(join(base, 'README.md'), '---\nlicense: mit\nmodel_name: Base\n---\n');
  writeFileSync(join(folder, 'chat_template.jinja'), 'own');
  const read = async () => {
    const { name, model } = await describe(folder, { base });
    const entries = [...model.general, ...model.vocabulary].map(({ key, value }) => [
      key,
      value.value,
    ]);
    return { name, ...Object.fromEntries(entries) };
  };
  expect(await read()).toMatchObject({
    name: 'my-adapter',
    'general.license': 'mit',
    'tokenizer.chat_template': 'own',
    'tokenizer.ggml.tokens': expect.arrayContaining(['<extra0>']),
  });
  // The base has a template only in a file that the adapter replaces.
  for (const each of [folder, base]) rmSync(join(each, 'chat_template.jinja'));
  writeFileSync(join(base, 'tokenizer_config.json'), '{"chat_template": "inherited"}');
  expect(await read()).toMatchObject({ 'tokenizer.chat_template': 'inherited' });
});

test("accepts an adapter's file in place of its folder", async () => {
  const { model } = await describe(join(adapters, 'llama-added/adapter_model.safetensors'));
  expect(model.tensors.find(({ name }) => name === 'token_embd.weight')?.shape).toEqual([128, 642]);
});

test('reads a base model in PyTorch format', async () => {
  const folder = newFolder();
  mkdirSync(folder, { recursive: true });
  const base = newFolder();
  cpSync(join(published, 'qwen3'), base, { recursive: true });
  const norm = {
    name: 'model.norm.weight',
    dtype: 'F32',
    shape: [256],
    bytes: Buffer.alloc(1024, 0x3f),
  };
  copyAdapter('llama-lora', folder, { tensors: () => [norm] });
  const expected = digest(await merge(folder, base));
  rmSync(join(base, WEIGHTS));
  cpSync(join(published, '../saved-by/pytorch'), base, { recursive: true });
  const { model, files } = await describe(folder, { base });
  expect(model.tensors.length).toBe(Object.keys(expected).length);
  const read = (source: Source) =>
    Promise.all(files.map(({ file }) => readSmall(source, file, 1e8, signal)));
  const merged = (await use(folder, { base }, read)).flatMap((file) => [...byName(file)]);
  expect(digest(new Map(merged))).toMatchObject(expected);
});

const SHA = 'a'.repeat(40);

test.each([
  ['unsloth/Qwen3-8B-unsloth-bnb-4bit', '/srv/run', ['hf:unsloth/Qwen3-8B']],
  ['unsloth/llama-3-8b-BNB-4bit', undefined, ['hf:unsloth/llama-3-8b']],
  ['org/name', '/srv/out/run', ['/srv/out/org/name', '/srv/org/name', 'hf:org/name']],
  [`/c/models--org--name/snapshots/${SHA}`, undefined, [`hf:org/name@${SHA}`]],
  ['/models/base', '/srv/run', ['/models/base']],
  // An adapter on a hub cannot make quantd read a local folder.
  ['/models/base', undefined, []],
])('lists where to look for the base %s of an adapter in %s', (base, folder, sources) => {
  const config = new AdapterConfig({ peft_type: 'LORA', base_model_name_or_path: base });
  const found = listBaseCandidates(config, folder);
  expect(found.sources).toEqual(sources);
  expect(found.notices.length).toBe(/4bit/.test(base) ? 1 : 0);
});
