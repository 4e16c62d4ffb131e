/** That the help is short, and the generated pages are up to date. */

import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import process from 'node:process';
import { expect, test } from 'vitest';
import { root } from '../support/built.ts';
import { runQuantd } from '../support/quantd.ts';

const commands = readFileSync(join(root, 'docs/commands.md'), 'utf8').match(/(?<=^## )quantd.*/gm);
const ask = (command: string, flag: string) => runQuantd([...command.split(' ').slice(1), flag]);

test.each(commands ?? [])('%s --help fits on one screen', async (command) => {
  const { code, stdout } = await ask(command, '--help');
  expect(code).toBe(0);
  const lines = stdout.replaceAll(root, '').trimEnd().split('\n');
  expect(lines.length).toBeLessThanOrEqual(40);
  expect(lines.filter((line) => line.length > 80)).toEqual([]);
  expect(stdout).toContain('--help-all');
});

test('only --help-all has the aliases of llama.cpp', async () => {
  const short = await ask('quantd quantize', '--help');
  const all = await ask('quantd quantize', '--help-all');
  const old = '--chunk --max-buffer-size'.split(' ');
  const findIn = (text: string) => old.filter((name) => text.includes(` ${name} `));
  expect(findIn(short.stdout)).toEqual([]);
  expect(findIn(all.stdout.replace(/\s/g, ' '))).toEqual(old);
});

test('corrects typos in names that --help leaves out', async () => {
  expect((await ask('quantd', 'retuch')).stderr).toContain('Did you mean retouch?');
  const { stderr } = await ask('quantd plan model', '--keep-splt');
  expect(stderr).toContain('Did you mean --keep-split?');
});

test.each([
  ['commands', '## quantd quantize'],
  ['errors', '| QD-7105 | 3 |'],
])('docs/%s.md is up to date; if not, run the script of that name', (name, sample) => {
  const args = [join(root, `scripts/${name}.mjs`), '--print'];
  const output = execFileSync(process.execPath, args, { encoding: 'utf8' });
  expect(output).toContain(sample);
  expect(readFileSync(join(root, `docs/${name}.md`), 'utf8')).toBe(output);
});
