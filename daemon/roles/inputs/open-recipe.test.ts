/** Goal: a file that is no recipe is told as what it is. The files are real, the parser too. */

import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { markdownText } from '../../../proto/encoding/escape.ts';
import { quantizeRequest } from '../../../proto/requests/requests.ts';
import { openSourceFile } from '../../adapters/disk/source/source-directory.ts';
import { parseToml } from '../../adapters/text/toml.ts';
import { openRecipe } from './open-recipe.ts';

const scratch = mkdtempSync(join(tmpdir(), 'quantd-open-recipe-'));
afterAll(() => rmSync(scratch, { recursive: true }));
const ports = { openFile: openSourceFile, parseToml };
const path = join(scratch, 'r.toml');

function asked(more: object = {}) {
  const recipe = { path, given: 'given/r.toml' };
  return quantizeRequest.parse({ kind: 'quantize', source: '/s', out: '/o', recipe, ...more });
}

const right = '\uFEFFrecipe = 1\r\n[[output]]\r\nftype = "Q4_K_M"\r\n';

test.each<[string, string | Uint8Array, RegExp]>([
  ['invalid TOML', 'recipe = 1\n[[output]\n', /^QD-5402 .*\(given\/r\.toml, line 2\): column \d/],
  ['a key that would reach the prototype', '[a.__proto__]\nx = 1', /^QD-5402 .*line 1/],
  ['a no-break space', 'recipe =\u00A01', /^QD-5402 .*column 9 has a no-break space \(U\+00A0\)/],
  ['a zero-width space', 'a = 1\n\u200Bb = 1', /line 2\): column 1 has an invisible .*U\+200B/],
  ['an error beside a quoted no-break space', 'a = "\u00A0" b', /^QD-5402 .*column \d+: /],
  ['a duplicate key', 'recipe = 1\nrecipe = 1', /^QD-5402 .*line 2/],
  ['deeply nested brackets', `recipe = ${'['.repeat(200_000)}`, /^QD-5402 .*nested/],
  ['invalid UTF-8', Uint8Array.of(0x61, 0xff), /^QD-5401 .*\(given\/r\.toml\)/],
  ['too large', '#'.repeat(1024 * 1024 + 1), /^QD-5416 .*1048577 bytes, the limit is 1048576/],
  ['nothing', '', /^QD-5405 .*key recipe/],
  ['deeply nested tables', `[${'a.'.repeat(100_000)}b]\nx = 1`, /^QD-5405 .*key recipe/],
])('rejects a recipe file: %s', async (_, content, output) => {
  writeFileSync(path, content);
  await expect(openRecipe(asked(), ports)).rejects.toThrow(output);
});

test('rejects a missing file and a directory', async () => {
  rmSync(path, { force: true });
  await expect(openRecipe(asked(), ports)).rejects.toThrow(/^QD-5415 .*\(given\/r\.toml\)/);
  const directory = asked({ recipe: { path: scratch, given: 'dir' } });
  await expect(openRecipe(directory, ports)).rejects.toThrow(/^QD-5415 .*\(dir\)/);
});

test('if a recipe has several faults, quantd reports the first, and the command that lists all', async () => {
  writeFileSync(path, `${right}puer = true\nfast = 1`);
  const reported = await openRecipe(asked(), ports).catch((error) => error.toMessage());
  expect(reported).toMatchObject({ code: 'QD-5403', line: 4, key: 'output[0].puer' });
  expect(reported.hint).toMatch(/; 1 more: quantd recipe check given\/r\.toml$/);
});

test('a recipe given as an object equals the same recipe read from a file', async () => {
  writeFileSync(path, right);
  const plain = asked({ recipe: { plain: { recipe: 1, output: [{ ftype: 'Q4_K_M' }] } } });
  const opened = await openRecipe(plain, ports);
  // What is measured for a run is known by its request: it tells the recipe, not where it lay.
  expect(await openRecipe(asked(), ports)).toEqual(opened);
  expect(await openRecipe(opened.request, ports)).toEqual(opened);
});

test('a recipe may be UTF-16, and its texts may have zero-width joiners', async () => {
  const note = 'می\u200cشود 👩\u200d🔬';
  writeFileSync(path, `${right}note = "${note}"`, 'utf16le');
  expect(JSON.stringify(await openRecipe(asked(), ports))).toContain(note);
  expect(markdownText(note)).toBe(note);
  writeFileSync(path, `${right}note = "a\u202eb"`);
  await expect(openRecipe(asked(), ports)).rejects.toThrow('QD-5404');
});
