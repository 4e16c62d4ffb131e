/**
 * Goal: a publisher checks all releases with one command, and learns afterwards where each run has published.
 * Method: three releases of two sources on the loopback hub, beside repositories that are none of them.
 *
 * @module-tag long
 */

import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import { memoryRepository } from '../support/hub/repository.ts';
import { mustRunQuantd, parseEvents } from '../support/quantd.ts';
import { Publisher, SOURCE, templateWith, tinyFiles } from './publisher.ts';

const PLAIN = ['--type', 'Q8_0', '--calibration', 'none', '--no-score'];
const OTHER = 'test-org/other';
const RELEASES = ['me/hidden-GGUF', 'me/other-GGUF', 'me/tiny-GGUF'];

let me: Publisher;
const folderOf = (model: string): string => join(me.at('releases'), `${model}-GGUF`);
const check = (...args: string[]) => me.type(['update', '--check', '--out', me.at('no'), ...args]);

/** `--notify` with a command that writes its environment to a file, and a function that waits for that. */
function notifying(name: string): [string[], () => Promise<Record<string, string>>] {
  const [script, file] = [join(me.path, `${name}.cjs`), join(me.path, `${name}.json`)];
  const write = `writeFileSync(${JSON.stringify(file)}, JSON.stringify(process.env))`;
  writeFileSync(script, `require('node:fs').${write}`);
  const read = () => vi.waitFor(() => JSON.parse(readFileSync(file, 'utf8')), { timeout: 60_000 });
  return [['--notify', `"${process.execPath}" "${script}"`], read];
}

beforeAll(async () => {
  me = await Publisher.start();
  for (const source of [SOURCE, OTHER]) me.serve({}, source);
  me.hub.serve(memoryRepository({ 'old.gguf': 'made by hand' }, { name: 'me/old-GGUF' }));
});
afterAll(() => me.close());

test('runs and --notify say where a release is, and where it was published', async () => {
  const release = (source: string) => ['release', source, ...PLAIN, '--out', me.at('releases')];
  const [notify, notified] = notifying('release');
  await me.run([...release(SOURCE), '--publish', 'me/tiny-GGUF', ...notify]);
  const url = `${me.hub.url}/me/tiny-GGUF/commit/${me.hub.uploads.commits[0]?.repository.commit}`;
  expect(await notified()).toMatchObject({
    QUANTD_FOLDER: folderOf('tiny'),
    QUANTD_REPOSITORY: 'me/tiny-GGUF',
    QUANTD_URL: url,
  });

  const [notifyLocal, notifiedLocal] = notifying('local');
  await me.run([...release(OTHER), ...notifyLocal]);
  const local = { QUANTD_FOLDER: folderOf('other'), QUANTD_REPOSITORY: '', QUANTD_URL: '' };
  expect(await notifiedLocal()).toMatchObject(local);

  const publish = ['publish', folderOf('other'), '--yes', '--repo'];
  await me.run([...publish, 'me/other-GGUF']);
  const [notifyLater, notifiedLater] = notifying('publish');
  await me.run([...publish, 'me/hidden-GGUF', '--private', '--detach', ...notifyLater], 'accepted');
  expect(await notifiedLater()).toMatchObject({
    QUANTD_FOLDER: folderOf('other'),
    QUANTD_REPOSITORY: 'me/hidden-GGUF',
  });

  const listed = parseEvents(await mustRunQuantd(['runs', '--json'], { data: me.data }));
  expect(listed.map(({ folder, published }) => [folder, published])).toMatchObject([
    [folderOf('tiny'), { repository: 'me/tiny-GGUF', private: false, url }],
    [folderOf('other'), undefined],
    [folderOf('other'), { repository: 'me/other-GGUF' }],
    [folderOf('other'), { repository: 'me/hidden-GGUF', private: true }],
  ]);
  const { stdout } = await mustRunQuantd(['runs'], { data: me.data });
  expect(stdout).toContain(`folder: ${folderOf('tiny')}\n     published to me/tiny-GGUF: ${url}\n`);
  expect(stdout).toContain('published to me/hidden-GGUF (private): ');
});

test('a pattern stands for the releases of its owner, each once', async () => {
  const all = await check('me/*', '--exit-code');
  expect(all.stdout.match(/^\S+(?= is up to date)/gm)).toEqual(RELEASES);
  expect(all.code).toBe(0);
  const some = await check('me/t?ny-*', 'me/tiny-GGUF', 'me/OTHER*');
  expect(some.stdout.match(/^\S+(?= is up to date)/gm)).toEqual(['me/tiny-GGUF', 'me/other-GGUF']);
  expect(existsSync(join(me.at('no'), 'tiny-GGUF'))).toBe(false);
});

test.each([
  [['--check', 'me/old*'], 'no release on the hub matches me/old*'],
  [['--check', 'you/*'], 'no release on the hub matches you/*'],
  [['--check', '*/tiny-GGUF'], 'name the owner'],
  [['me/*', '--yes'], 'a pattern cannot be used without --check'],
  [['me/tiny-GGUF', '--exit-code'], '--exit-code cannot be used without --check'],
])('update %j is refused', async (args, why) => {
  const { code, stderr } = await me.type(['update', ...args]);
  expect(stderr).toContain(why);
  expect(code).not.toBe(0);
});

test('a list that cannot be read is a fault of the hub', async () => {
  me.hub.rule({ at: 'hub', path: '/api/models?', trouble: { kind: 'text', text: '<html>' } });
  expect(await check('me/*')).toMatchObject({ code: 5, stdout: '' });
});

test('a release that is behind changes the exit code only with --exit-code', async () => {
  me.serve({ 'chat_template.jinja': templateWith('Be kind.') });
  const behind = expect.stringContaining('me/tiny-GGUF is behind');
  expect(await check('me/t*')).toMatchObject({ code: 0, stdout: behind });
  expect(await check('me/t*', '--exit-code')).toMatchObject({ code: 6, stdout: behind });
});

test('the hints of an update name its own options', async () => {
  const adding = ['update', 'me/tiny-GGUF', '--out', me.at('no'), '--dry-run', '--add', '1KB'];
  expect((await me.type(adding)).stderr).toContain('--add 4.5GB');
});

test('a check that fails names its release, and the others follow', async () => {
  const { 'config.json': _, ...broken } = tinyFiles();
  me.hub.serve(memoryRepository(broken, { name: OTHER }));
  const { code, stdout, stderr } = await check('me/other-GGUF', 'me/tiny-GGUF', '--exit-code');
  expect(stderr).toContain('release: me/other-GGUF');
  expect(stdout).toContain('me/tiny-GGUF is behind');
  expect(code).toBe(4);
  const events = parseEvents(await check('me/*', '--json'));
  const ends = events.filter(({ type }) => type === 'fault' || type === 'done');
  expect(ends.map(({ type, release }) => `${release} ${type}`)).toEqual([
    'me/hidden-GGUF fault',
    'me/other-GGUF fault',
    'me/tiny-GGUF done',
  ]);
});
