/**
 * Goal: `quantd import` fills LM Studio's folder, treats an Ollama with Jinja correctly, and refuses early.
 * Method: a home folder of the test's own, and a mock of Ollama. real-ollama.test.ts has the real one.
 */

import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest';
import { findDaemon } from '../../cli/client/daemon.ts';
import { root } from '../support/built.ts';
import { makeScratch, parseEvents, type Run, runQuantd } from '../support/quantd.ts';

const GEMMA = join(root, 'fixtures/published/gemma4-moe-vision');
const PARTS = ['m-Q8_0-00001-of-00002.gguf', 'm-Q8_0-00002-of-00002.gguf'];
const MMPROJ = 'mmproj-m-F16.gguf';
const FIRST = `out/${PARTS[0]}`;

let scratch: Awaited<ReturnType<typeof makeScratch>>;
let made: Run;
const at = (...names: string[]): string => join(scratch.path, ...names);

const newMock = () => ({
  version: '0.33.0' as string | undefined,
  prompt: 'some prompt',
  blobs: [] as string[],
  requests: [] as { path: string; body: Record<string, unknown> }[],
});
let mock = newMock();
const server = createServer((request, response) => {
  void buffer(request).then((bytes) => {
    const path = request.url?.replace('/api/', '') ?? '';
    if (path.startsWith('blobs/') && request.method === 'POST') {
      mock.blobs.push(`sha256:${createHash('sha256').update(bytes).digest('hex')}`);
    } else if (bytes.length > 0) mock.requests.push({ path, body: JSON.parse(String(bytes)) });
    response.statusCode = request.method === 'HEAD' || path === 'show' ? 404 : 200;
    const _debug_info = { rendered_template: mock.prompt };
    response.end(JSON.stringify({ version: mock.version, status: 'success', _debug_info }));
  });
});

function quantd(args: readonly string[], home = 'home'): Promise<Run> {
  const OLLAMA_HOST = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  const environment = { OLLAMA_HOST, HOME: at(home) };
  return runQuantd(args, { data: at('data'), directory: scratch.path, environment });
}

const quantize = (args: readonly string[], home?: string): Promise<Run> =>
  quantd(['quantize', GEMMA, '--name', 'm', '--type', 'Q8_0', ...args], home);

beforeAll(async () => {
  scratch = await makeScratch('import');
  await once(server.listen(0, '127.0.0.1'), 'listening');
  mkdirSync(at('home/.lmstudio'), { recursive: true });
  made = await quantize(['--mmproj', 'F16', '--split-max-tensors', '40', '--out', 'out']);
});
beforeEach(() => {
  mock = newMock();
});
afterAll(async () => {
  server.close();
  await (await findDaemon(at('data')))?.client.end();
  await scratch.remove();
});

test('a run ends with the command that imports its file', () => {
  const last = made.stdout.trimEnd().split('\n').at(-1);
  expect(last).toBe(`import   quantd import ${at(FIRST)} --ollama m`);
});

describe('LM Studio', () => {
  test('gets copies of all parts and the mmproj, which only --overwrite replaces', async () => {
    const folder = at('home/.lmstudio/models/quantd/m');
    const run = (...more: string[]) =>
      quantd(['import', `out/${PARTS[1]}`, '--lm-studio', ...more]);
    const expectCopies = (): void => {
      expect(readdirSync(folder).sort()).toEqual([...PARTS, MMPROJ]);
      for (const file of readdirSync(folder)) {
        expect(readFileSync(join(folder, file)).equals(readFileSync(at('out', file)))).toBe(true);
      }
    };
    expect((await run()).code).toBe(0);
    expectCopies();
    expect(parseEvents(await run('--json'))).toMatchObject([{ type: 'imported', changed: false }]);
    writeFileSync(join(folder, MMPROJ), readFileSync(join(folder, MMPROJ)).reverse());
    expect((await run()).stderr).toContain('QD-1403');
    expect((await run('--overwrite')).code).toBe(0);
    expectCopies();
  });

  test('quantize follows the home pointer and the settings, and checks the name first', async () => {
    for (const folder of ['moved', 'elsewhere', 'library']) mkdirSync(at(folder));
    writeFileSync(at('moved/.lmstudio-home-pointer'), `${at('elsewhere')}\n`);
    writeFileSync(
      at('elsewhere/settings.json'),
      JSON.stringify({ downloadsFolder: at('library') }),
    );
    expect((await quantize(['--out', 'one', '--lm-studio'], 'moved')).code).toBe(0);
    expect(readdirSync(at('library/quantd/m'))).toEqual(['m-Q8_0.gguf']);
    expect((await quantize(['--out', 'two', '--lm-studio'], 'moved')).stderr).toContain('QD-1403');
    expect(existsSync(at('two'))).toBe(false);
  });
});

describe('an Ollama with Jinja', () => {
  test('gets the files and stop tokens, but no template or parser', async () => {
    const run = await quantd(['import', FIRST, '--ollama', 'm']);
    expect(run.stdout).toContain("prompts differ from the file's template");
    const created = mock.requests.findLast(({ path }) => path === 'create')?.body;
    expect(mock.blobs).toHaveLength(2);
    expect(created).toEqual({
      model: expect.stringMatching(/^quantd-import-/),
      files: { '0.gguf': mock.blobs[0], '1.gguf': mock.blobs[1] },
      parameters: { stop: ['<turn|>', '<eos>'] },
      stream: false,
    });
    const body = { source: created?.['model'], destination: 'm' };
    expect(mock.requests).toContainEqual({ path: 'copy', body });
  });

  test('does not keep a model that gets the bare messages', async () => {
    mock.prompt = 'QuantdQuestion1';
    expect((await quantd(['import', FIRST, '--ollama', 'm'])).stderr).toContain('QD-1406');
    expect(mock.requests.map(({ path }) => path)).not.toContain('copy');
    expect(mock.requests.at(-1)?.path).toBe('delete');
  });
});

test.each([
  ['another program at OLLAMA_HOST', undefined, ['--ollama', 'm'], 'QD-1401'],
  ['an old Ollama', '0.5.4', ['--ollama', 'm'], 'QD-1405'],
  ['a missing LM Studio', '0.33.0', ['--lm-studio'], 'QD-1402'],
  ['two models for one name', '0.33.0', ['--type', 'F16', '--ollama', 'm'], 'names one model'],
  ['an invalid name', '0.33.0', ['--ollama', 'my model'], 'NAME:TAG'],
  ['--detach', '0.33.0', ['--ollama', 'm', '--detach'], 'cannot be used with'],
])('quantize refuses %s before any work', async (_, version, args, message) => {
  mock.version = version;
  expect((await quantize(['--out', 'never', ...args], 'nobody')).stderr).toContain(message);
  expect(existsSync(at('never'))).toBe(false);
});

test.each([
  ['a checkpoint', [GEMMA], 'make a GGUF first'],
  ['an mmproj as the model', [`out/${MMPROJ}`], 'only encoders'],
  ['a model as the mmproj', [FIRST, '--mmproj', FIRST], 'not an mmproj'],
])('import refuses %s', async (_, args, message) => {
  const run = await quantd(['import', ...args, '--ollama', 'm']);
  expect(run).toMatchObject({ code: 4, stderr: expect.stringContaining(message) });
  expect(mock.blobs).toEqual([]);
});
