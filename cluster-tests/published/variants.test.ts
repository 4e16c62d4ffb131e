/**
 * Goal: settings and forms that no fixture has are converted and measured as llama.cpp runs them.
 * Method: a fixture is edited. Either its file must stay the same, or libllama must confirm our logits and matrix.
 *
 * @module-tag long
 */

import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { drawChunks, widenCheckpoint } from '../forward/checkpoints.ts';
import { llamaForward } from '../forward/llama-forward.ts';
import { openKernels, openNative } from '../forward/native-model.ts';
import { observeNative } from '../forward/native-run.ts';
import { whyNoOracle } from '../oracle/llama.ts';
import { compareEndToEnd } from '../reference/against-llama.ts';
import { logitLimits, matrixExcesses, matrixLimits } from '../reference/limits.ts';
import { inF32 } from '../reference/mutations.ts';
import { seededRandom } from '../support/checkpoints/random.ts';
import { encodeWeights } from '../support/checkpoints/safetensors.ts';
import { makeScratch, mustRunQuantd } from '../support/quantd.ts';
import { type Edited, openPublished, type Stored, type Values } from './edited.ts';
import { published } from './families.ts';
import { differences, listGguf } from './listing.ts';

type Variant = readonly [name: string, what: string, edit: (model: Edited) => void];

let scratch: Awaited<ReturnType<typeof makeScratch>>;
beforeAll(async () => {
  scratch = await makeScratch('variants');
});
afterAll(() => scratch.remove());

const configured = (change: Values) => (model: Edited) =>
  model.edit('config.json', (config) => ({ ...config, ...change }));

/** Replaces each tensor whose name matches by those that `change` returns. */
function replace(
  { tensors }: Edited,
  pattern: RegExp,
  change: (name: string, tensor: Stored) => Readonly<Record<string, Stored>>,
): void {
  for (const [name, tensor] of [...tensors].filter(([each]) => pattern.test(each))) {
    tensors.delete(name);
    for (const entry of Object.entries(change(name, tensor))) tensors.set(...entry);
  }
}

const random = seededRandom(1);
function matrix(rows: number, columns: number): Stored {
  const numbers = Float32Array.from(
    { length: rows * columns },
    () => random.normal() / Math.sqrt(columns),
  );
  return { dtype: 'BF16', shape: [rows, columns], bytes: encodeWeights(numbers, 'BF16') };
}

function transposed({ dtype, shape, bytes }: Stored): Stored {
  const [experts = 0, rows = 0, columns = 0] = shape;
  const from = new Uint16Array(Uint8Array.from(bytes).buffer);
  const to = from.map((_, at) => {
    const inMatrix = at % (rows * columns);
    return from[at - inMatrix + (inMatrix % rows) * columns + Math.floor(inMatrix / rows)] ?? 0;
  });
  return { dtype, shape: [experts, columns, rows], bytes: new Uint8Array(to.buffer) };
}

async function convert(source: string, type: string, folder: string): Promise<string> {
  const out = join(scratch.path, folder, `${type}.gguf`);
  await mustRunQuantd(['convert', source, '--type', type, '--out', out]);
  return out;
}

test.each<Variant>([
  [
    'qwen3-vl-moe',
    'experts that are not transposed',
    (model) => replace(model, /\.experts\./, (name, tensor) => ({ [name]: transposed(tensor) })),
  ],
  [
    'nemotron3',
    'the names that transformers has in memory',
    (model) =>
      replace(model, /^backbone/, (name, tensor) => ({
        [name.replace('backbone', 'model')]: tensor,
      })),
  ],
  [
    'nemotron3',
    'a bare Infinity in config.json',
    (model) => {
      const config = JSON.stringify(
        { ...model.json('config.json'), time_step_limit: [0, 'open'] },
        null,
        2,
      );
      model.text('config.json', config.replace('"open"', 'Infinity'));
    },
  ],
  ['lfm2', 'tie_embedding against tie_word_embeddings', configured({ tie_word_embeddings: false })],
])('%s gives the same file with %s', async (name, what, edit) => {
  const model = await openPublished(name);
  edit(model);
  const edited = await convert(await model.write(join(scratch.path, what)), 'BF16', what);
  const original = await convert(join(published, name), 'BF16', `before ${what}`);
  expect(differences(await listGguf(edited), await listGguf(original))).toEqual([]);
});

const LATENT = 32;

function latentExperts(model: Edited): void {
  configured({ moe_latent_size: LATENT })(model);
  const { hidden_size: hidden, moe_intermediate_size: width } = model.json('config.json');
  replace(model, /\.experts\.\d+\./, (name) => ({
    [name]: name.includes('up_proj') ? matrix(width, LATENT) : matrix(LATENT, width),
  }));
  replace(model, /gate\.weight$/, (name, tensor) => ({
    [name]: tensor,
    [name.replace('gate', 'fc1_latent_proj')]: matrix(LATENT, hidden),
    [name.replace('gate', 'fc2_latent_proj')]: matrix(hidden, LATENT),
  }));
}

function attentionOnly(model: Edited): void {
  configured({ layer_types: new Array(3).fill('attention'), position_embedding_type: 'rope' })(
    model,
  );
  replace(model, /\.mamba\./, () => ({}));
  replace(model, /\.self_attn\./, (name, tensor) =>
    Object.fromEntries([0, 1, 2].map((n) => [name.replace(/\d/, String(n)), tensor])),
  );
}

describe.skipIf(whyNoOracle() !== undefined)('in llama.cpp', () => {
  test.each<Variant>([
    [
      'lfm2',
      'YaRN',
      configured({
        rope_scaling: { rope_type: 'yarn', factor: 4, original_max_position_embeddings: 64 },
      }),
    ],
    [
      'lfm3',
      'no norms after its branches',
      (model) => {
        configured({ use_sandwich_norm: false })(model);
        replace(model, /\.post_/, () => ({}));
      },
    ],
    [
      'nemotron35',
      'groups of experts',
      configured({ n_group: 3, topk_group: 1, norm_topk_prob: false }),
    ],
    ['nemotron3', 'latent experts', latentExperts],
    ['granite4', 'no RoPE', configured({ position_embedding_type: 'nope' })],
    ['granite4-h', 'RoPE', configured({ position_embedding_type: 'rope' })],
    ['granite4-h', 'attention in every layer', attentionOnly],
    [
      'spark25',
      'other RoPE settings',
      configured({
        rope_parameters: {
          full_attention: { rope_theta: 500, partial_rotary_factor: 1 },
          sliding_attention: { rope_theta: 100, partial_rotary_factor: 0.5 },
        },
      }),
    ],
    [
      'flint',
      'another base and plain weights',
      configured({ rope_parameters: { rope_theta: 100 }, norm_topk_prob: false }),
    ],
  ])('%s with %s gives the same logits and imatrix as in quantd', async (name, what, edit) => {
    const edited = await openPublished(name);
    edit(edited);
    const source = await edited.write(join(scratch.path, what));
    const wide = join(scratch.path, what, 'wide');
    await widenCheckpoint(source, wide);
    const kernels = openKernels();
    onTestFinished(() => kernels.close());
    const model = inF32(await openNative(kernels, source, [wide]));
    const chunks = drawChunks(model.forward.vocabulary, { count: 1, tokens: 44, seed: 7 });
    const gguf = await convert(source, 'F32', what);
    const want = { statistics: true, routing: true, logits: true };
    const theirs = await llamaForward({ gguf, chunks, want });
    const found = compareEndToEnd(
      model.forward,
      await observeNative(model, chunks),
      theirs,
      logitLimits.F32,
    );
    expect(found.flips).toEqual([]);
    expect(found.logits).toBeLessThanOrEqual(logitLimits.F32);
    expect(matrixExcesses(found, matrixLimits.F32)).toEqual([]);
    // Its settings can be read back.
    const short = ['--calibration', 'fixtures/calibration.txt', '--chunks', '1', '--ctx', '16'];
    await mustRunQuantd([
      'imatrix',
      gguf,
      ...short,
      '--out',
      join(scratch.path, what, 'matrix.gguf'),
    ]);
  });
});
