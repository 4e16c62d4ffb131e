/**
 * Goal: a checkpoint that another program saved gives the GGUF and the imatrix of the original, or a refusal.
 * Method: files of MLX, llm-compressor and PyTorch (fixtures/saved-by/), and originals rewritten with the names
 * and layouts of such files.
 *
 * @module-tag long
 */

import { createHash } from 'node:crypto';
import { readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { readGguf } from '../oracle/gguf-file.ts';
import { endDaemons } from '../support/cluster.ts';
import { startRun } from '../support/cluster-run.ts';
import { startHub } from '../support/hub/loopback-hub.ts';
import { directoryRepository } from '../support/hub/repository.ts';
import { startCoordinator, startWorkers } from '../support/imatrix-run.ts';
import { makeScratch, mustRunQuantd, runQuantd } from '../support/quantd.ts';
import { soakTest } from '../support/soak.ts';
import { type Edited, openPublished, type Stored } from './edited.ts';
import { published } from './families.ts';
import { differences, listGguf } from './listing.ts';
import { unpackExperts } from './unpack-experts.ts';

const savedBy = (program: string): string => join(published, '../saved-by', program);

let scratch: Awaited<ReturnType<typeof makeScratch>>;
let count = 0;
const fresh = (ending = ''): string => join(scratch.path, `${count++}${ending}`);
beforeAll(async () => {
  scratch = await makeScratch('programs');
});
afterAll(async () => {
  await scratch.remove();
});

const CONVERT = ['convert', '--type', 'F32', '--name', 'x'];
const IMATRIX = [
  'imatrix',
  '--calibration',
  join(published, '../evaluation.txt'),
  '--chunks',
  '1',
  '--ctx',
  '32',
];

async function made(source: string, command: readonly string[]): Promise<string> {
  const out = fresh('.gguf');
  await mustRunQuantd([...command, source, '--out', out]);
  return out;
}

async function expectSameTensors(one: string, other: string): Promise<void> {
  const [ours, theirs] = [await listGguf(one), await listGguf(other)];
  expect(differences({ ...ours, keys: {} }, { ...theirs, keys: {} })).toEqual([]);
}

const folderOf = (model: Edited): Promise<string> => model.write(fresh());

// ── Rewriting, in BF16 ──────────────────────────────────────────────────────────────────────────

function stack(parts: readonly Stored[]): Stored {
  const shape = [parts.length, ...(parts[0]?.shape ?? [])];
  return { dtype: 'BF16', shape, bytes: Buffer.concat(parts.map(({ bytes }) => bytes)) };
}

function unstack({ dtype, shape: [length = 0, ...shape], bytes }: Stored): Stored[] {
  const size = bytes.length / length;
  return Array.from({ length }, (_, at) => ({
    dtype,
    shape,
    bytes: bytes.subarray(at * size, (at + 1) * size),
  }));
}

function transpose({ shape: [rows = 0, columns = 0], bytes }: Stored): Stored {
  const from = new Uint16Array(Uint8Array.from(bytes).buffer);
  const to = from.map((_, at) => from[(at % rows) * columns + Math.floor(at / rows)] ?? 0);
  return { dtype: 'BF16', shape: [columns, rows], bytes: new Uint8Array(to.buffer) };
}

/** Some rows of each expert. */
const rowsOf = (
  experts: readonly Stored[],
  isTaken: (row: number, rows: number) => boolean,
): Stored =>
  stack(
    experts.map((each) => stack(unstack(each).filter((_, row, all) => isTaken(row, all.length)))),
  );

type Rewrite = (
  name: string,
  tensor: Stored,
  all: ReadonlyMap<string, Stored>,
) => [string, Stored][] | undefined;

function rewrite(model: Edited, change: Rewrite): Edited {
  const before = new Map(model.tensors);
  model.tensors.clear();
  for (const [name, tensor] of before) {
    for (const [to, each] of change(name, tensor, before) ?? [[name, tensor]])
      model.tensors.set(to, each);
  }
  return model;
}

/** mlx_lm 0.32 writes these names for each family. */
const asMlx: Rewrite = (name, tensor, all) => {
  const [, stem, first, part = ''] = /^(.*)\.experts\.(\d+)\.(\w+)\.weight$/.exec(name) ?? [];
  if (first !== undefined) {
    const experts = Array.from(
      all,
      (_, at) => all.get(`${stem}.experts.${at}.${part}.weight`) ?? [],
    ).flat();
    const own = { w1: 'gate_proj', w2: 'down_proj', w3: 'up_proj' }[part] ?? part;
    return first === '0' ? [[`${stem}.switch_mlp.${own}.weight`, stack(experts)]] : [];
  }
  const [, layer, joined] =
    /^(.*)\.(gate_up_proj|down_proj|(?:in|out)put_linear\.weight)$/.exec(name) ?? [];
  if (joined === undefined) return undefined;
  const to = (own: string) =>
    `${layer}.switch_${joined.includes('linear') ? 'mlp' : 'glu'}.${own}_proj.weight`;
  if (/^(?:down|out)/.test(joined)) return [[to('down'), tensor]];
  return [
    [to('gate'), rowsOf(unstack(tensor), (row, rows) => row < rows / 2)],
    [to('up'), rowsOf(unstack(tensor), (row, rows) => row >= rows / 2)],
  ];
};

const withSuffix: Rewrite = (name, tensor) =>
  /\.experts\./.test(name) ? [[`${name}.weight`, tensor]] : undefined;

/** gpt-oss in BF16, with what `change` makes of the untransposed experts of each projection. */
async function gptOss(
  change: (stem: string, end: string, experts: Stored[]) => [string, Stored][],
): Promise<Edited> {
  const folder = fresh();
  await unpackExperts(join(published, 'gpt-oss'), folder);
  return rewrite(await openPublished('gpt-oss', folder), (name, tensor) => {
    const [, stem, bias] = /^(.*\.experts\.\w+_proj)(_bias)?$/.exec(name) ?? [];
    if (stem === undefined) return undefined;
    return change(
      stem,
      bias ? 'bias' : 'weight',
      bias ? unstack(tensor) : unstack(tensor).map(transpose),
    );
  });
}

const gptOssOfMlx = () =>
  gptOss((stem, end, experts) =>
    stem.endsWith('down_proj')
      ? [[`${stem}.${end}`, stack(experts)]]
      : ['gate', 'up'].map((part, odd) => [
          `${stem.replace('gate_up', part)}.${end}`,
          rowsOf(experts, (row) => row % 2 === odd),
        ]),
  );

const gptOssOfUnsloth = async () =>
  rewrite(
    await gptOss((stem, end, experts) =>
      experts.map((each, at) => [`${stem}s.${at}.${end}`, each]),
    ),
    (name, tensor) => [[name.replace('.router.', '.router.linear.'), tensor]],
  );

async function compressedBlocks(weights: object = {}, settings: object = {}): Promise<Edited> {
  const model = await openPublished('qwen3-fp8');
  model.edit('config.json', (config) => {
    const group = { weights: { strategy: 'block', block_structure: [128, 128], ...weights } };
    config['quantization_config'] = {
      quant_method: 'compressed-tensors',
      config_groups: { group },
      ...settings,
    };
  });
  const scalar = { dtype: 'BF16', shape: [1], bytes: Uint8Array.of(0x80, 0x3f) };
  model.tensors.set('model.layers.0.self_attn.k_scale', scalar);
  model.tensors.set('model.layers.0.self_attn.q_proj.input_scale', scalar);
  return rewrite(model, (name, tensor) => [[name.replace('_scale_inv', '_scale'), tensor]]);
}

async function ofPytorch(): Promise<Edited> {
  const model = await openPublished('qwen3', savedBy('pytorch'));
  model.tensors.clear();
  return model;
}

const rewritten = (name: string, change: Rewrite) => async () =>
  rewrite(await openPublished(name), change);

// ── The same model ──────────────────────────────────────────────────────────────────────────────

const forms: [form: string, original: string, saved: () => Promise<Edited>][] = [
  ['shards of PyTorch', 'qwen3', ofPytorch],
  ['FP8 blocks of compressed-tensors', 'qwen3-fp8', compressedBlocks],
  ['experts of MLX', 'qwen3-moe', rewritten('qwen3-moe', asMlx)],
  ['experts of MLX', 'gemma4-moe-vision', rewritten('gemma4-moe-vision', asMlx)],
  ['experts of MLX', 'mixtral', rewritten('mixtral', asMlx)],
  ['experts of MLX', 'granite-moe', rewritten('granite-moe', asMlx)],
  ['experts of MLX', 'gpt-oss', gptOssOfMlx],
  ['a linear layer for each expert', 'gpt-oss', gptOssOfUnsloth],
  ['experts that end in .weight', 'qwen35-moe', rewritten('qwen35-moe', withSuffix)],
];

test.each(forms)('%s give the same tensors as %s', async (_, original, saved) => {
  const source = await folderOf(await saved());
  await expectSameTensors(
    await made(source, CONVERT),
    await made(join(published, original), CONVERT),
  );
});

const numbersOf = ({ bytes }: { readonly bytes: Uint8Array }) =>
  new Float32Array(Uint8Array.from(bytes).buffer);

test('an MLX Qwen3.5 gives the original tensors, without adding 1 to its norms twice', async () => {
  const source = await folderOf(await openPublished('qwen35-moe', savedBy('mlx')));
  const { tensors } = await readGguf(await made(source, CONVERT));
  const original = await readGguf(await made(join(published, 'qwen35-moe'), CONVERT));
  const withoutMtp = original.tensors.filter(({ name }) => !name.startsWith('blk.2.'));
  expect(tensors).toHaveLength(withoutMtp.length);
  for (const tensor of withoutMtp) {
    const ours = numbersOf(
      tensors.find(({ name }) => name === tensor.name) ?? expect.fail(tensor.name),
    );
    const errors = numbersOf(tensor).map((value, at) => Math.abs((ours[at] ?? Infinity) - value));
    // MLX rounds the sum to BF16.
    const allowed = /(?<!ssm_)norm\.weight$/.test(tensor.name) ? 2 ** -7 : 0;
    expect(
      errors.reduce((one, other) => Math.max(one, other)),
      tensor.name,
    ).toBeLessThanOrEqual(allowed);
  }
});

test('FP8 with per-row scales dequantizes to the same values as compressed-tensors', async () => {
  const source = await folderOf(await openPublished('llama3', savedBy('llm-compressor')));
  const { tensors } = await readGguf(await made(source, ['convert', '--type', 'BF16']));
  const { head_dim: size } = JSON.parse(await readFile(join(source, 'config.json'), 'utf8'));
  const digests = tensors.map(({ name, shape, bytes }) => {
    if (!/attn_[qk]\./.test(name)) return createHash('sha256').update(bytes).digest('hex');
    // A GGUF interleaves the two halves of each head.
    const rows = unstack({ dtype: 'BF16', shape: shape.toReversed(), bytes });
    const from = (row: number) =>
      row - (row % size) + ((2 * row) % size) + Math.floor((row % size) / (size / 2));
    const inHalves = Buffer.concat(rows.map((_, row) => rows[from(row)]?.bytes ?? expect.fail()));
    return createHash('sha256').update(inHalves).digest('hex');
  });
  const theirs = Object.values(
    JSON.parse(await readFile(join(source, 'dequantized.json'), 'utf8')),
  );
  expect(theirs).toHaveLength(14);
  expect(digests).toEqual(expect.arrayContaining(theirs));
});

/** Gemma 4 joins gate and up, which have factors of their own here: powers of two, so BF16 is exact. */
async function gemmaExperts(isEightBit: boolean): Promise<Edited> {
  const model = rewrite(await openPublished('gemma4-moe-vision'), (name, { shape }) => {
    if (!name.endsWith('.experts.gate_up_proj')) return undefined;
    const [experts = 0, both = 0, columns = 0] = shape;
    return Array.from({ length: 2 * experts }).flatMap((_, half): [string, Stored][] => {
      const own = name.replace(
        'gate_up_proj',
        `${half >> 1}.${half % 2 ? 'up' : 'gate'}_proj.weight`,
      );
      const factors = Uint16Array.from(
        { length: both / 2 },
        (_row, row) => (120 + ((row + half) % 5)) << 7,
      );
      const codes = Uint8Array.from(
        { length: (both / 2) * columns },
        (_code, at) => 0x38 | ((at * 37) & 0x87),
      );
      const wide = Uint16Array.from(
        codes,
        (code, at) =>
          ((code & 0x80) << 8) | (factors[Math.floor(at / columns)] ?? 0) | ((code & 7) << 4),
      );
      const matrix = {
        dtype: 'BF16',
        shape: [both / 2, columns],
        bytes: new Uint8Array(wide.buffer),
      };
      if (!isEightBit) return [[own, matrix]];
      return [
        [own, { ...matrix, dtype: 'F8_E4M3', bytes: codes }],
        [
          `${own}_scale`,
          { dtype: 'BF16', shape: [both / 2, 1], bytes: new Uint8Array(factors.buffer) },
        ],
      ];
    });
  });
  const { quantization_config: settings } = (
    await openPublished('llama3', savedBy('llm-compressor'))
  ).json('config.json');
  model.edit('config.json', (config) => ({ ...config, quantization_config: settings }));
  return model;
}

test("the gate and up projections of Gemma 4's experts keep their own scales", async () => {
  const [eight, wide] = [
    await folderOf(await gemmaExperts(true)),
    await folderOf(await gemmaExperts(false)),
  ];
  for (const command of [CONVERT, IMATRIX])
    await expectSameTensors(await made(eight, command), await made(wide, command));
});

test('accepts a PyTorch file in place of its folder, but prefers safetensors beside it', async () => {
  const source = await folderOf(await ofPytorch());
  await rm(join(source, 'pytorch_model.bin.index.json'));
  const original = await made(join(published, 'qwen3'), CONVERT);
  await expectSameTensors(
    await made(join(source, 'pytorch_model-00002-of-00002.bin'), CONVERT),
    original,
  );
  const both = await openPublished('qwen3');
  both.text('pytorch_model.bin', 'never read');
  expect((await both.describe()).notices).toEqual([]);
});

describe('on other machines', () => {
  afterAll(endDaemons);

  soakTest(
    'a cluster gets the same results from these formats as one machine from the originals',
    async () => {
      const coordinator = await startCoordinator(scratch.path);
      await startWorkers(scratch.path, coordinator, [{ name: 'a' }]);
      const quantize = [
        'quantize',
        '--type',
        'Q8_0',
        '--pure',
        '--allow-requantize',
        '--name',
        'x',
      ];
      // Other machines treat all new names alike.
      const own = forms.filter(([, name]) => ['qwen3', 'qwen3-fp8', 'gpt-oss'].includes(name));
      for (const [, original, saved] of own) {
        const source = await folderOf(await saved());
        for (const command of [IMATRIX, quantize]) {
          const out = fresh('.gguf');
          await startRun([...command, source, '--out', out, '--json'], coordinator.data).done;
          await expectSameTensors(out, await made(join(published, original), command));
        }
      }
    },
  );

  test('PyTorch shards are read from a hub, even if it lists no files', async () => {
    const source = await folderOf(await ofPytorch());
    const lfs = (file: string): boolean => file.endsWith('.bin');
    const hub = await startHub(await directoryRepository(source, { name: 'org/old', lfs }));
    hub.rule({ at: 'hub', path: '/api/', trouble: { kind: 'status', status: 404 }, times: 99 });
    const ours = await made('org/old', [...CONVERT, '--hub-url', hub.url]).finally(() =>
      hub.close(),
    );
    await expectSameTensors(ours, await made(join(published, 'qwen3'), CONVERT));
  });
});

// ── Class names ─────────────────────────────────────────────────────────────────────────────────

async function withConfig(name: string, values: object): Promise<Edited> {
  const model = await openPublished(name);
  model.edit('config.json', (config) => ({ ...config, ...values }));
  return model;
}

test.each([
  ['qwen3', ['FSDPQwen3ForCausalLM']],
  ['qwen3', null],
  ['llama3', ['LLaMAForCausalLM']],
  ['gpt-oss', ['OptimizedModule']],
  ['qwen35-moe', []],
  ['gemma4-unified', undefined],
])('%s with architectures = %j is still recognized, with a note', async (name, architectures) => {
  const { model, notices } = await (await withConfig(name, { architectures })).describe();
  const original = await openPublished(name);
  expect(model).toEqual((await original.describe()).model);
  expect(notices.join()).toContain(`using ${original.json('config.json')['architectures']}`);
});

test.each(['Qwen3ForSequenceClassification', 'FSDPMambaForCausalLM'])(
  '%s is not guessed from model_type; the error lists known families and a command',
  async (name) => {
    const source = await folderOf(await withConfig('qwen3', { architectures: [name] }));
    const { code, stderr } = await runQuantd([...CONVERT, source, '--out', fresh('.gguf')]);
    expect(code).toBe(4);
    expect(stderr).toMatch(/QD-2301.*supported: .*Llama, .*Qwen3, .*--imatrix FILE/s);
    expect(stderr).toContain(
      `convert_hf_to_gguf.py ${source} --outtype bf16 --outfile qwen3-BF16.gguf`,
    );
  },
);

test.each([['DeepseekV32ForCausalLM', 'DeepSeek V3.2']])(
  'the error for %s names the model',
  async (architecture, name) => {
    const model = await withConfig('qwen3', { architectures: [architecture] });
    await expect(model.describe()).rejects.toThrow(new RegExp(`QD-2301.* is ${name}`));
  },
);

test('an unknown family is not told to download a tokenizer.json that it does not have', async () => {
  const model = await withConfig('qwen3', { architectures: ['QWenLMHeadModel'] });
  model.files.delete('tokenizer.json');
  await expect(model.describe()).rejects.toThrow('QD-2301');
});

// ── Refusals ────────────────────────────────────────────────────────────────────────────────────

test.each<[string, object, object]>([
  ['scales that do not match the block size', { block_structure: [64, 64] }, {}],
  ['zero points', { symmetric: false }, {}],
  ['rotated inputs', {}, { transform_config: { config_groups: {} } }],
])('compressed-tensors with %s is refused', async (_, weights, settings) => {
  await expect((await compressedBlocks(weights, settings)).describe()).rejects.toThrow('QD-2226');
});

test('drops the MTP layer of a checkpoint with MLX-style convolutions', async () => {
  const model = await openPublished('qwen35-moe', savedBy('mlx'));
  for (const [name, tensor] of (await openPublished('qwen35-moe')).tensors) {
    if (name.startsWith('mtp.')) model.tensors.set(name, tensor);
  }
  const { keys, notices } = await model.describe();
  expect(keys.get('qwen35moe.block_count')).toBe(2);
  expect(notices.join()).toContain('the MTP layer is left out: MLX');
});

test('refuses a checkpoint that stores its experts in two layouts', async () => {
  const model = await openPublished('qwen3-moe');
  for (const [name, tensor] of (await rewritten('qwen3-moe', asMlx)()).tensors)
    model.tensors.set(name, tensor);
  await expect(model.describe()).rejects.toThrow(/QD-2216.*also stored as .*switch_mlp/);
});

test('a wrong shape is reported under the name in the file', async () => {
  const model = rewrite(await withConfig('qwen3-moe', { moe_intermediate_size: 64 }), asMlx);
  await expect(model.describe()).rejects.toThrow(/QD-2304.*switch_mlp\.gate_proj/);
});

test('a missing tensor is reported with the unknown ones, if there are any', async () => {
  const gate = /(?<=layers\.0\.mlp\.experts\.\d+\.)gate_proj/;
  const renamed = rewritten('qwen3-moe', (name, tensor) => [
    [name.replace(gate, 'w_gate'), tensor],
  ]);
  await expect((await renamed()).describe()).rejects.toThrow(
    /^QD-2302 .*gate_proj.*left over: "[^"]*w_gate\.weight", "[^"]*", "[^"]*" and 3 more$/,
  );
  const lost = rewritten('qwen3-moe', (name) => (gate.test(name) ? [] : undefined));
  await expect((await lost()).describe()).rejects.toThrow(/^QD-2302 .*ffn_gate_exps\.weight$/);
});
