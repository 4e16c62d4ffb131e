/**
 * Goal: whatever a publisher does to a release in a week, the hub has exactly the release, with the
 * publisher's words. Method: one folder and one daemon, day after day, against the hub on loopback.
 *
 * @module-tag long
 */

import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { PassThrough } from 'node:stream';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { parse } from 'yaml';
import type { Connection } from '../../cli/client/daemon.ts';
import { showPublish } from '../../cli/commands/publish.ts';
import type { Terminal } from '../../cli/run/confirm-run.ts';
import type { RunEvent } from '../../proto/events/events.ts';
import { PUBLISHED_FILE } from '../../proto/formats/published-record.ts';
import { runRequest } from '../../proto/requests/requests.ts';
import { root } from '../support/built.ts';
import { type LoopbackHub, startHub, TOKEN } from '../support/hub/loopback-hub.ts';
import { directoryRepository } from '../support/hub/repository.ts';
import { connectQuantd, makeScratch } from '../support/quantd.ts';

const REPOSITORY = 'maker/tiny-GGUF';
const FIXTURE = join(root, 'fixtures/tiny-gemma4');

let scratch: Awaited<ReturnType<typeof makeScratch>>;
let hub: LoopbackHub;
let daemon: Connection;
beforeAll(async () => {
  scratch = await makeScratch('week');
  hub = await startHub();
  hub.serve(await directoryRepository(FIXTURE));
  daemon = await connectQuantd(join(scratch.path, 'data'));
});
afterAll(async () => {
  await daemon.close();
  await hub.close();
  await scratch.remove();
});

const at = (file = ''): string => join(scratch.path, 'tiny-GGUF', file);
const card = (): string => readFileSync(at('README.md'), 'utf8');
const published = () => hub.uploads.repositories.get(REPOSITORY)?.files ?? new Map();
const requestOf = (options: object) =>
  runRequest.parse({ hub: { url: hub.url, token: TOKEN }, ...options });

/** @param ending `done`, or the code of a fault */
async function run(options: object, ending = 'done'): Promise<RunEvent[]> {
  const events: RunEvent[] = [];
  for await (const event of daemon.client.run(requestOf(options))) events.push(event);
  const last = events.at(-1);
  expect(last?.type === 'fault' ? last.code : last?.type, JSON.stringify(last)).toBe(ending);
  return events;
}

// Q8_0 is cut into parts, Q4_0 is not.
const release = (type: string) => ({
  kind: 'release',
  source: 'hf:test-org/tiny',
  out: scratch.path,
  types: [type],
  splitMaxBytes: 4_000_000,
  metadata: { 'general.license': 'mit', 'general.author': 'Tiny Lab' },
});
const publish = () => ({ kind: 'publish', folder: at(), repository: REPOSITORY, confirmed: true });
const verify = () => ({ kind: 'verify', release: at(), seed: 1 });

test('custom card text goes above the tables, and a card warning names the option that fixes it', async () => {
  const path = join(scratch.path, 'ABOUT.md');
  const options = { ...release('Q8_0'), metadata: undefined, card: { path, given: 'ABOUT.md' } };
  await run(options, 'QD-6606');
  writeFileSync(path, 'Grüße', 'latin1');
  await run(options, 'QD-6608');
  writeFileSync(path, '---\nlicense: [\n---\n');
  await run(options, 'QD-6303');
  writeFileSync(path, '\ufeff---\r\nlanguage: de\r\n---\r\nGrüße from ORG/REPO.\r\n', 'utf16le');
  await run(options);
  expect(card()).toMatch(/language: de\n---\n\n# tiny-GGUF\n\nGrüße.*\n\n<!-- quantd:begin/);
  const events = await run({ ...publish(), confirmed: false, dryRun: true });
  expect(events.find(({ type }) => type === 'publish')).toMatchObject({
    card: [{ key: 'license', hint: expect.stringContaining(`--metadata '{"general.license"`) }],
  });
});

test('adding a type extends the release, and preserves edits to the card', async () => {
  const edited = `${card().replace('  - gguf', '  - gguf\n  - mine')}\nThanks!\n`;
  writeFileSync(at('README.md'), edited);
  await run({ ...release('Q4_0'), pure: true }, 'QD-6609');
  await run(release('Q4_0'));
  for (const text of [card(), readFileSync(at('SHA256SUMS'), 'utf8')]) {
    expect(text).toContain('tiny-Q8_0/tiny-Q8_0-00001-of-00002.gguf');
    expect(text).toContain('tiny-Q4_0.gguf');
  }
  expect(card()).toMatch(/Grüße.*by Tiny Lab.*Thanks!/s);
  expect(parse(card().split('---\n')[1] ?? '')).toMatchObject({
    license: 'mit',
    language: 'de',
    base_model: 'test-org/tiny',
    tags: expect.arrayContaining(['mine']),
  });
  await run({ kind: 'reproduce', release: at() });
});

test('on a terminal, nothing is uploaded without confirmation', async () => {
  const answer = async (word: string): Promise<number> => {
    const stream = () => Object.assign(new PassThrough(), { isTTY: true });
    const [input, out] = [stream(), stream()];
    out.on('data', (text) => String(text).includes('[y/N]') && input.write(`${word}\n`));
    const terminal = { in: input, out, err: out, json: false } as unknown as Terminal;
    const request = requestOf({ ...publish(), confirmed: false });
    return await showPublish(daemon.client, { request }, terminal);
  };
  expect([await answer(''), published().size]).toEqual([130, 0]);
  expect(await answer('y')).toBe(0);
  const sent = String(published().get('README.md'));
  expect(sent).toBe(card().replaceAll('ORG/REPO', REPOSITORY));
  // As a reader has it, and as Windows saves it.
  writeFileSync(at('README.md'), `\ufeff${sent.replaceAll('\n', '\r\n')}`);
  expect((await run(verify())).filter(({ type }) => type === 'finding')).toEqual([]);
});

test("edits to the card's tables are detected, and repeating the command restores them", async () => {
  writeFileSync(at('README.md'), card().replace('2 parts', '3 parts'));
  await run(publish(), 'QD-6528');
  await run(verify(), 'QD-6501');
  await run(release('Q4_0'));
  expect(card()).toMatch(/Grüße.*2 parts.*Thanks!/s);
  expect(readdirSync(`${at()}.private`)).toHaveLength(1);
});

test('a new source commit with the same weights rebuilds and uploads no GGUF', async () => {
  const source = await directoryRepository(FIXTURE);
  hub.serve({ ...source, commit: 'c'.repeat(40) });
  const events = await run(release('Q4_0'));
  expect(events.at(-1)).toMatchObject({ unitsMade: 0, sourceBytesRead: 0 });
  expect(events).not.toContainEqual(expect.objectContaining({ stage: 'fetch' }));
  expect(card()).toContain('cccccccccccc');
  const plan = (await run(publish())).find((event) => event.type === 'publish');
  const states = plan?.files.filter(({ file }) => file.endsWith('.gguf')).map(({ state }) => state);
  expect(states).toEqual(['same', 'same', 'same']);
});

test('with --prune the hub has exactly the second release', async () => {
  rmSync(at('tiny-Q8_0'), { recursive: true });
  await run({ ...release('Q4_0'), replaceTypes: true });
  const second = readdirSync(at()).filter((file) => file !== '.quantd');
  mkdirSync(at('@eaDir/tiny-Q4_0.gguf'), { recursive: true });
  for (const file of ['Thumbs.db', 'Desktop.ini', 'README.md~']) writeFileSync(at(file), 'x');
  const plan = (await run(publish(), 'QD-6314')).find((event) => event.type === 'publish');
  expect(plan?.stale?.files).toHaveLength(2);
  expect(published().size).toBe(second.length + 3);
  await run({ ...publish(), prune: true });
  expect([...published().keys()].sort()).toEqual([PUBLISHED_FILE, ...second].sort());
  const other = second.filter((file) => !readFileSync(at(file)).equals(published().get(file)));
  expect(other).toEqual(['README.md']);
});

test('split files that are not in subfolders keep that layout', async () => {
  await run({ ...release('Q8_0'), partFolders: false });
  expect((await run(release('Q8_0'))).at(-1)).toMatchObject({ unitsMade: 0 });
  expect(existsSync(at('tiny-Q8_0'))).toBe(false);
  expect(readFileSync(at('REPRODUCE.md'), 'utf8')).toContain('--flat-parts');
  await run({ kind: 'reproduce', release: at() });
});
