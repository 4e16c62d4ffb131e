/**
 * Goal: publishing loses no file and reveals nothing private, whatever else happens to the folder or the repository.
 * Method: whole commands against the hub on loopback.
 *
 * @module-tag long
 */

import { existsSync, readdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { recordNumbers } from '../../proto/formats/run-record.ts';
import { TOKEN } from '../support/hub/loopback-hub.ts';
import { memoryRepository } from '../support/hub/repository.ts';
import { mustRunQuantd, runQuantd } from '../support/quantd.ts';
import { findEvents, Publisher, SOURCE, tinyFiles } from './publisher.ts';

const PRIVATE = 'acme/secret';
const PLAIN = ['--calibration', 'none', '--no-score'];

let me: Publisher;
beforeAll(async () => {
  me = await Publisher.start();
  me.serve();
  me.hub.serve(memoryRepository(tinyFiles(), { name: PRIVATE, access: 'private' }));
});
afterAll(() => me.close());

/** Each repository has a folder of its own. */
const release = (source: string, repository: string): string[] => [
  ...['release', source, '--type', 'Q8_0', ...PLAIN],
  ...['--out', me.at(repository), '--publish', repository],
];

test('a private model is refused by a public repository before any work', async () => {
  me.hub.uploads.repositories.set('me/open', { private: false, files: new Map() });
  me.hub.serve(memoryRepository({}, { name: 'me/open' }));
  await me.run(release(PRIVATE, 'me/open'), 'QD-6318');
  expect(readdirSync(me.at('me/open'))).toEqual([]);
  await me.run([...release(PRIVATE, 'me/open'), '--public']);
  await me.run(['update', 'me/open', '--add', 'Q4_0', '--out', me.at('elsewhere'), '--yes']);
  expect(me.card('me/open')).toContain('Q4_0.gguf');
});

test('--like does not name a private release', async () => {
  await me.run(release(PRIVATE, 'acme/secret-GGUF'));
  const like = ['--like', 'acme/secret-GGUF', '--no-score', '--out', me.at('like')];
  await me.run(['release', SOURCE, ...like, '--publish', 'me/like']);
  expect(me.card('me/like')).toContain('taken from a private release');
  for (const [file, bytes] of me.files('me/like'))
    expect(Buffer.from(bytes).includes('secret-GGUF'), file).toBe(false);
});

test('a folder that has fallen behind does not undo an update', async () => {
  await me.run(release(SOURCE, 'me/behind'));
  await me.run(['update', 'me/behind', '--add', 'Q4_0', '--out', me.at('ahead'), '--yes']);
  await me.run(['publish', me.at('me/behind/tiny-GGUF'), '--yes'], 'QD-6906');
  expect(me.card('me/behind')).toContain('Q4_0.gguf');
});

test('--delete-uploaded keeps a file that was replaced during the upload', async () => {
  const file = join(me.at('me/replaced'), 'tiny-GGUF', 'tiny-Q8_0.gguf');
  const { commits } = me.hub.uploads;
  commits.push = (...added) => {
    Reflect.deleteProperty(commits, 'push');
    writeFileSync(`${file}.mine`, 'the only copy');
    renameSync(`${file}.mine`, file);
    return commits.push(...added);
  };
  const events = await me.run([...release(SOURCE, 'me/replaced'), '--delete-uploaded']);
  expect(readFileSync(file, 'utf8')).toBe('the only copy');
  expect(findEvents(events, 'notice').at(-1)?.text).toMatch(/was not deleted/);
});

test('a failed update is listed without its token, and can be retried', async () => {
  const { data } = me;
  await me.run(release(SOURCE, 'me/retried'));
  me.hub.rule({ at: 'hub', path: '/commit/', trouble: { kind: 'status', status: 403 } });
  const update = ['update', me.at('me/retried/tiny-GGUF'), '--add', 'Q4_0', '--yes'];
  expect((await me.type(update)).code).not.toBe(0);
  const run = String(recordNumbers(readdirSync(join(data, 'runs'))).at(-1));
  const { stdout } = await mustRunQuantd(['runs', '--all'], { data });
  expect(stdout).toMatch(new RegExp(`^ *${run} .*failed.* update `, 'm'));
  expect(readFileSync(join(data, 'runs', `${run}.json`), 'utf8')).not.toContain(TOKEN);
  await mustRunQuantd(['retry', run], {
    data,
    environment: { HF_ENDPOINT: me.hub.url, HF_TOKEN: TOKEN },
  });
  expect(me.files('me/retried').has('tiny-Q4_0.gguf')).toBe(true);
});

test('a release without --out does not go into the data directory', async () => {
  const data = me.at('docker');
  const { code, stderr } = await runQuantd(['release', SOURCE], { data, directory: data });
  expect([code, stderr]).toEqual([2, expect.stringContaining('add --out')]);
  expect(existsSync(join(data, 'tiny-GGUF'))).toBe(false);
});

test('a commit message of two lines is a usage error', async () => {
  const { code, stderr } = await me.type(['update', 'me/open', '-m', 'Title\n\nBody']);
  expect([code, stderr]).toEqual([2, expect.stringContaining('one short line')]);
});
