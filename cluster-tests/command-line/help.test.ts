/** That docs/commands.md has what the program says to --help. */

import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import process from 'node:process';
import { expect, test } from 'vitest';
import { root } from '../support/built.ts';

test('docs/commands.md is what --help says; else run: node scripts/commands.mjs', () => {
  const args = [join(root, 'scripts/commands.mjs'), '--print'];
  const output = execFileSync(process.execPath, args, { encoding: 'utf8' });
  expect(output).toContain('## quantd quantize');
  expect(readFileSync(join(root, 'docs/commands.md'), 'utf8')).toBe(output);
});
