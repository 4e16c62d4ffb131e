/**
 * Goal: the page's token starts the page's own commands and no others, and only as many as are wanted.
 * Method: plain HTTP requests to a daemon of the test's own, with a loopback hub that can hang.
 *
 * @module-tag long
 */

import { execFile } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { findDaemon, stopDaemon } from '../../cli/client/daemon.ts';
import type { FolderListing } from '../../proto/page/answers.ts';
import { launcher } from '../support/built.ts';
import { type LoopbackHub, startHub } from '../support/hub/loopback-hub.ts';
import { directoryRepository } from '../support/hub/repository.ts';
import { makeScratch } from '../support/quantd.ts';
import { addressOf } from './browser.ts';
import { CHECKPOINT, OPEN_MODEL } from './desk.ts';

const PATIENT = { timeout: 60_000, interval: 100 };

let scratch: Awaited<ReturnType<typeof makeScratch>>;
let hub: LoopbackHub;
let url: string;
const at = (name: string): string => join(scratch.path, name);
const readPid = async () => (await findDaemon(at('data')))?.status.pid;

beforeAll(async () => {
  scratch = await makeScratch('page-requests');
  hub = await startHub(await directoryRepository(CHECKPOINT, { name: OPEN_MODEL }));
  await addressOf(at('data'));
  // A command with this variable would replace an idle daemon that was started without it.
  url = await addressOf(at('data'), { HF_ENDPOINT: hub.url, no_proxy: '127.0.0.1,other.test' });
});
afterAll(async () => {
  await hub.close();
  for (const data of [at('data'), at('menu')]) {
    const daemon = await findDaemon(data);
    if (daemon) await stopDaemon(daemon.client, data);
  }
  await scratch.remove();
});

function post(path: string, body: object, signal: AbortSignal | null = null): Promise<Response> {
  const headers = { origin: new URL(url).origin };
  return fetch(url + path, { method: 'POST', headers, body: JSON.stringify(body), signal });
}

test('refuses fields, values and sizes that the page never sends', async () => {
  const job = { source: CHECKPOINT, folder: at('out'), output: { type: 'Q8_0' } };
  const refused = [
    ['start', { ...job, notify: 'true' }, 'QD-7001'],
    ['start', { ...job, output: { type: 'Q8_0', overwrite: true } }, 'QD-7001'],
    ['start', { ...job, output: { type: '--overwrite' } }, 'QD-7001'],
    ['start', { ...job, source: 'a\0b' }, 'QD-7001'],
    ['start', { ...job, source: 'a'.repeat(100_000) }, 'QD-7004'],
    ['import', { run: 1, program: 'lm-studio', path: at('any.gguf') }, 'QD-7001'],
    ['import', { run: 1, file: 'any.gguf', program: 'lm-studio' }, 'QD-7008'],
    ['start', { ...job, allow: ['--overwrite'] }, 'QD-7001'],
    ['clean', { dryRun: false, forOthers: true }, 'QD-7001'],
    ['token', { token: 'two\nlines' }, 'QD-7001'],
  ] as const;
  for (const [path, body, code] of refused)
    expect(await (await post(path, body)).json(), JSON.stringify(body).slice(0, 200)).toMatchObject(
      { code },
    );
  const options = ['--help', '--help-all', '--version', `--notify=touch ${at('out')}`];
  for (const source of options)
    expect(await (await post('start', { ...job, source })).json()).toMatchObject({
      code: 'QD-6201',
    });
  for (const base of options)
    expect(await (await post('start', { ...job, base })).json()).toMatchObject({ type: 'fault' });
  expect(existsSync(at('out'))).toBe(false);
});

test("runs commands with the user's variables, and keeps its daemon", async () => {
  const pid = await readPid();
  const answer = await post('choose', { source: OPEN_MODEL, memory: {} });
  expect(await answer.text()).toContain('"type":"choice"');
  expect(await readPid()).toBe(pid);
});

test('lists only folders and GGUFs', async () => {
  for (const name of ['list/b10', 'list/b9', 'list/.hidden'])
    mkdirSync(at(name), { recursive: true });
  for (const name of ['a.gguf', 'notes.txt', 'b9/config.json'])
    writeFileSync(at(`list/${name}`), '');
  symlinkSync('notes.txt', at('list/to-file'));
  symlinkSync('b10', at('list/to-folder'));
  const listing = (await (
    await post('folder', { path: at('list/missing/new') })
  ).json()) as FolderListing;
  expect(listing).toMatchObject({ path: at('list'), parent: scratch.path });
  expect(listing.entries.map(({ name, kind }) => `${kind} ${name}`)).toEqual([
    'gguf a.gguf',
    'model b9',
    'folder b10',
    'folder to-folder',
  ]);
});

test.runIf(process.platform === 'linux')(
  'limits its commands, and ends those that nobody waits for',
  async () => {
    const pid = await readPid();
    const countChildren = () =>
      readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8').split(' ').length - 1;
    await expect.poll(countChildren, PATIENT).toBe(0);
    const hang = {
      kind: 'stall',
      afterBytes: 0,
      reached: () => new Promise<void>(() => undefined),
    } as const;
    hub.serve(await directoryRepository(CHECKPOINT, { name: 'test-org/slow' }));
    hub.rule({ at: 'storage', path: '', times: 100, trouble: hang });
    const leaving = new AbortController();
    const request = { source: 'test-org/slow', memory: {} };
    const answers = await Promise.all(
      Array.from({ length: 6 }, () => post('choose', request, leaving.signal)),
    );
    await expect.poll(countChildren, PATIENT).toBe(answers.length);
    expect(await (await post('choose', request)).text()).toContain('QD-7006');
    leaving.abort();
    await expect.poll(countChildren, PATIENT).toBe(0);
  },
);

test('opens a browser from a menu entry, without a terminal or a daemon, but not for a script', async () => {
  writeFileSync(at('browser'), `#!/bin/sh\necho "$1" >> "${at('opened')}"\n`, { mode: 0o755 });
  writeFileSync(at('opened'), '');
  const env = { ...process.env, BROWSER: at('browser'), QUANTD_DATA: at('menu') };
  const script = '"$0" "$1" dashboard </dev/null >/dev/null 2>&1 && "$0" "$1" dashboard --json';
  await promisify(execFile)('sh', ['-c', script, process.execPath, launcher], { env, cwd: '/' });
  await expect.poll(() => readFileSync(at('opened'), 'utf8'), PATIENT).not.toBe('');
  const opened = readFileSync(at('opened'), 'utf8');
  expect(await (await fetch(opened.trim())).text()).toContain('<title>quantd</title>');
  const piped = ['-c', '"$0" "$1" dashboard | cat', process.execPath, launcher];
  expect((await promisify(execFile)('sh', piped, { env })).stdout).toContain('ssh -N');
  expect(readFileSync(at('opened'), 'utf8')).toBe(opened);
});
