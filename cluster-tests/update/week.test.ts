/**
 * A publisher's first day and second week, with a tiny model. Each test goes on from the one before.
 * @module-tag long
 */

import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { PassThrough } from 'node:stream';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { findDaemon } from '../../cli/client/daemon.ts';
import { showUpdate } from '../../cli/commands/update.ts';
import type { Terminal } from '../../cli/run/confirm-run.ts';
import type { RunEvent } from '../../proto/events/events.ts';
import { runRequest } from '../../proto/requests/requests.ts';
import { TOKEN } from '../support/hub/loopback-hub.ts';
import { memoryRepository } from '../support/hub/repository.ts';
import {
  findEvents,
  Publisher,
  QUICK,
  SOURCE,
  templateWith,
  tensorsOf,
  tinyFiles,
} from './publisher.ts';

const REPOSITORY = 'me/tiny-GGUF';

let me: Publisher;
beforeAll(async () => {
  me = await Publisher.start();
  me.serve();
});
afterAll(() => me.close());

const folder = (): string => join(me.at('day'), 'tiny-GGUF');
const ggufsIn = (path: string): string[] =>
  readdirSync(path).filter((file) => file.endsWith('.gguf') && !file.includes('imatrix'));
const update = (...args: string[]) => ['update', REPOSITORY, '--out', me.at('day'), ...args];
const release = (...args: string[]) => [
  'release',
  SOURCE,
  ...QUICK,
  '--out',
  me.at('day'),
  ...args,
];
const stagesOf = (events: readonly RunEvent[]) =>
  findEvents(events, 'progress').map(({ stage }) => stage);
const reproduce = () => me.run(['reproduce', REPOSITORY, '--out', me.at('rebuilt')]);
const checkPlan = async () => findEvents(await me.run(update('--check')), 'update')[0];

test('release --publish uploads, frees the disk, and ends with the address', async () => {
  const args = ['--type', 'Q4_K_M_MIXR,Q8_0', '--by', 'Me', '--publish', 'me/{model}-GGUF'];
  const { stdout, stderr } = await me.type(release(...args, '--delete-uploaded'));
  expect(stdout.trimEnd().split('\n').at(-1), stderr).toContain(`${me.hub.url}/${REPOSITORY}`);
  expect(stdout.match(/Q8_0/g)).toHaveLength(1);
  expect(me.lastTitle).toBe('Release tiny: Q8_0, Q4_K_M_MIXR');
  expect(me.card(REPOSITORY)).toMatch(/quantized_by: Me\n/);
  expect(ggufsIn(folder())).toEqual([]);
  expect(await checkPlan()).toMatchObject({ isCurrent: true, isUnpublished: false });
  await me.run(update('--yes'));
  await me.run(release(...args));
  expect(me.hub.uploads.commits).toHaveLength(1);
});

test("verify by name compares the hub's digests, and reads the files only with --download", async () => {
  const [listed] = findEvents(await me.run(['verify', REPOSITORY]), 'verified');
  const [read] = findEvents(await me.run(['verify', REPOSITORY, '--download']), 'verified');
  expect(listed).toMatchObject({ listed: 3, faults: 0, warnings: 0, tensors: read?.tensors });
  expect(listed?.bytes).toBeLessThan((read?.bytes ?? 0) / 4);
  await me.run(['verify', REPOSITORY, '--source', SOURCE, '--spot', '2']);
  const files = Object.fromEntries(me.files(REPOSITORY));
  const damaged = Uint8Array.from(files['tiny-Q8_0.gguf'] ?? []).fill(1, -100);
  const mirror = { ...files, 'tiny-Q8_0.gguf': damaged };
  me.hub.serve(memoryRepository(mirror, { name: 'other/mirror' }));
  await me.run(['verify', 'other/mirror'], 'QD-6501');
  await me.run(['verify', 'other/nothing'], 'QD-6315');
});

test('release counts the files on the hub as present', async () => {
  const before = me.lock(REPOSITORY);
  const events = await me.run(release('--type', 'Q5_0_MIXR,Q4_K_M_MIXR', '--by', 'Me'));
  expect(findEvents(events, 'output').map(({ file }) => file)).toEqual(['tiny-Q5_0_MIXR.gguf']);
  await me.run(['publish', folder(), '--yes']);
  expect(me.lastTitle).toBe('Add Q5_0_MIXR');
  expect(me.lock(REPOSITORY).outputs).toEqual(expect.arrayContaining(before.outputs));
  expect(me.card(REPOSITORY)).toMatch(/Q8_0.*Q4_K_M_MIXR/s);
});

test('a new template changes only headers, of local files and of those on the hub', async () => {
  const before = me.lock(REPOSITORY);
  me.serve({ 'chat_template.jinja': templateWith('Be thorough, and kind.') });
  expect(await checkPlan()).toMatchObject({
    isCurrent: false,
    sourceFiles: ['chat_template.jinja'],
    keys: ['tokenizer.chat_template'],
    made: [],
  });
  const refused = await me.run(release('--type', 'Q5_0', '--by', 'Me', '--best'), 'QD-6001');
  expect(refused.at(-1)).toMatchObject({
    hint: expect.stringMatching(/quantd update.*--overwrite/),
  });
  await me.run(update(), 'QD-6301');
  const { stdout } = await me.type(update('--dry-run'));
  expect(stdout).toMatch(/is behind its source.*headers {2}of 3 files.*download /s);
  const uploaded = me.uploadedBytes;
  const events = await me.run(update('--yes'));
  expect(stagesOf(events).filter((stage) => /measure|score|search|quantize/.test(stage))).toEqual(
    [],
  );
  const after = me.lock(REPOSITORY);
  expect(tensorsOf(after)).toEqual(tensorsOf(before));
  const bytes = after.outputs.reduce((sum, output) => sum + output.bytes, 0);
  expect(me.uploadedBytes - uploaded).toBeLessThan(bytes / 10);
  for (const { file } of after.outputs)
    expect(Buffer.from(me.files(REPOSITORY).get(file) ?? []).includes('Be thorough')).toBe(true);
  expect(ggufsIn(folder())).toEqual(['tiny-Q5_0_MIXR.gguf']);
  expect(me.lastTitle).toMatch(
    /^Update the chat template, with the same tensors; follow test-org\/tiny@/,
  );
  await me.run(['verify', REPOSITORY, '--download']);
  await me.run(['verify', folder()]);
  await reproduce();
});

test('a confirmation survives a new size, which uploads only that file', async () => {
  const claim = join(me.at('stranger'), 'rebuilt.ndjson');
  const args = ['reproduce', REPOSITORY, '--out', me.at('rebuilt'), '--attest', claim];
  await me.run(args, 'done', me.at('stranger/data'));
  await me.run(update('--add-rebuilt', claim, '--remove', 'Q5_0', '--yes'));
  expect(me.files(REPOSITORY).has('tiny-Q5_0_MIXR.gguf')).toBe(false);
  const [before, puts] = [me.lock(REPOSITORY), me.hub.uploads.objects.size];
  // Another directory has no copy of anything.
  const elsewhere = ['update', REPOSITORY, '--out', me.at('week'), '--yes'];
  await me.run([...elsewhere, '--add', 'IQ4_NL', '-m', 'Add IQ4_NL']);
  const after = me.lock(REPOSITORY);
  expect(me.lastTitle).toBe('Add IQ4_NL');
  expect(after.outputs).toEqual(expect.arrayContaining(before.outputs));
  expect(
    me.hub.uploads.objects.has(
      after.outputs.find(({ file }) => /IQ4_NL_MIXR/.test(file))?.sha256 ?? '',
    ),
  ).toBe(true);
  expect(me.hub.uploads.objects.size - puts).toBeLessThanOrEqual(3);
  expect(me.card(REPOSITORY)).toMatch(/made again: Q8_0 by 1, .*IQ4\\?_NL\\?_MIXR by none/);
  await me.run([...elsewhere, '--remove', 'Q9_X'], 'QD-6903');
  await reproduce();
});

test('an own template goes through LFS if the hub lacks Xet, and edits on the hub stay', async () => {
  const made = me.hub.uploads.repositories.get(REPOSITORY);
  made?.files.set('README.md', Buffer.from(`${me.card(REPOSITORY)}\nThanks to all!\n`));
  me.hub.serve(memoryRepository(Object.fromEntries(me.files(REPOSITORY)), { name: REPOSITORY }));
  const template = join(me.path, 'fixed.jinja');
  writeFileSync(template, templateWith('Be mine.'));
  const before = me.lock(REPOSITORY);
  me.hub.habits.offersXet = false;
  await me.run(update('--chat-template', template, '--yes'));
  me.hub.habits.offersXet = true;
  expect(tensorsOf(me.lock(REPOSITORY))).toEqual(tensorsOf(before));
  expect(me.card(REPOSITORY)).toMatch(/Be mine.*Thanks to all!/s);
  expect(readFileSync(join(folder(), 'chat_template.jinja'), 'utf8')).toContain('Be mine');
  await me.run(['verify', REPOSITORY, '--download']);
  expect(await checkPlan()).toMatchObject({ isCurrent: true });
  const plan = findEvents(await me.run(update('--no-chat-template', '--dry-run')), 'update');
  expect(plan).toMatchObject([{ keys: ['tokenizer.chat_template'] }]);
});

test('a new end token changes headers, but another RoPE base needs new tensors', async () => {
  const config = String(tinyFiles()['config.json']);
  const template = { 'chat_template.jinja': templateWith('Be thorough, and kind.') };
  me.serve({ ...template, 'config.json': `${config}\n` });
  expect(await checkPlan()).toMatchObject({ sourceFiles: ['config.json'], headers: [] });
  const ends = ['--override-kv', 'tokenizer.ggml.eos_token_id=int:5', '--dry-run'];
  const [plan] = findEvents(await me.run(update(...ends)), 'update');
  expect(plan?.keys).toEqual(['tokenizer.ggml.eos_token_id']);
  await me.run(update('--override-kv', 'gemma4.rope.freq_base=float:5', '--yes'), 'QD-6908');
  me.serve({ ...template, 'config.json': config.replace(/("rope_theta": )[\d.]+/, '$1123') });
  expect((await checkPlan())?.otherTensors).toMatch(/other settings of the model/);
});

test("at a terminal, update asks about another's key, about new weights, and before it publishes", async () => {
  const weights = Object.entries(tinyFiles()).find(([file]) => file.endsWith('.safetensors'));
  const changed = Uint8Array.from(weights?.[1] as Uint8Array).fill(0, -2);
  me.serve({ [weights?.[0] ?? '']: changed });
  await me.run(update('--yes'), 'QD-6902');
  const foreign = ['update', REPOSITORY, '--out', me.at('stranger'), '--yes'];
  await me.run(foreign, 'QD-6901', me.at('stranger/data'));
  expect(existsSync(join(me.at('stranger'), 'tiny-GGUF'))).toBe(false);
  const client = (await findDaemon(me.data))?.client ?? expect.unreachable();
  const answer = async (...words: string[]): Promise<string[]> => {
    const stream = () => Object.assign(new PassThrough(), { isTTY: true });
    const [input, out, questions] = [stream(), stream(), [] as string[]];
    out.on('data', (text) => {
      if (!String(text).includes('[y/N]')) return;
      questions.push(String(text));
      input.write(`${words.shift()}\n`);
    });
    const request = runRequest.parse({
      kind: 'update',
      release: folder(),
      out: me.path,
      hub: { url: me.hub.url, token: TOKEN },
      publish: {},
    });
    await showUpdate(client, { request }, {
      in: input,
      out,
      err: out,
      json: false,
      machine: 'here',
    } as unknown as Terminal);
    return questions;
  };
  const [before, commits] = [me.lock(REPOSITORY), me.hub.uploads.commits.length];
  expect((await answer('y', 'n')).join()).toMatch(/other weights.*publish this to/s);
  expect(me.hub.uploads.commits).toHaveLength(commits);
  await answer('y', 'y');
  expect(me.lastTitle).toMatch(/^Quantize again/);
  expect(Object.keys(tensorsOf(me.lock(REPOSITORY)))).toEqual(Object.keys(tensorsOf(before)));
  await reproduce();
});

test('--like takes all sizes and layouts of a release without a search, and the card says so', async () => {
  me.serve({}, 'test-org/tuned');
  const args = ['release', 'test-org/tuned', '--like', REPOSITORY, ...QUICK, '--out', me.at('day')];
  const events = await me.run([...args, '--publish', 'me/{model}-GGUF']);
  expect(stagesOf(events)).not.toContain('search');
  const typesOf = (repository: string) =>
    me.lock(repository).outputs.map(({ tensors }) => tensors.map(([, type]) => type));
  expect(typesOf('me/tuned-GGUF')).toEqual(typesOf(REPOSITORY));
  expect(me.card('me/tuned-GGUF')).toContain(`taken from ${REPOSITORY}`);
  await me.run([...args, '--publish', REPOSITORY], 'QD-6906');
  await me.run(['reproduce', 'me/tuned-GGUF', '--out', me.at('rebuilt')]);
});
