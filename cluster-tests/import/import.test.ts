/**
 * Goal: `quantd import` fills LM Studio's folder, treats an Ollama with Jinja correctly, and refuses early.
 * Method: a home folder of the test's own, and a mock of Ollama. real-ollama.test.ts has the real one.
 *
 * @module-tag long
 */

import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest';
import { findDaemon } from '../../cli/client/daemon.ts';
import { root } from '../support/built.ts';
import { makeScratch, parseEvents, type Run, runQuantd } from '../support/quantd.ts';
import { MockOllama } from './mock-ollama.ts';

const GEMMA = join(root, 'fixtures/published/gemma4-moe-vision');
const PARTS = ['m-Q8_0-00001-of-00002.gguf', 'm-Q8_0-00002-of-00002.gguf'];
const MMPROJ = 'mmproj-m-F16.gguf';
const FIRST = `out/${PARTS[0]}`;

let scratch: Awaited<ReturnType<typeof makeScratch>>;
let made: Run;
const at = (...names: string[]): string => join(scratch.path, ...names);

const mock = new MockOllama();
const OLLAMA_HOST = await mock.listen();

function quantd(args: readonly string[], home = 'home'): Promise<Run> {
  const environment = { OLLAMA_HOST, HOME: at(home) };
  return runQuantd(args, { data: at('data'), directory: scratch.path, environment });
}

const quantize = (args: readonly string[], home?: string): Promise<Run> =>
  quantd(['quantize', GEMMA, '--name', 'm', '--type', 'Q8_0', ...args], home);

beforeAll(async () => {
  scratch = await makeScratch('import');
  mkdirSync(at('home/.lmstudio'), { recursive: true });
  made = await quantize(['--mmproj', 'F16', '--split-max-tensors', '40', '--out', 'out']);
});
beforeEach(() => {
  mock.reset();
});
afterAll(async () => {
  mock.close();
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

  test("leaves a download's part and a broken link alone", async () => {
    const folder = at('other/.lmstudio/models/quantd/m');
    const run = () => quantd(['import', `out/${PARTS[1]}`, '--lm-studio'], 'other');
    mkdirSync(folder, { recursive: true });
    writeFileSync(join(folder, `${MMPROJ}.part`), 'mine');
    symlinkSync('unplugged', join(folder, MMPROJ));
    expect((await run()).stderr).toContain('QD-1403');
    rmSync(join(folder, MMPROJ));
    expect((await run()).code).toBe(0);
    expect(readFileSync(join(folder, `${MMPROJ}.part`), 'utf8')).toBe('mine');
  });

  test('quantize follows the home pointer and the settings, and checks the name first', async () => {
    for (const folder of ['moved', 'elsewhere', 'library']) mkdirSync(at(folder));
    writeFileSync(at('moved/.lmstudio-home-pointer'), `${at('elsewhere')}\n`);
    writeFileSync(
      at('elsewhere/settings.json'),
      JSON.stringify({ downloadsFolder: at('library') }),
    );
    expect((await quantize(['--out', 'one', '--lm-studio'], 'moved')).code).toBe(0);
    expect(readdirSync(at('library/quantd/m'))).toEqual(['m-Q8_0.gguf', 'mmproj-m-F16.gguf']);
    expect((await quantize(['--out', 'two', '--lm-studio'], 'moved')).stderr).toContain('QD-1403');
    expect(existsSync(at('two'))).toBe(false);
  });
});

test('a newer Ollama gets the merged parts, the mmproj, a renderer and the stop tokens', async () => {
  mock.reset({ isGemma4: true });
  expect((await quantd(['import', FIRST, '--ollama', 'm'])).stdout).toContain('--think=false');
  expect(mock.models.get('m')).toMatchObject({
    digests: { length: 2 },
    renderer: 'gemma4-large',
    parameters: { stop: ['<turn|>', '<eos>'] },
  });
});

test('Ollama 0.35 gets the parts themselves, and is recognized to have them', async () => {
  mock.reset({ isGemma4: true, version: '0.35.0' });
  const run = async () => parseEvents(await quantd(['import', FIRST, '--ollama', 'm', '--json']));
  expect((await run()).at(-1)).toMatchObject({ changed: true, mmproj: at('out', MMPROJ) });
  const parts = PARTS.map((name) => name.replace('m-Q8_0', 'model'));
  expect(mock.models.get('m')?.fileNames).toEqual([...parts, 'mmproj.gguf']);
  expect((await run()).at(-1)).toMatchObject({ changed: false });
});

test('a plan says that Ollama will use its own chat format', async () => {
  const { stdout } = await quantize(['--out', 'planned', '--ollama', 'm', '--dry-run']);
  expect(stdout).toContain('Ollama uses its own chat format for gemma4');
});

test('import warns about a chat model that appends EOS to its prompts', async () => {
  await quantize(['--override-kv', 'tokenizer.ggml.add_eos_token=bool:true', '--out', 'eos.gguf']);
  const run = await quantd(['import', 'eos.gguf', '--lm-studio']);
  expect(run.stdout).toContain('tokenizer.ggml.add_eos_token=bool:false');
});

test.each([
  ['another program at OLLAMA_HOST', '', ['--ollama', 'm'], 'QD-1401'],
  ['an old Ollama', '0.5.4', ['--ollama', 'm'], 'QD-1405'],
  ['a missing LM Studio', '0.33.0', ['--lm-studio'], 'QD-1402'],
  ['two models for one name', '0.33.0', ['--type', 'F16', '--ollama', 'm'], 'names one model'],
  ['an invalid name', '0.33.0', ['--ollama', 'my model'], 'NAME:TAG'],
  ['the tag local', '0.33.0', ['--ollama', 'm:local'], 'reserves'],
  ['a cloud tag', '0.33.0', ['--ollama', 'm:8b-Cloud'], 'reserves'],
  ['--detach', '0.33.0', ['--ollama', 'm', '--detach'], 'cannot be used with'],
])('quantize refuses %s before any work', async (_, version, args, message) => {
  mock.reset({ version });
  expect((await quantize(['--out', 'never', ...args], 'nobody')).stderr).toContain(message);
  expect(existsSync(at('never'))).toBe(false);
});

test.each([
  ['a checkpoint', [GEMMA], 'make a GGUF first'],
  ['a folder of GGUFs', ['out'], `name one of its files: ${FIRST}\n`],
  ['an mmproj as the model', [`out/${MMPROJ}`], 'only encoders'],
  ['a model as the mmproj', [FIRST, '--mmproj', FIRST], 'not an mmproj'],
])('import refuses %s', async (_, args, message) => {
  const run = await quantd(['import', ...args, '--ollama', 'm']);
  expect(run).toMatchObject({ code: 4, stderr: expect.stringContaining(message) });
  expect(mock.blobs.size).toBe(0);
});
