/**
 * The file that a reader gets without choosing, and what the card says of it. Each test goes on from the one before.
 * @module-tag long
 */

import { afterAll, beforeAll, expect, test } from 'vitest';
import { rowsOf } from '../../daemon/core/release/card/card-rows.ts';
import type { RunEvent } from '../../proto/events/events.ts';
import { soakTest } from '../support/soak.ts';
import { findEvents, Publisher, QUICK, SOURCE, templateWith } from './publisher.ts';

const REPOSITORY = 'me/tiny-GGUF';
const BEST = ['--type', 'Q8_0,Q4_K_M', '--best'];

let me: Publisher;
beforeAll(async () => {
  me = await Publisher.start();
  me.serve();
});
afterAll(() => me.close());

const release = (repository: string, ...args: string[]) => [
  ...['release', SOURCE, ...QUICK, '--out', me.at(repository), '--publish', repository],
  ...args,
];
const update = (repository: string, ...args: string[]) => [
  ...['update', repository, '--out', me.at(`elsewhere/${repository}`)],
  ...args,
];
const reproduce = (repository: string) =>
  me.run(['reproduce', repository, '--out', me.at('rebuilt')]);
const noticesOf = (events: readonly RunEvent[]): string =>
  findEvents(events, 'notice')
    .map(({ text }) => text)
    .join('\n');
const findRow = (repository: string, type: string) =>
  rowsOf(me.lock(repository)).find(({ name }) => name === type) ?? expect.unreachable(type);

/** Scaling changes the norms, which are never quantized. */
function normsOf(repository: string, type: string): unknown[] {
  const output = me.lock(repository).outputs.find(({ file }) => file === `tiny-${type}.gguf`);
  return output?.tensors.filter(([name]) => name.includes('norm')) ?? expect.unreachable(type);
}

test('a best Q4_K_M brings a default download that is refined but not scaled', async () => {
  expect(noticesOf(await me.run(release(REPOSITORY, ...BEST)))).not.toMatch(/label|downloaded as/);
  expect(normsOf(REPOSITORY, 'Q4_K_M-MR')).toEqual(normsOf(REPOSITORY, 'Q8_0'));
  expect(normsOf(REPOSITORY, 'Q4_K_M_MIXR')).not.toEqual(normsOf(REPOSITORY, 'Q8_0'));
  const file = Buffer.from(me.files(REPOSITORY).get('tiny-Q4_K_M-MR.gguf') ?? []);
  expect([file.includes('quantd.refine.method'), file.includes('quantd.method')]).toEqual([
    true,
    false,
  ]);
  expect(me.card(REPOSITORY)).toMatch(/download \*\*Q4_K_M-MR\*\*.*An ordinary Q4_K_M/);
  expect(me.card(REPOSITORY)).not.toContain('## Changes');
});

test("a new template is in the commit's title and on the card, and the card reproduces", async () => {
  me.serve({ 'chat_template.jinja': templateWith('Be thorough.') });
  const days = [new Date().toISOString().slice(0, 10)];
  await me.run(update(REPOSITORY, '--yes'));
  days.push(new Date().toISOString().slice(0, 10));
  expect(me.lastTitle).toMatch(/^Update the chat template, with the same tensors/);
  await me.run(update(REPOSITORY, '--by', 'Me', '--yes'));
  expect(me.lastTitle).toBe('Update the headers, with the same tensors');
  expect(me.lock(REPOSITORY).changes).toEqual([
    { date: expect.toBeOneOf(days), headers: ['template'] },
  ]);
  expect(me.card(REPOSITORY)).toMatch(/^- [\d-]+: Updated the chat template in all files/m);
  await reproduce(REPOSITORY);
});

test('a dry run warns of a shared label, and the plain type scores as its trial did', async () => {
  const add = update(REPOSITORY, '--add', 'Q4_K_M', '--plain');
  expect(noticesOf(await me.run([...add, '--dry-run']))).toContain('get the same label');
  await me.run([...add, '--yes']);
  const { plainKld } = findRow(REPOSITORY, 'Q4_K_M-MR').score ?? {};
  expect(plainKld).toBeDefined();
  expect(findRow(REPOSITORY, 'Q4_K_M').score?.all.kld).toEqual(plainKld);
});

soakTest('a streamed release has the same lockfile, with the score of the plain type', async () => {
  const streamed = release('me/streamed', ...BEST, '--stream');
  const events = await me.run(streamed, 'done', me.at('streamed/data'));
  const starts = findEvents(events, 'progress').filter(
    ({ stage, bytesDone }) => stage === 'stream' && bytesDone === 0,
  );
  // Each download reports its start twice.
  expect(starts.length / 2).toBe(3);
  await me.run(release('me/stored', ...BEST));
  expect(findRow('me/streamed', 'Q4_K_M-MR').score?.plainKld).toBeDefined();
  expect(me.lock('me/streamed')).toEqual(me.lock('me/stored'));
});

soakTest('the old name is still scaled, and its warning leads to a safe download', async () => {
  const events = await me.run(release('me/old', '--type', 'Q8_0,Q4_K_M-MIXR'));
  expect(normsOf('me/old', 'Q4_K_M-MIXR')).not.toEqual(normsOf('me/old', 'Q8_0'));
  await reproduce('me/old');
  const advice = /quantd update RELEASE (.*)/.exec(noticesOf(events))?.[1] ?? '';
  await me.run(update('me/old', ...advice.split(' '), '--yes'));
  expect(me.lastTitle).toBe('Add Q4_K_M-MR; remove Q4_K_M-MIXR');
  expect(normsOf('me/old', 'Q4_K_M-MR')).toEqual(normsOf('me/old', 'Q8_0'));
  await reproduce('me/old');
});
