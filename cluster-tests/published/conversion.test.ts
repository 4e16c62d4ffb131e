import { readdirSync } from 'node:fs';
import { copyFile, mkdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { openOracle, whyNoOracle } from '../oracle/llama.ts';
import { makeScratch, mustRunQuantd } from '../support/quantd.ts';
import { sampleEvery } from '../support/soak.ts';
import { eightBitNames, models, type Prompt, promptsOf, published } from './families.ts';
import { joinExperts } from './join-experts.ts';
import { differences, type Listing, listGguf } from './listing.ts';

/** A checkpoint in the words of one version of transformers: which of its files stand for which. */
interface Form {
  readonly name: string;
  /** Who would save it so. */
  readonly by: string;
  readonly files: Readonly<Record<string, string>>;
  /** What llama.cpp's own converter makes of it, by type. */
  readonly official: Readonly<Record<string, string>>;
}

const checkpoint = [
  ...['config.json', 'tokenizer_config.json', 'tokenizer.json', 'generation_config.json'],
  ...['model.safetensors', 'chat_template.jinja'],
];
const asSaved = Object.fromEntries(checkpoint.map((file) => [file, file]));
// transformers 4 has the chat template in tokenizer_config.json.
const { 'chat_template.jinja': _template, ...withoutTemplate } = asSaved;
const byFour = {
  ...withoutTemplate,
  'config.json': 'config-4.json',
  'tokenizer_config.json': 'tokenizer_config-4.json',
};
const card = { 'README.md': 'README.md' };
const byGoogle = { ...asSaved, 'config.json': 'config-5.5.json' };

function formsAsPublished(name: string, listing: string): Form[] {
  const files = Object.fromEntries(readdirSync(join(published, name)).map((file) => [file, file]));
  const official = { BF16: listing };
  const own = { name, by: 'its publisher', files, official };
  if (!('config-5.json' in files)) return [own];
  return [
    own,
    { name, by: 'transformers 5', files: { ...files, 'config.json': 'config-5.json' }, official },
  ];
}

const forms: readonly Form[] = [
  ...models.flatMap(
    ({ name, hasPieceModel, hasTemplateFile, isNew, isAsPublished, listing = 'official.json' }) => {
      if (isAsPublished) return formsAsPublished(name, listing);
      const official = { BF16: listing };
      const pieces = hasPieceModel && { 'tokenizer.model': 'tokenizer.model' };
      // Its older tokenizer_config.json says more, which sentence-piece.test.ts looks at.
      const five = { ...asSaved, 'config.json': 'config-4.json' };
      const saved = { name, by: 'transformers 5', files: { ...asSaved, ...pieces }, official };
      if (isNew) return [saved];
      const four = hasTemplateFile ? { ...asSaved, ...byFour } : byFour;
      return [
        saved,
        { name, by: 'transformers 4', files: { ...(pieces ? five : four), ...pieces }, official },
      ];
    },
  ),
  ...eightBitNames.map((name) => {
    return { name, by: 'its publisher', files: asSaved, official: { BF16: 'official.json' } };
  }),
  ...['dense', 'moe-vision', 'e-vision-audio', 'unified', 'e-unused-kv'].flatMap((kind) => {
    const name = `gemma4-${kind}`;
    const official = { BF16: 'official-BF16.json', F16: 'official-F16.json' };
    // The last one is in google's words itself.
    const files = { ...asSaved, ...card };
    if (kind === 'e-unused-kv') return [{ name, by: 'google', files, official }];
    return [
      { name, by: 'transformers 5', files, official },
      { name, by: 'google', files: { ...byGoogle, ...card }, official },
    ];
  }),
];

let scratch: Awaited<ReturnType<typeof makeScratch>>;
beforeAll(async () => {
  scratch = await makeScratch('published');
});
afterAll(async () => {
  await scratch.remove();
});

async function directoryOf({ name, by, files }: Form): Promise<string> {
  // The folder is what names the model.
  const directory = join(scratch.path, by, name);
  await mkdir(directory, { recursive: true });
  for (const [to, from] of Object.entries(files)) {
    await copyFile(join(published, name, from), join(directory, to));
  }
  return directory;
}

/** llama.cpp's converter quantizes the FP8 of DeepSeek V4 to Q8_0, which quantd does only when asked to quantize. */
async function withEightBits(ours: Listing, official: Listing, source: string): Promise<Listing> {
  const names = official.tensors.filter(({ type }) => type === 'Q8_0').map(({ name }) => name);
  if (names.length === 0) return ours;
  const out = join(scratch.path, 'eight-bits.gguf');
  await mustRunQuantd(['quantize', source, '--type', 'MXFP4_MOE', '--out', out]);
  const quantized = (await listGguf(out)).tensors.filter(({ name }) => names.includes(name));
  const others = ours.tensors.filter(({ name }) => !names.includes(name));
  return { ...ours, tensors: [...others, ...quantized] };
}

// Goal: who converts with quantd gets the model that llama.cpp's own converter gives. Method: every
// key in its order, and every tensor, against the listing of its file.
async function compareConversion(form: Form): Promise<void> {
  const source = await directoryOf(form);
  for (const [type, listing] of Object.entries(form.official)) {
    const out = join(scratch.path, `${form.name}-${type}.gguf`);
    const args = ['convert', source, '--type', type, '--out', out, '--overwrite'];
    await mustRunQuantd(args);
    const official = JSON.parse(
      await readFile(join(published, form.name, listing), 'utf8'),
    ) as Listing;
    const ours = await listGguf(out);
    const model = models.find(({ name }) => name === form.name);
    const wanted = { ...official, keys: { ...official.keys, ...model?.ownKeys } };
    expect(differences(await withEightBits(ours, official, source), wanted), type).toEqual([]);
    if (model?.hasOwnKeyOrder) continue;
    expect(Object.keys(ours.keys), type).toEqual(Object.keys(wanted.keys));
  }
}
const TITLE = 'converting $name, saved by $by, matches llama.cpp';
const quick = forms.filter(({ name }) => ['llama3', 'qwen35-moe', 'gemma4-dense'].includes(name));
test.each(quick)(TITLE, compareConversion);
test.each(forms.filter((form) => !quick.includes(form)))(
  TITLE,
  { tags: 'long' },
  compareConversion,
);

// Goal: it does not matter how a tool has stored the experts. Method: all of a layer in two tensors.
test('stacked experts convert to the same tensors as separate ones', async () => {
  const [form] = forms.filter(({ name }) => name === 'qwen3-moe');
  if (form === undefined) throw new Error('no model with experts');
  const source = await directoryOf({ ...form, by: 'others' });
  const weights = join(source, 'model.safetensors');
  await writeFile(weights, joinExperts(await readFile(weights)));
  const out = join(scratch.path, 'joined.gguf');
  await mustRunQuantd(['convert', source, '--type', 'BF16', '--out', out]);
  const text = await readFile(join(published, form.name, 'official.json'), 'utf8');
  expect(differences(await listGguf(out), JSON.parse(text) as Listing)).toEqual([]);
});

/** Of Gemma; each begins with bos, and one that has it already gets no second one. */
interface GemmaTexts {
  readonly texts: readonly {
    readonly text: string;
    readonly tokens: readonly number[];
    readonly logits: readonly number[];
  }[];
}

async function goldenOf(name: string): Promise<readonly Omit<Prompt, 'name'>[]> {
  const model = models.find((candidate) => candidate.name === name);
  if (model !== undefined) return await promptsOf(model);
  const golden = await readFile(join(published, name, 'golden.json'), 'utf8');
  return (JSON.parse(golden) as GemmaTexts).texts.map(({ text, tokens, logits }) => {
    return { text, ids: tokens, logits, add_special_tokens: !text.startsWith('<bos>') };
  });
}

// Goal: it also computes what the checkpoint computes. Method: ids and logits that transformers gives.
describe.skipIf(whyNoOracle() !== undefined)('in llama.cpp', () => {
  const oracle = openOracle();
  afterAll(() => oracle.close());

  const golden = forms.filter(({ name }) => !eightBitNames.includes(name));
  const names = [...new Set(golden.map(({ name }) => name))];
  test.each(sampleEvery(names, 4))(
    '%s as F32 gives the golden ids and logits',
    { tags: 'long' },
    async (name) => {
      const out = join(scratch.path, `${name}-F32.gguf`);
      const args = ['convert', join(published, name), '--type', 'F32', '--out', out];
      await mustRunQuantd(args);
      const golden = await goldenOf(name);
      expect(golden.length).toBeGreaterThan(2);
      // llama.cpp has a coarser GELU than these checkpoints.
      const tolerance = /^(?:gemma|spark)/.test(name) ? 1e-2 : 1e-3;
      for (const { text, add_special_tokens: addBos, ids, textIds = ids, logits } of golden) {
        expect(await oracle.tokenize(out, [text], { addBos }), text).toEqual([textIds]);
        const [ours = new Float32Array()] = await oracle.logits(out, [ids]);
        expect(ours.length).toBe(logits.length);
        const distances = logits.map((logit, at) => Math.abs(logit - (ours[at] ?? Infinity)));
        expect(Math.max(...distances), text).toBeLessThan(tolerance);
      }
    },
  );
});
