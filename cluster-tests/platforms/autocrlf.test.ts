/**
 * Goal: git's core.autocrlf, the default on Windows, changes no output. Method: real clones.
 *
 * @module-tag long
 */

import { execFileSync } from 'node:child_process';
import { cpSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { root } from '../support/built.ts';
import { digestsOf } from '../support/cluster-run.ts';
import { makeScratch, mustRunQuantd } from '../support/quantd.ts';

let scratch: Awaited<ReturnType<typeof makeScratch>>;
const at = (...names: string[]): string => join(scratch.path, ...names);
beforeAll(async () => {
  scratch = await makeScratch('autocrlf');
});
afterAll(() => scratch.remove());

/** Writes the files of `from` into `to`, as a checkout with core.autocrlf has them. */
function checkOut(from: string, to: string): void {
  const env = {
    PATH: process.env['PATH'],
    GIT_CONFIG_NOSYSTEM: '1',
    GIT_DIR: `${to}.git`,
    GIT_WORK_TREE: from,
  };
  const git = (...args: string[]) => execFileSync('git', args, { cwd: from, env, stdio: 'pipe' });
  git('init');
  git('add', '.');
  git('-c', 'core.autocrlf=true', 'checkout-index', '--all', `--prefix=${to}/`);
}

test("autocrlf does not change quantd's bundled texts", () => {
  const files = [
    '.gitattributes',
    'cli/quantd',
    'fixtures/evaluation.txt',
    'daemon/texts/quantd-default-2.jsonl',
  ];
  for (const file of files) cpSync(join(root, file), at('project', file));
  checkOut(at('project'), at('project-clone'));
  for (const file of files)
    expect(readFileSync(at('project-clone', file)).equals(readFileSync(join(root, file)))).toBe(
      true,
    );
});

test('a cloned model gives the same file, and a cloned release verifies', async () => {
  const source = join(root, 'fixtures/published/qwen3');
  checkOut(source, at('qwen3'));
  expect(readFileSync(at('qwen3/chat_template.jinja'), 'utf8')).toContain('\r\n');
  const options = ['--name', 'm', '--type', 'Q8_0', '--out'];
  await mustRunQuantd(['quantize', source, ...options, at('lf')]);
  await mustRunQuantd(['quantize', at('qwen3'), ...options, at('crlf')]);
  expect(digestsOf(at('crlf'))).toEqual(digestsOf(at('lf')));

  await mustRunQuantd(['release', source, ...options, scratch.path]);
  checkOut(at('m-GGUF'), at('release-clone'));
  await mustRunQuantd(['verify', at('release-clone')]);
});
