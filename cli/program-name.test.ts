import { delimiter, resolve } from 'node:path';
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
