/** That the generated pages are up to date. */

import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import process from 'node:process';
import { expect, test } from 'vitest';
import { root } from '../support/built.ts';

test.each([
  ['commands', '## quantd quantize'],
  ['errors', '| QD-7105 | 3 |'],
])('docs/%s.md is up to date; if not, run the script of that name', (name, sample) => {
  const args = [join(root, `scripts/${name}.mjs`), '--print'];
  const output = execFileSync(process.execPath, args, { encoding: 'utf8' });
  expect(output).toContain(sample);
  expect(readFileSync(join(root, `docs/${name}.md`), 'utf8')).toBe(output);
});
