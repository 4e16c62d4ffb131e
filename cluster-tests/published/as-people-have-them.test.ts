/**
 * Goal: checkpoints as trainers and merging tools leave them give the right model, and quantd says what
 * it has corrected.
 * Method: published checkpoints with one thing changed; the untouched one, or what llama.cpp's own
 * converter writes, is the measure.
 */

import { expect, test } from 'vitest';
import { type Edited, openPublished, type Values } from './edited.ts';

/** The model that `change` makes of the published one, beside that itself. */
async function changed(name: string, change: (model: Edited) => unknown) {
  const edited = await openPublished(name);
  await change(edited);
  const [ours, original] = [await edited.describe(), await (await openPublished(name)).describe()];
  const notices = ours.notices.filter((notice) => !original.notices.includes(notice));
  return { ...ours, notices, original };
}

test.each([
  { quant_method: 'bitsandbytes', load_in_4bit: true },
  { quant_method: 'gptq', bits: 4 },
  { quant_method: 'fp8' },
])('float weights are read as floats despite a stale quantization config: %o', async (method) => {
  const { model, notices, original } = await changed('qwen3', (edited) => {
    edited.edit('config.json', (config) => ({ ...config, quantization_config: method }));
  });
  expect(model).toEqual(original.model);
  expect(notices).toEqual([expect.stringContaining(`by ${method.quant_method}`)]);
});

test.each(['bos', 'eos', 'pad', 'unk'])('%s_token_id -1 is treated as unset', async (kind) => {
  const { model, original } = await changed('mistral', (edited) => {
    edited.edit('config.json', (config) => ({ ...config, [`${kind}_token_id`]: -1 }));
  });
  expect(model).toEqual(original.model);
});

/** The values of the text model. */
const textOf = (config: Values): Values => config['text_config'] ?? config;

/** Rows behind the last of the embedding and the head, for tokens that somebody has added. */
function addRows(edited: Edited, count: number): void {
  for (const [name, tensor] of edited.tensors) {
    if (!/embed_tokens\.weight$|lm_head\.weight$/.test(name)) continue;
    const [rows = 0, width = 0] = tensor.shape;
    const more = tensor.bytes.subarray(0, (count * tensor.bytes.length) / rows);
    const bytes = Buffer.concat([tensor.bytes, more]);
    edited.tensors.set(name, { ...tensor, shape: [rows + count, width], bytes });
  }
  edited.edit('config.json', (config) => {
    textOf(config)['vocab_size'] += count;
  });
}

/** As a trainer adds them: not special, unless it says so. */
function addTokens(edited: Edited, texts: readonly string[], more: object = {}): void {
  const { vocab_size: first } = textOf(edited.json('config.json'));
  const tokens = texts.map((content, place) => ({
    ...{ id: first + place, content, special: false },
    ...more,
  }));
  edited.edit('tokenizer.json', (values) => {
    values['added_tokens'].push(...tokens);
  });
}

const CONTROL = 3;
const USER_DEFINED = 4;

test.each(['mistral', 'qwen3', 'gemma4-dense'])(
  'in tokens added to %s, chat markers become control tokens and ▁ becomes a space',
  async (name) => {
    const added = ['<|im_start|>', '<|im_end|>', '<pad>', '<mask>', '<unused7>', '▁note', '<mine>'];
    const known = await openPublished(name);
    const { keys } = await changed(name, (edited) => {
      const texts = added.filter(
        (text) => !JSON.stringify(known.json('tokenizer.json')).includes(text),
      );
      expect(texts).toContain('▁note');
      addTokens(edited, texts);
      addRows(edited, texts.length);
    });
    const tokens = keys.get('tokenizer.ggml.tokens') as readonly string[];
    const types = keys.get('tokenizer.ggml.token_type') as readonly number[];
    const typeOf = (text: string): number | undefined => types[tokens.lastIndexOf(text)];
    for (const mark of added.slice(0, 2)) expect(typeOf(mark), mark).toBe(CONTROL);
    expect([typeOf(' note'), typeOf('<mine>')]).toEqual([USER_DEFINED, USER_DEFINED]);
  },
);

test('an added token without an embedding row is dropped with a notice', async () => {
  const { model, notices, original } = await changed('mistral', (edited) => {
    addTokens(edited, ['[PAD]'], { special: true });
    edited.edit('tokenizer_config.json', (config) => ({ ...config, pad_token: '[PAD]' }));
    edited.edit('added_tokens.json', () => ({ '[PAD]': 512 }));
  });
  expect(model).toEqual(original.model);
  expect(notices).toEqual([expect.stringContaining('no row for them: "[PAD]"')]);
});

test('a base vocabulary token without an embedding row is refused', async () => {
  const model = changed('mistral', (edited) => {
    edited.edit('tokenizer.json', ({ model: { vocab } }) => {
      vocab['far'] = 512;
    });
  });
  await expect(model).rejects.toMatchObject({ kind: { code: 'QD-2403' } });
});

const ruleOf = async (name: string): Promise<string> =>
  (await openPublished(name)).json('tokenizer.json')['pre_tokenizer'].pretokenizers[0].pattern;

// transformers 4.57 asks people to let it write this rule into any large vocabulary.
test.each([
  ['qwen3', 'ministral3', 'qwen2'],
  ['llama3', 'ministral3', 'llama-bpe'],
  ['ministral3', 'llama3', 'tekken'],
])('%s saved with the regex of %s keeps its own pre-tokenizer, %s', async (name, other, type) => {
  const rule = await ruleOf(other);
  const { model, keys, notices, original } = await changed(name, (edited) => {
    edited.edit('tokenizer.json', (values) => {
      values['pre_tokenizer'].pretokenizers[0].pattern = rule;
    });
    edited.edit('tokenizer_config.json', (config) => ({ ...config, fix_mistral_regex: true }));
  });
  expect(keys.get('tokenizer.ggml.pre')).toBe(type);
  expect(model).toEqual(original.model);
  expect(notices).toEqual([expect.stringContaining(`the vocabulary's own is used, ${type}`)]);
});

/** Takes tokenizer.json apart, as Qwen's publishers have its content in other files beside it. */
function toVocabAndMerges(edited: Edited): void {
  const { model, added_tokens: added } = edited.json('tokenizer.json');
  edited.files.delete('tokenizer.json');
  edited.text('vocab.json', JSON.stringify(model.vocab));
  const lines = model.merges.map((merge: readonly string[]) => merge.join(' '));
  edited.text('merges.txt', ['#version: 0.2', ...lines, ''].join('\n'));
  edited.edit('tokenizer_config.json', (config) => {
    const decoder = added.map(({ id, ...token }: Values) => [id, token]);
    const tokenizer_class = 'Qwen2Tokenizer';
    return { ...config, tokenizer_class, added_tokens_decoder: Object.fromEntries(decoder) };
  });
}

test('vocab.json and merges.txt give the same vocabulary as tokenizer.json', async () => {
  const { model, original } = await changed('qwen3', toVocabAndMerges);
  expect(model).toEqual(original.model);
});

test('vocab.json is refused if no tokenizer class identifies the pre-tokenizer', async () => {
  const model = changed('llama3', (edited) => {
    toVocabAndMerges(edited);
    edited.edit('tokenizer_config.json', (config) => ({ ...config, tokenizer_class: 'Mine' }));
  });
  await expect(model).rejects.toMatchObject({ kind: { code: 'QD-2225' } });
});

test.each([[[]], [['tokenizer_config.json']]])(
  'tokenizer.model gives the same vocabulary without tokenizer.json and %s',
  async (missing) => {
    const { keys, original } = await changed('mistral', (edited) => {
      for (const file of ['tokenizer.json', ...missing]) edited.files.delete(file);
    });
    for (const key of ['tokens', 'scores', 'token_type', 'bos_token_id', 'eos_token_id'].map(
      (name) => `tokenizer.ggml.${name}`,
    )) {
      expect(keys.get(key), key).toEqual(original.keys.get(key));
    }
    expect(keys.get('tokenizer.ggml.add_bos_token')).toBe(true);
  },
);

// Words and numbers as transformers 5.27.1 understands them, but that it forgets the model's own base.
const yarn = { type: 'yarn', factor: 4 };
test.each<[string, Values, number, number]>([
  ['rope_scaling beside rope_parameters', { rope_scaling: yarn }, 1e6, 1024],
  [
    'rope_scaling with a base and an original context length',
    { rope_scaling: { ...yarn, rope_theta: 5e5, original_max_position_embeddings: 512 } },
    5e5,
    512,
  ],
  [
    'rope_scaling of older files',
    { rope_parameters: null, rope_theta: 2e6, rope_scaling: yarn },
    2e6,
    1024,
  ],
  [
    'a base in rope_scaling of older files',
    { rope_parameters: null, rope_theta: 2e6, rope_scaling: { ...yarn, rope_theta: 3e6 } },
    3e6,
    1024,
  ],
  ['rope_parameters alone', { rope_parameters: { ...yarn, rope_theta: 4e6 } }, 4e6, 1024],
])('reads RoPE settings from %s', async (_, change, base, positions) => {
  const { keys } = await changed('qwen3', (edited) => {
    edited.edit('config.json', (config) => ({ ...config, ...change }));
  });
  expect(keys.get('qwen3.rope.freq_base')).toBe(base);
  expect(keys.get('qwen3.rope.scaling.type')).toBe('yarn');
  expect(keys.get('qwen3.rope.scaling.factor')).toBe(4);
  expect(keys.get('qwen3.rope.scaling.original_context_length')).toBe(positions);
});

test.each<[string, Values, RegExp]>([
  ['a key that the RoPE type does not use', { rope_scaling: { ...yarn, fast: 1 } }, /"fast"/],
  ['a factor without a RoPE type', { rope_scaling: { factor: 4 } }, /QD-2909/],
  ['a misplaced context length', { original_max_position_embeddings: 9 }, /"original_max/],
  ['a key from another model class', { rotary_pct: 0.5 }, /"rotary_pct"/],
  ['two bases', { rope_theta: 5 }, /"rope_theta"/],
  ['two RoPE types', { rope_scaling: yarn }, /rope_scaling \(yarn\) .* using the former/],
  ['ranges that are not rounded', { rope_scaling: { ...yarn, truncate: false } }, /truncate/],
])('no RoPE setting is silently ignored: %s', async (_, change, notice) => {
  const { notices } = await changed('qwen3', (edited) => {
    edited.edit('config.json', (config) => ({ ...config, ...change }));
  });
  expect(notices.join('\n')).toMatch(notice);
});

test.each<[string, string, Values]>([
  ['rotating half of each head', 'qwen3', { partial_rotary_factor: 0.5 }],
  ['an unknown RoPE type', 'qwen3', { rope_scaling: { type: 'dynamic', factor: 2 } }],
  ['an Object.prototype property name', 'qwen3', { rope_scaling: { type: 'constructor' } }],
  ['a nonstandard attention factor', 'qwen3', { rope_scaling: { ...yarn, attention_factor: 1 } }],
  ['RoPE scaling on Gemma', 'gemma4-dense', { rope_scaling: yarn }],
])('refuses RoPE settings that GGUF cannot express: %s', async (_, name, change) => {
  const model = changed(name, (edited) => {
    edited.edit('config.json', (config) => {
      Object.assign(textOf(config), change);
    });
  });
  await expect(model).rejects.toMatchObject({ kind: { code: 'QD-2307' } });
});
