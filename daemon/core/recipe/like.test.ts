import { expect, test } from 'vitest';
import type { BlockTypeName } from '../gguf/block-types.ts';
import type { Model } from '../models/family.ts';
import { withAliases } from '../models/fused-tensors.ts';
import { u32 } from '../models/key-values.ts';
import { type Layout, outputLike } from './like.ts';
import { withStoredTypes } from './recipe-from.ts';
import { assignTypes } from './type-rules.ts';

type Types = Readonly<Record<string, BlockTypeName>>;

interface Traits {
  readonly architecture?: string;
  readonly layers?: number;
  readonly mtpLayers?: number;
  readonly tokens?: number;
}

function modelOf(types: Types, traits: Traits = {}): Model {
  const { architecture = 'qwen3', layers = 1, mtpLayers = 0, tokens = 256 } = traits;
  const tensors = Object.entries(types).map(([stem, dtype]) => ({
    name: `${stem}.weight`,
    shape: [256, stem.startsWith('blk.') ? 256 : tokens],
    keepF32: false,
    source: { kind: 'gguf' as const, dtype, parts: [], shard: 0 },
  }));
  return {
    shape: { architecture, layers: layers + mtpLayers, heads: 2, kvHeads: 2, experts: 0 },
    tensors: withAliases(tensors),
    general: [],
    parameters: [u32(`${architecture}.nextn_predict_layers`, mtpLayers)],
    vocabulary: [],
    leftOut: [],
  };
}

function sourceOf(stems: string, traits?: Traits): Model {
  return modelOf(Object.fromEntries(stems.split(' ').map((stem) => [stem, 'BF16'])), traits);
}

function layoutOf(model: Model, more: Partial<Layout> = {}): Layout {
  return { model, given: 'other.gguf', fileName: 'other.gguf', repository: undefined, ...more };
}

/** The types that the recipe gives to the source. */
function typesLike(model: Model, other: Model): Types {
  const { ftype, options } = outputLike({ model, whole: model }, layoutOf(other), false).output;
  const tensors = withStoredTypes(model);
  const types = assignTypes({ shape: model.shape, tensors, ftype, options, hasImportance: true });
  return Object.fromEntries(
    tensors.map(({ name }, index) => [name.replace('.weight', ''), types[index]?.type ?? 'F32']),
  );
}

test('a fused tensor gets the largest type of its parts, and separate parts get the fused type', () => {
  const parts = { 'blk.0.ffn_gate': 'Q3_K', 'blk.0.ffn_up': 'Q5_K' } as const;
  expect(typesLike(sourceOf('blk.0.ffn_gate_up'), modelOf(parts))).toEqual({
    'blk.0.ffn_gate_up': 'Q5_K',
  });
  const fused = modelOf({ 'blk.0.ffn_gate_up': 'IQ4_XS' });
  expect(typesLike(sourceOf('blk.0.ffn_gate blk.0.ffn_up'), fused)).toEqual({
    'blk.0.ffn_gate': 'IQ4_XS',
    'blk.0.ffn_up': 'IQ4_XS',
  });
});

test('the matrix that computes the logits keeps its type, tied or not, and with added tokens', () => {
  const untied = modelOf({ token_embd: 'Q3_K', output: 'Q6_K' });
  expect(typesLike(sourceOf('token_embd', { tokens: 260 }), untied)).toEqual({
    token_embd: 'Q6_K',
  });
  expect(typesLike(sourceOf('token_embd output'), modelOf({ token_embd: 'Q5_K' }))).toEqual({
    token_embd: 'Q5_K',
    output: 'Q5_K',
  });
});

test('an MTP layer may be missing on either side, and gets no type that needs an imatrix', () => {
  const stems = 'blk.0.ffn_up blk.1.ffn_up blk.1.nextn.eh_proj';
  const withMtp = sourceOf(stems, { mtpLayers: 1 });
  const without = modelOf({ 'blk.0.ffn_up': 'IQ2_XXS' });
  expect(typesLike(withMtp, without)).toEqual({
    'blk.0.ffn_up': 'IQ2_XXS',
    'blk.1.ffn_up': 'Q4_K',
    'blk.1.nextn.eh_proj': 'Q4_K',
  });
  const published = modelOf(
    { 'blk.0.ffn_up': 'Q2_K', 'blk.1.ffn_up': 'Q8_0', 'blk.1.nextn.eh_proj': 'Q8_0' },
    { mtpLayers: 1 },
  );
  expect(typesLike(sourceOf('blk.0.ffn_up'), published)).toEqual({ 'blk.0.ffn_up': 'Q2_K' });
});

test.each([
  [{ architecture: 'llama' }, "its architecture is llama, but the source's is qwen3"],
  [{ layers: 2 }, 'it has 2 layers, and the source has 1'],
])('a file of another model is refused: %o', (traits, why) => {
  const other = modelOf({ token_embd: 'Q4_K' }, traits);
  expect(() => typesLike(sourceOf('token_embd'), other)).toThrow(
    expect.objectContaining({ detail: { file: 'other.gguf', why } }),
  );
});

test.each([
  ['Qwen3-8B-UD-Q4_K_XL-00001-of-00002.gguf', 'unsloth/Qwen3-8B-GGUF', 'like-unsloth-Q4_K_XL_MIXR'],
  ['qwen3.i1-iq3_xxs.gguf', undefined, 'like-IQ3_XXS_MIXR'],
  ['\u202emodel.gguf', undefined, 'like-Q4_K_M_MIXR'],
])(
  'the output for %s has a name of its own, and credits the file',
  (fileName, repository, name) => {
    const model = sourceOf('token_embd');
    const layout = layoutOf(modelOf({ token_embd: 'Q4_K' }), { fileName, repository });
    const { output } = outputLike({ model, whole: model }, layout, true);
    expect(output).toMatchObject({ name, refine: true, scale: true });
    expect(output.note).toContain(fileName.replace('\u202e', '?'));
  },
);
