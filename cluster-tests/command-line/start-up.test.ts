/** Goal: a command starts without the part of Node that takes longest to load. */

import { execFileSync } from 'node:child_process';
import { expect, test } from 'vitest';
import { cliScript } from '../support/built.ts';

const LIST_MODULES =
  "data:text/javascript,process.on('exit', () => console.log(process.moduleLoadList.join('\\n')))";

test('the command line loads node:http without the fetch client', () => {
  const args = ['--import', LIST_MODULES, cliScript, '--version'];
  const loaded = execFileSync(process.execPath, args, { encoding: 'utf8' }).split('\n');
  expect(loaded).toContain('NativeModule http');
  expect(loaded.filter((name) => name.includes('undici'))).toEqual([]);
});
