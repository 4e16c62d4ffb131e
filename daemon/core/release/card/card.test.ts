import { parseGGUFQuantLabel } from '@huggingface/gguf';
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { parseDocument } from 'yaml';
import { HOSTILE, shapeOf } from '../../../../cluster-tests/support/hostile-text.ts';
import { sampleCount } from '../../../../cluster-tests/support/soak.ts';
import { f32, u32 } from '../../models/key-values.ts';
import { headFile } from '../../plan/mmproj.ts';
import { withCredits } from '../guests.ts';
import { hubLabel, sharedLabelWarnings } from '../hub-labels.ts';
import { type CardFacts, sectionOf } from './card.ts';
import { pictureOf } from './card-chart.ts';
import { rowsOf } from './card-rows.ts';
import { joinCard } from './card-text.ts';
import { headOf, mergeHeads } from './front-matter.ts';
import { lintCard } from './lint-card.ts';
import {
  baseOf,
  cardHead,
  noSourceCard,
  type SourceCard,
  sourceCardOf,
  statedHead,
  withoutPlaces,
} from './source-card.ts';

const digest = 'ab'.repeat(32);
const output = (
  file: string,
  ftype: string,
  bytes: number,
): CardFacts['lock']['outputs'][number] => {
  return { file, ftype, bytes, bitsPerWeight: 4.5, sha256: digest, header: digest, tensors: [] };
};
const facts: CardFacts = {
  lock: {
    schema: 2,
    quantd: '1.2.3',
    contracts: {
      rules: 'llama.cpp v0.5.0',
      quantizers: digest,
      measuring: { name: 'det-1', selfTest: digest },
    },
    model: { name: 'M', architecture: 'gemma4', tensors: 2, elements: 10 },
    source: { repository: 'org/m', commit: '0123456789abcdef', files: [] },
    options: {
      name: 'M',
      types: ['Q4_K_M'],
      tensorTypes: [],
      leaveOutputTensor: false,
      pure: false,
      includeWeights: [],
      excludeWeights: [],
      overrideKv: [],
      allowRequantize: false,
      keepSplit: false,
      pruneLayers: [],
    },
    outputs: [
      output('M-Q4_K_M-00001-of-00002.gguf', 'Q4_K_M', 1024 ** 3),
      output('M-Q4_K_M-00002-of-00002.gguf', 'Q4_K_M', 1024 ** 3),
      output('M-Q8_0.gguf', 'Q8_0', 4 * 1024 ** 3),
    ],
  },
  source: noSourceCard,
  licenseFile: undefined,
  model: {
    shape: { architecture: 'llama' },
    // Half a MiB for each token of context.
    parameters: [
      u32('llama.block_count', 32),
      u32('llama.embedding_length', 4096),
      u32('llama.attention.head_count', 32),
    ],
    general: [],
    tensors: [],
    leftOut: [],
  },
  use: 'chat',
  chatFormat: undefined,
  coverage: undefined,
  perplexity: undefined,
};

function cardOf(given: CardFacts): string {
  const head = headOf({ ...given, hasMatrix: false });
  return joinCard({ head, above: '', section: sectionOf(given), below: '' });
}

test('the card recommends a file for 8 GB, and lists its parts in one row', () => {
  const card = cardOf(facts);
  expect(card).toMatch(
    /\| 6 GB or less \| none.*\n\| 8 GB \| \*\*Q4_K_M.*\n\| 12 GB or more \| \*\*Q8_0/,
  );
  expect(card).toContain('2 parts | 2.00 GiB | 4.50 | 4.19 GiB | 18.4 GiB | the usual choice');
});

test('the card names the oldest llama.cpp only for an architecture that needs a new one', () => {
  const shape = { ...facts.model.shape, architecture: 'inkling2_loop' };
  expect(cardOf({ ...facts, model: { ...facts.model, shape } })).toContain('build 12600');
  expect(cardOf(facts)).not.toContain('loads this architecture');
});

function scored(name: string, bytes: number, value: number) {
  const kld = { value, error: value / 10 };
  const sameTop = { value: 0.9, error: 0 };
  const all = { tokens: 9, kld, kldMedian: kld, kld99: kld, sameTop, lnPplRatio: kld };
  return {
    ...output(`M-${name}.gguf`, name.replace(/[_-](MIXR?|M?R)$/, ''), bytes),
    bitsPerWeight: bytes / 6e8,
    score: { all, kinds: [{ ...all, kind: 'chat' }] },
  };
}

test('every command uses the best file of its size, and only clear gains are stated', () => {
  const ofOneSize = { Q4_K_M: 0.05, Q4_K_M_R: 0.045, Q4_K_M_MIX: 0.032, Q4_K_M_MIXR: 0.03 };
  const outputs = Object.entries(ofOneSize).map(([name, kld]) => scored(name, 3e9, kld));
  const lock = { ...facts.lock, outputs: [scored('Q2_K', 1e9, 0.5), ...outputs.toReversed()] };
  const card = cardOf({ ...facts, lock });
  expect(card).toContain('| 8 GB or more | **Q4_K_M_MIXR** |');
  const commands = card.match(/^(llama-cli|ollama|hf|lmstudio).*/gm);
  expect(commands).toEqual(Array(5).fill(expect.stringContaining('Q4_K_M_MIXR')));
  expect(card.match(/^\S+ has \d+ % less KL divergence than \w+/gm)).toEqual([
    'Q4_K_M_MIXR has 40 % less KL divergence than Q4_K_M',
    'Q4_K_M_MIX has 36 % less KL divergence than Q4_K_M',
  ]);
  expect(card).toContain('- Q4_K_M, Q2_K: the same tensors as llama.cpp');
  const labels = [...(pictureOf(rowsOf(lock))?.matchAll(/y="(\d+)"[^>]*>(Q4\w+)</g) ?? [])];
  const fromTop = labels.toSorted((a, b) => Number(a[1]) - Number(b[1])).map((label) => label[2]);
  expect(fromTop).toEqual(Object.keys(ofOneSize));
  const larger = [scored('Q4_0', 3e9, 0.05), scored('Q4_0_MIX', 3.12e9, 0.03)];
  expect(cardOf({ ...facts, lock: { ...lock, outputs: larger } })).toContain('and is 4 % larger');
  const unscored = outputs.map(({ score, ...rest }) => rest);
  expect(cardOf({ ...facts, lock: { ...lock, outputs: unscored } })).toContain('REPO:Q4_K_M_MIXR');
});

test('guests who were never wrong are credited once, beside the text of the publisher', () => {
  const line = (peer: string) => ({ peer, units: [], signature: '', invite: 'i', credit: peer });
  const comparisons = [
    { what: '', isSame: true, first: line('one'), second: line('two') },
    { what: '', isSame: false, first: line('two'), second: { ...line('own'), invite: undefined } },
  ];
  const text = withCredits('mine', comparisons);
  expect(text).toMatch(/^A guest machine .* Thanks to one\. .*\n\nmine$/);
  expect(withCredits(text, comparisons)).toBe(text);
  expect(withCredits(text, [])).toBe('mine');
});

test('scores determine the recommendation and are plotted', () => {
  const outputs = [scored('Q4_0', 3e9, 0.1), scored('IQ4_XS', 2e9, 0.03), scored('BF16', 9e9, 0)];
  const lock = { ...facts.lock, outputs };
  const card = cardOf({ ...facts, lock });
  expect(card).toContain('| 8 to 12 GB | **IQ4_XS** | good: a small loss |');
  expect(card).toContain('| 0.100 ± 0.010 | 90.0 % | usable');
  // From 0.01 at 405 to 0.1 at 45.
  expect(pictureOf(rowsOf(lock))?.match(/(?<=cy=")\d+/g)).toEqual(['45', '233']);
});

test('each command resolves to the intended file under the rules of llama.cpp and the hub', async () => {
  const names = [
    'BF16',
    'F16',
    'Q2_0',
    'TQ2_0',
    'Q2_K',
    'Q2_K_S',
    'Q4_K_M',
    'Q4_K_M-wide',
    'small',
  ];
  const models = fc.constantFrom('M', 'M-BF16', 'M-q4_k_m-merged', 'M-mtp');
  const types = fc.shuffledSubarray(names, { minLength: 1 });
  const check = (model: string, made: string[], split: string[]): void => {
    const filesOf = (name = '', stem = `${model}-${name}`): string[] =>
      split.includes(name)
        ? [1, 2].map((part) => `${stem}/${stem}-0000${part}-of-00002.gguf`)
        : [`${stem}.gguf`];
    const outputs = made.flatMap((name) =>
      filesOf(name).map((file) => output(file, /[a-z]/.test(name) ? 'Q4_K_M' : name, 9)),
    );
    const card = cardOf({
      ...facts,
      lock: { ...facts.lock, model: { ...facts.lock.model, name: model }, outputs },
    });
    const listing = [...outputs.map(({ file }) => file), `${model}-imatrix.gguf`].sort();
    const word = (pattern: RegExp): string | undefined => pattern.exec(card)?.[1];
    const meant = filesOf(word(/These commands use ([\w-]+)/));
    const tag = new RegExp(`${word(/-hf ORG\/REPO:(\S+)/)}[.-]`, 'i');
    const tagged = listing.find((file) => tag.test(file) && !/imatrix|mtp-/.test(file));
    expect(word(/REPO --hf-file (\S+)/) ?? tagged).toBe(meant[0]);
    const wanted = word(/hf download ORG\/REPO (?:--include ")?([^ *]+)/) ?? '';
    expect(listing.filter((file) => file.startsWith(wanted))).toEqual(meant);
    const pulled = word(/ollama run hf.co\/ORG\/REPO:(\S+)/);
    expect(pulled === undefined).toBe(made.every((name) => split.includes(name)));
    if (pulled === undefined) return;
    const found = listing.filter((file) => file === pulled || parseGGUFQuantLabel(file) === pulled);
    expect(found).toEqual(meant.length === 1 ? meant : [expect.not.stringContaining('/')]);
  };
  await fc.assert(fc.property(models, types, fc.subarray(names), check), {
    numRuns: sampleCount(300, 75),
    seed: 45,
  });
});

test.each([
  ['chat', /llama-cli -hf .* -p "Why[\s\S]*`llama cli`/],
  ['completion', /llama-completion -hf .* -p "Once/],
  ['embedding', /feature-extraction.*llama-server -hf .* --embeddings/s],
] as const)('the example command suits a model for %s', (use, line) => {
  expect(cardOf({ ...facts, use })).toMatch(line);
});

test('labels are those of the hub, and two files with one label get a warning', () => {
  const types =
    'Q4_0 Q5_1 Q2_K Q2_K_S Q3_K_L Q4_K_M Q6_K IQ2_XXS IQ3_XS IQ3_M IQ4_NL TQ1_0 BF16 F16 MXFP4_MOE';
  for (const type of types.split(' ')) {
    for (const name of ['', '_R', '_MOE', '_MOE_R', '_MIXR', '-MR', '-attn', '_attn'].map(
      (end) => type + end,
    )) {
      expect(hubLabel(name), name).toBe(parseGGUFQuantLabel(`M-${name}.gguf`));
    }
  }
  expect(sharedLabelWarnings(['Q4_K_M', 'Q4_K_M_R', 'Q4_K_M_ATTN', 'small', 'large'])).toEqual([]);
  const names = ['Q4_K_M', 'Q4_K_M-attn', 'Q2_K_S', 'Q2_K_S_R', 'Q6_K_MOE', 'Q6_K_MOE_R'];
  expect(sharedLabelWarnings(names)).toHaveLength(3);
});

test('the lines for a model with sliding layers limit its checkpoints and the slots of the server', () => {
  const parameters = [...facts.model.parameters, u32('llama.attention.sliding_window', 1024)];
  const outputs = [...facts.lock.outputs, output(headFile('M'), 'Q8_0', 1000)];
  const card = cardOf({
    ...facts,
    lock: { ...facts.lock, outputs },
    model: { ...facts.model, parameters },
  });
  const limits = '-c 8192 --ctx-checkpoints 2 --cache-ram 0';
  expect(card.match(/^llama-cli .*/gm)).toEqual(Array(2).fill(expect.stringContaining(limits)));
  expect(card.match(/^llama-server .*/gm)).toEqual(
    Array(2).fill(expect.stringContaining(`${limits} -np 1`)),
  );
  expect(cardOf(facts)).not.toContain('--ctx-checkpoints');
});

test("a recipe's note replaces the default one", () => {
  const output = [{ name: 'Q4_K_M', ftype: 'Q4_K_M', note: 'for 8 | 16 GB *at* best' }];
  const options = { ...facts.lock.options, recipe: { plain: { recipe: 6 as const, output } } };
  const card = cardOf({ ...facts, lock: { ...facts.lock, options } });
  expect(card).toContain('GiB | for 8 \\| 16 GB \\*at\\* best |');
});

test.each([
  [{ repository: 'a/b', head: { base_model: 'c/d' } }, 'a/b quantized'],
  [{ head: { base_model: 'c/d' } }, 'c/d finetune'],
  [{ head: { base_model: ['c/d', 'e/f'] } }, 'c/d,e/f merge'],
  [{ adapter: { base_model_name_or_path: 'c/d' } }, 'c/d finetune'],
  [{ adapter: { base_model_name_or_path: 'models/d' } }, undefined],
  [{ keys: { 'general.base_models': 'org/m' }, head: { base_model: 'c/d' } }, 'org/m quantized'],
])('derives the base model from %j', (known, wanted) => {
  const base = baseOf({
    name: 'M',
    keys: {},
    head: {},
    repository: undefined,
    adapter: undefined,
    ...known,
  });
  expect(base && `${base.models} ${base.relation}`).toBe(wanted);
});

test("a licence set by --metadata drops the source's licence link", () => {
  const head = { license: 'other', license_link: 'https://a.b/c', tags: ['safetensors'] };
  expect(statedHead(head, { 'general.license': 'mit' })).toEqual({ license: 'mit' });
});

test('a manual edit of the front matter is kept until quantd has a new value for that key', () => {
  const edited = '# mine\na: edited\nb: edited\nc: 1\nown:\n- x';
  expect(mergeHeads(edited, 'a: 1\nb: 1\nc: 1', 'a: 1\nb: 2\nd: 1')).toBe(
    '# mine\na: edited\nb: 2\nown:\n- x\nd: 1',
  );
});

test('source metadata is escaped in the front matter', () => {
  const hostile = 'a: b # [c] "d" \\ {e} \u0000';
  const source = sourceCardOf({
    license: hostile,
    extra_gated_prompt: 'line\nline',
    language: 'no',
  });
  const head = parseDocument(cardHead(cardOf({ ...facts, source })) ?? '', { version: '1.1' });
  expect(head.errors).toEqual([]);
  expect(head.toJS()).toMatchObject({
    license: 'other',
    license_name: hostile,
    extra_gated_prompt: 'line\nline',
    language: ['no'],
  });
});

test.each(HOSTILE)(
  'text from the source, recipe or lockfile is escaped in the body (%#)',
  (text) => {
    const cardWith = (printed: string): string => {
      const source: SourceCard = {
        ...{ license: 'other', licenseName: printed, licenseLink: printed, languages: ['en'] },
        author: printed,
        base: { models: [printed], relation: 'quantized' },
        gating: [['extra_gated_prompt', printed]],
      };
      const output = [{ name: 'Q8_0', ftype: 'Q8_0', note: printed }];
      const options = { ...facts.lock.options, recipe: { plain: { recipe: 6 as const, output } } };
      const lock = { ...facts.lock, options, source: { repository: printed, files: [] } };
      return cardOf({ ...facts, source, lock, chatFormat: printed });
    };
    const card = cardWith(text);
    expect(card.replaceAll('\n', '')).not.toMatch(/[\p{C}\p{Zl}\p{Zp}]/u);
    expect(parseDocument(cardHead(card) ?? '', { version: '1.1' }).toJS()).toMatchObject({
      ...{ base_model: text, license_name: text, license_link: text, extra_gated_prompt: text },
    });
    expect(shapeOf(card)).toEqual(shapeOf(cardWith('word')));
  },
);

test('a release can be published, whatever the card of its source says', async () => {
  const texts = ['mit', 'Apache 2.0', 'other', 'English', 'pt-BR', 'Text Generation', '', 'no'];
  const value = fc.oneof(fc.constantFrom(...texts), fc.string(), fc.array(fc.string()), fc.nat());
  const keys = ['license', 'license_name', 'license_link', 'language', 'pipeline_tag', 'tags'];
  await fc.assert(
    fc.property(fc.dictionary(fc.constantFrom(...keys), value), (printed) => {
      const card = cardOf({ ...facts, source: sourceCardOf(printed) });
      const found = lintCard(parseDocument(cardHead(card) ?? '').toJS());
      expect(found.filter(({ severity }) => severity === 'fault')).toEqual([]);
    }),
    { numRuns: sampleCount(200, 50) },
  );
});

test('reads a card without front matter, and one with CRLF line endings', () => {
  expect(cardHead('# Title\n---\nno head\n---\n')).toBeUndefined();
  expect(cardHead('---\nnever closed')).toBeUndefined();
  expect(cardHead('---\r\nlicense: mit\r\n---\r\n')).toBe('license: mit');
  expect(() => withoutPlaces(['a list'])).toThrow('QD-6604');
});

test.each([
  ...['/data/models/Marlowe-9B', './Marlowe-9B', '~/Marlowe-9B', 'C:\\models\\Marlowe-9B'],
  ...['Marlowe-9B', 'models/Marlowe-9B', 'runs/sft/checkpoint-500', 'org/checkpoint-500'],
])('the base model %s is omitted and reported', (base_model) => {
  const { head, keys } = withoutPlaces({ license: 'mit', base_model });
  expect({ head, keys }).toEqual({ head: { license: 'mit' }, keys: ['base_model'] });
  const both = withoutPlaces({ base_model: ['org/Marlowe-9B', base_model] });
  expect(both.head).toEqual({ base_model: ['org/Marlowe-9B'] });
});

test('keeps URLs, hub ids and other values that are not local paths', () => {
  const head = {
    base_model: ['google/gemma-4-31B', 'https://example.org/a/b'],
    datasets: [
      'squad',
      'HuggingFaceH4/ultrachat_200k',
      { name: 'mine', repo_url: 'https://a.b/c' },
    ],
    description: 'Answers and/or asks, 24/7, in 2 / 3 languages: see https://example.org/a/b.',
    license_link: 'LICENSE',
    tags: ['base_model:adapter:google/gemma-4-31B', 'region:us'],
    extra: 5,
  };
  expect(withoutPlaces(head)).toEqual({ head, keys: [] });
});

test('paths are found wherever trainers write them', () => {
  const { head, keys } = withoutPlaces({
    model_name: '/data/sft/sft',
    datasets: [
      '/data/sft/chats.jsonl',
      'data/chats.jsonl',
      { name: 'x', url: 'file:///data/sft/x' },
    ],
    description: 'A fine-tune of /data/sft/models/Marlowe-9B.',
    tags: ['base_model:adapter:/data/sft/models/Marlowe-9B', 'lora'],
  });
  expect(JSON.stringify(head)).toBe('{"datasets":[{"name":"x"}],"tags":["lora"]}');
  expect(keys).toEqual(['model_name', 'datasets', 'description', 'tags']);
});

test('says who can rebuild an adapter, and links to quantd only if its address is known', () => {
  const lock = { ...facts.lock, source: { files: [] }, base: facts.lock.source };
  const section = sectionOf({ ...facts, lock, programUrl: 'https://example.org/quantd' });
  expect(section).toContain('that anyone who has the adapter can rebuild');
  expect(section).toContain('"the original" is the merged model');
  expect(section).toContain('[its repository](https://example.org/quantd)');
  expect(sectionOf(facts)).toContain('that anyone can rebuild');
  expect(sectionOf(facts)).not.toContain('clone');
});

/** A release of mixes, each with its size and KL divergence. */
function cardOfMixes(mixes: Record<string, [number, number]>, plainKld?: number): string {
  const outputs = Object.entries(mixes).map(([name, [bytes, kld]]) => {
    const made = scored(name, bytes, kld);
    if (plainKld === undefined || !name.endsWith('-MR')) return made;
    return { ...made, score: { ...made.score, plainKld: { value: plainKld, error: 0.001 } } };
  });
  const output = outputs.map(({ file, ftype }) => {
    const name = file.slice('M-'.length, -'.gguf'.length);
    return { name, ftype, refine: name.endsWith('R'), scale: name.endsWith('MIXR') };
  });
  const options = { ...facts.lock.options, recipe: { plain: { recipe: 6 as const, output } } };
  return sectionOf({ ...facts, lock: { ...facts.lock, options, outputs } });
}

test('the card names the default download, and states only a clear gain over a type that it lacks', () => {
  const mixes: Record<string, [number, number]> = {
    Q5_K_M_MIXR: [3.5e9, 0.01],
    'Q4_K_M-MR': [3e9, 0.03],
    Q4_K_M_MIXR: [3e9, 0.025],
  };
  const card = cardOfMixes(mixes, 0.05);
  expect(card).toMatch(/download \*\*Q4_K_M-MR\*\* unless .* adapters of the original fit it/);
  expect(card.match(/\S+ has \*\*\d+ % less/g)).toEqual([
    'Q4_K_M-MR has **40 % less',
    'Q4_K_M_MIXR has **50 % less',
  ]);
  expect(card).toContain('prefer Q4_K_M_MIXR, unless you add a LoRA adapter');
  expect(card).toContain('- Q5_K_M_MIXR, Q4_K_M_MIXR: channels are scaled');
  expect(cardOfMixes({ 'Q4_K_M-MR': [3e9, 0.03] }, 0.031)).not.toContain('% less');
  expect(cardOfMixes({ ...mixes, Q4_K_M_MIXR: [3.2e9, 0.025] }, 0.05)).not.toContain('50 % less');
  expect(cardOfMixes({ 'Q4_K_M-MIXR': [3e9, 0.03] })).toContain('original do not fit it');
});

test('the card explains only the files that it lists', () => {
  const suffixesOf = (card: string) => card.match(/(?<=^- `)[_-]\w+(?=`:)/gm);
  const card = cardOfMixes({ 'Q4_K_M-MR': [3e9, 0.03], IQ4_XS_MIXR: [2.6e9, 0.04] });
  expect(suffixesOf(card)).toEqual(['-MR', '_MIXR']);
  expect(card).not.toContain('Below 4 bits');
  const small = cardOfMixes({ Q2_K_MIX: [1.8e9, 0.3], IQ2_M_MIX: [1.6e9, 0.4] });
  expect(suffixesOf(small)).toEqual(['_MIX']);
  expect(small).toContain('Below 4 bits');
  expect(small).not.toMatch(/refined files|LoRA/);
});

test('the card leaves the placement of layers to llama.cpp', () => {
  expect(sectionOf(facts).match(/\w+ \w+ `-ngl/g)).toEqual(['Leave out `-ngl']);
});

test('the card has the sampling values of the header, with those of --override-kv', () => {
  const general = [f32('general.sampling.top_p', 0.95), f32('general.sampling.temp', 1)];
  const options = { ...facts.lock.options, overrideKv: ['general.sampling.temp=float:0.6'] };
  const given = { ...facts, lock: { ...facts.lock, options }, model: { ...facts.model, general } };
  expect(sectionOf(given)).toContain('recommend `temperature = 0.6`, `top_p = 0.95`.');
  expect(sectionOf({ ...given, use: 'embedding' })).not.toContain('## Sampling');
  expect(sectionOf(facts)).not.toContain('## Sampling');
});

test('the card lists the last five days with changes to its files, the latest first', () => {
  const changes: CardFacts['lock']['changes'] = [
    ...[1, 2, 3].map((day) => ({ date: `2027-01-0${day}`, tensors: 'all' as const })),
    { date: '2027-02-01', tensors: ['Q4_0'] },
    { date: '2027-02-02', tensors: ['Q4_0', 'Q8_0'] },
    { date: '2027-03-01', headers: ['tokenizer'] },
    { date: '2027-04-01', headers: ['sampling'] },
    { date: '2027-04-01', headers: ['template'] },
  ];
  expect(sectionOf({ ...facts, lock: { ...facts.lock, changes } }).match(/^- 2027.*/gm)).toEqual([
    '- 2027-04-01: Updated the chat template and the sampling values in all files.',
    "- 2027-03-01: Updated the tokenizer's settings in all files.",
    '- 2027-02-02: Quantized Q8_0 again.',
    '- 2027-01-03: Quantized all files again.',
    '- 2027-01-02: Quantized all files again.',
  ]);
  expect(sectionOf(facts)).not.toContain('## Changes');
});
