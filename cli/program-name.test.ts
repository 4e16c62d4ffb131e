import { homedir } from 'node:os';
import { delimiter, join, resolve } from 'node:path';
import { expect, test } from 'vitest';
import { programName } from './program-name.ts';

const PATH = ['/usr/bin', '/usr/local/bin/'].join(delimiter);

test.each([
  ['/usr/local/bin/quantd', 'quantd'],
  ['/opt/npm/node_modules/quantd/cli/quantd', 'quantd'],
  [resolve('cli/quantd'), 'cli/quantd'],
  [resolve('quantd'), './quantd'],
  ['/my clone/cli/quantd', "'/my clone/cli/quantd'"],
])('the launcher %s calls itself %s', (script, name) => {
  expect(programName(script, PATH)).toBe(name);
});

test("the install script's command calls itself by its path until its folder is in PATH", () => {
  const bin = join(homedir(), '.local', 'bin');
  const entry = join(homedir(), '.local', 'lib', 'quantd', 'quantd.cjs');
  expect(programName(entry, bin)).toBe('quantd');
  expect(programName(entry, PATH)).toContain('.local/bin/quantd');
});
