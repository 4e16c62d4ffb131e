/**
 * Goal: Qwen4's tokenizer gives the same vocabulary in every form, and from every place.
 * Method: the converter's listing and the golden ids; downloads from the loopback hub.
 *
 * @module-tag long
 */

import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { findMissingFiles } from '../../daemon/adapters/disk/source/check-hf-download.ts';
import { openTextTokenizer } from '../../daemon/adapters/text/text-tokenizer.ts';
import { vocabularyOf } from '../../daemon/core/calibration/vocabulary.ts';
import { stepsOfRule } from '../../daemon/core/models/vocabulary/pre-tokenizer.ts';
import type { LockFile } from '../../proto/formats/lockfile.ts';
import { readJsonFile } from '../adapters/fixtures.ts';
import { type Edited, openPublished } from '../published/edited.ts';
import { promptsOf, published } from '../published/families.ts';
import { listGguf } from '../published/listing.ts';
import { startHub } from '../support/hub/loopback-hub.ts';
import { directoryRepository } from '../support/hub/repository.ts';
import { imatrixArgs, matrixDigest } from '../support/imatrix-run.ts';
import { makeScratch, mustRunQuantd } from '../support/quantd.ts';
import { sampleCases } from '../support/soak.ts';

const NAME = 'qwen4-dense';
const SOURCE = join(published, NAME);
const FOLDER = 'tokenizer-compat/';
const [TOKENIZER, CONFIG, TEMPLATE] = [
  'tokenizer.json',
  'tokenizer_config.json',
  'chat_template.jinja',
];
const template = readFileSync(join(SOURCE, FOLDER, TEMPLATE), 'utf8');

let scratch: Awaited<ReturnType<typeof makeScratch>>;
const at = (...names: string[]): string => join(scratch.path, ...names);
beforeAll(async () => {
  scratch = await makeScratch('qwen4-tokenizer');
});
afterAll(() => scratch.remove());

function moveUp(model: Edited, ...names: string[]): void {
  for (const [file, bytes] of [...model.files].filter(([path]) => path.startsWith(FOLDER))) {
    const name = file.slice(FOLDER.length);
    model.files.delete(file);
    if (names.includes(name)) model.files.set(name, bytes);
  }
}

const savedWith = (rule: string) => (model: Edited) => {
  moveUp(model, TOKENIZER, CONFIG, TEMPLATE);
  const { wholeWords, ...steps } = stepsOfRule(rule);
  model.edit(TOKENIZER, (old) => ({
    ...old,
    ...steps,
    model: { ...old['model'], ignore_merges: wholeWords },
  }));
};

test.each<[string, (model: Edited) => unknown]>([
  ['in its folder', () => undefined],
  [
    'in its folder, beside another config',
    (model) => model.edit(CONFIG, () => ({ eos_token: '<think>' })),
  ],
  [
    'with the template as a key',
    (model) => {
      model.files.delete(FOLDER + TEMPLATE);
      model.edit(FOLDER + CONFIG, (config) => ({ ...config, chat_template: template }));
    },
  ],
  ['at the top', (model) => moveUp(model, TOKENIZER, CONFIG, TEMPLATE)],
  ['saved by Qwen2Tokenizer', savedWith('qwen2')],
  ['saved by Qwen3_5Tokenizer', savedWith('qwen35')],
  ['as tiktoken.model', (model) => moveUp(model, TEMPLATE)],
])('the tokenizer %s gives the same keys, and the golden ids', async (_, change) => {
  const model = await openPublished(NAME);
  const original = (await model.describe()).model;
  change(model);
  const described = (await model.describe()).model;
  expect(described.vocabulary).toEqual(original.vocabulary);
  const tokenizer = openTextTokenizer(vocabularyOf(described), { parseSpecial: true });
  for (const { text, ids } of await promptsOf({ name: NAME }))
    expect([...(await tokenizer.encode(text))], text).toEqual(ids);
});

test('the rule is qwen4 without the normalizer too', async () => {
  const model = await openPublished(NAME);
  model.edit(FOLDER + TOKENIZER, (tokenizer) => ({ ...tokenizer, normalizer: null }));
  const { keys } = await model.describe();
  expect(keys.get('tokenizer.ggml.pre')).toBe('qwen4');
  expect(keys.has('tokenizer.ggml.normalizer.nfc')).toBe(false);
});

test('a template at the top is reported, unless its tokenizer is there too', async () => {
  const model = await openPublished(NAME);
  model.text(TEMPLATE, `{# mine #}${template}`);
  const { keys, notices } = await model.describe();
  expect(keys.get('tokenizer.chat_template')).toBe(template);
  expect(notices.join()).toMatch(/chat_template.jinja is ignored.*--chat-template/);
  for (const file of [TOKENIZER, CONFIG]) model.edit(file, () => model.json(FOLDER + file));
  expect((await model.describe()).keys.get('tokenizer.chat_template')).toContain('mine');
});

test('without any tokenizer, the error names the folder', async () => {
  const model = await openPublished(NAME);
  moveUp(model);
  model.files.delete('tiktoken.model');
  await expect(model.describe()).rejects.toThrow(/QD-2225.*tokenizer-compat/s);
});

test('a filtered download lacks the folder', async () => {
  const compat = [TOKENIZER, CONFIG, TEMPLATE].map((name) => FOLDER + name);
  const entries = (files: string[]) =>
    new Map(files.map((file) => [file, { bytes: 1, size: 1, blob_id: '' }]));
  const top = [CONFIG, 'tiktoken.model'];
  const findEssential = async (present: string[]) =>
    (await findMissingFiles(SOURCE, entries([...top, ...compat]), entries(present))).essential;
  expect(await findEssential(top)).toEqual(compat);
  expect(await findEssential([...top, ...compat.slice(0, 2)])).toEqual([FOLDER + TEMPLATE]);
  expect(await findEssential([...top, TOKENIZER, TEMPLATE])).toEqual([]);
});

test.each(sampleCases([true, false], [false]))(
  'a release from a hub locks the folder (the hub lists files: %s)',
  async (lists) => {
    const hub = await startHub();
    onTestFinished(() => hub.close());
    const name = `test-org/qwen4-${lists}`;
    hub.serve(await directoryRepository(SOURCE, { name }));
    if (!lists)
      hub.rule({ at: 'hub', path: '/api/', times: 99, trouble: { kind: 'status', status: 400 } });
    const options = ['--type', 'Q8_0', '--no-score', '--name', 'm', '--out', at(`${lists}`)];
    await mustRunQuantd(['release', name, '--hub-url', hub.url, ...options]);
    const release = at(`${lists}`, 'm-GGUF');
    const { lock }: LockFile = readJsonFile(release, 'quantd.lock.json');
    const locked = lock.source.files
      .map(({ file }) => file)
      .filter((file) => file.startsWith(FOLDER));
    expect(locked).toEqual([TEMPLATE, TOKENIZER, CONFIG].map((file) => FOLDER + file));
    expect(readFileSync(join(release, 'README.md'), 'utf8')).toContain('build 12969');
    await mustRunQuantd(['reproduce', release, '--source', SOURCE]);
  },
);

test('a GGUF whose rule is unknown is calibrated with the nearest, and keeps its own', async () => {
  const [known, unknown] = [join(SOURCE, 'official-BF16.gguf'), at('unknown.gguf')];
  const bytes = readFileSync(known);
  bytes.write('qwen9', bytes.indexOf('qwen4', bytes.indexOf('tokenizer.ggml.pre')));
  writeFileSync(unknown, bytes);
  const text = { chunks: 2, ctx: 32 };
  await mustRunQuantd(imatrixArgs(scratch.path, 'of-known', { ...text, source: known }));
  await mustRunQuantd(imatrixArgs(scratch.path, 'of-unknown', { ...text, source: unknown }));
  expect(matrixDigest(scratch.path, 'of-unknown')).toBe(matrixDigest(scratch.path, 'of-known'));

  const out = at('calibrated.gguf');
  const calibration = ['--calibration', 'default', '--chunks', '2', '--ctx', '16'];
  const run = await mustRunQuantd([
    'quantize',
    unknown,
    '--type',
    'IQ4_XS',
    ...calibration,
    '--out',
    out,
  ]);
  expect(run.stdout + run.stderr).toMatch(/"qwen9".*nearest rule, qwen4/);
  expect((await listGguf(out)).keys['tokenizer.ggml.pre']?.value).toBe('qwen9');
  const scored = await mustRunQuantd(['score', known, out, '--chunks', '2', '--ctx', '16']);
  expect(scored.stdout + scored.stderr).toContain('it has the pre-tokenizer "qwen9"');
});
