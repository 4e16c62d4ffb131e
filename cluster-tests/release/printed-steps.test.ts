/**
 * Goal: whoever follows the steps that a release prints gets the same bytes.
 * Method: a stranger, whose SOURCE lies in a folder of another name, takes each line out of the pages and
 * gives it to a shell, in a copy of the release.
 *
 * @module-tag long
 */

import { execFile } from 'node:child_process';
import { cpSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { root } from '../support/built.ts';
import { makeScratch, mustRunQuantd } from '../support/quantd.ts';
import { sampleEvery } from '../support/soak.ts';

const MODEL = 'tiny-gemma4-k';
const measuring = ['--ctx', '64', '--chunks', '2'];

let scratch: Awaited<ReturnType<typeof makeScratch>>;
const at = (...names: string[]): string => join(scratch.path, ...names);
beforeAll(async () => {
  scratch = await makeScratch('steps');
  mkdirSync(at('programs'));
  symlinkSync(join(root, 'cli', 'quantd'), at('programs', 'quantd'));
  for (const folder of [MODEL, 'of a stranger']) {
    cpSync(join(root, 'fixtures', MODEL), at(folder), { recursive: true });
  }
  writeFileSync(at('own text.txt'), 'One text of a few words. '.repeat(60));
  writeFileSync(at('more.txt'), 'And some words more. '.repeat(60));
  const values = { 'general.author': `Ann "A." O'Neil`, 'general.tags': ['a`b', '$HOME'] };
  writeFileSync(at('metadata.json'), JSON.stringify(values));
  const recipe = 'recipe = 1\n[[output]]\nftype = "Q5_K_M"\nnote = "for 8 | 16 GB"\n';
  writeFileSync(at('mixed.toml'), recipe);
  const matrix = ['imatrix', at(MODEL), ...measuring, '--calibration', at('more.txt')];
  await mustRunQuantd([...matrix, '--share-calibration', '--out', at('chats.gguf')]);
});
afterAll(() => scratch.remove());

const overrides = ['--override-kv', `general.url=str:it's "$HOME" \\ here`];

const cases = [
  {
    what: 'its name from the folder, metadata and a private text',
    words: () => ['--metadata', at('metadata.json'), '--calibration', at('own text.txt')],
  },
  {
    what: 'a name, overrides, a recipe and the text of quantd',
    words: () => ['--name', 'My Own (2)', '--recipe', at('mixed.toml'), '--calibration', 'default'],
  },
  {
    what: 'shared texts, and parts',
    words: () => {
      const parts = ['--split-max-tensors', '40', '--ppl', '--from-chunk', '1'];
      return ['--share-calibration', '--calibration', at('more.txt'), ...parts];
    },
  },
  {
    what: 'a given matrix',
    words: () => [
      '--imatrix',
      at('chats.gguf'),
      '--compat',
      'llama-quantize',
      '--prune-layers',
      '1',
      '--allow',
      'QD-2910',
    ],
  },
  {
    what: 'a given matrix with its name',
    words: () => ['--imatrix', at('chats.gguf'), '--share-calibration', '--pure'],
  },
];

for (const { what, words: args } of sampleEvery(cases, 3)) {
  test(`the printed steps work for a release with ${what}`, () => follow(what, args()));
}

async function follow(what: string, given: readonly string[]): Promise<void> {
  const out = at('releases', what.replaceAll(/\W/g, '-'));
  const ways = given.includes('--calibration') ? measuring : [];
  const all = ['--type', 'Q4_K_M,Q8_0', ...given, ...ways, ...overrides, '--out', out, '--json'];
  const { stdout } = await mustRunQuantd(['release', at(MODEL), ...all]);
  const folder = /"type":"release","path":"([^"]+)"/.exec(stdout)?.[1] ?? '';
  const environment = {
    ...process.env,
    PATH: `${at('programs')}:${process.env['PATH']}`,
    QUANTD_DATA: at('stranger'),
    SOURCE: at('of a stranger'),
    TEXT: at('own text.txt'),
  };
  const page = readFileSync(join(folder, 'REPRODUCE.md'), 'utf8');
  const [, block = ''] = /```sh\n(.*?)\n```/s.exec(page) ?? [];
  const steps = block.split('\n').filter((line) => !line.startsWith('#'));
  expect(steps.map((step) => /^(cd|quantd \w+)/.exec(step)?.[0])).toEqual([
    ...['quantd reproduce', 'quantd release', 'cd'],
  ]);
  for (const step of steps) {
    const run = promisify(execFile)('sh', ['-c', step], { cwd: folder, env: environment });
    const { stdout: reported } = await run.catch((error: { stdout: string; stderr: string }) => {
      throw new Error(`${step}\n${error.stdout}\n${error.stderr}`);
    });
    if (step.startsWith('cd')) expect(reported).toContain('.gitattributes: OK');
  }
}
