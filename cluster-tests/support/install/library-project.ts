/** A TypeScript project outside the checkout, which installs quantd and calls it. */

import { spawnSync } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'vitest';
import { root } from '../built.ts';

const PROGRAM = `
import { QuantdError, quantize } from 'quantd';

const source = ${JSON.stringify(join(root, 'fixtures/tiny-gemma4'))};
const { files } = await quantize(source, { types: ['Q4_K_M'], name: 'tiny', out: 'out' });
const types: string[] = files.map(({ type }) => type);

async function codeOf(call: Promise<unknown>): Promise<string> {
  try {
    return \`no error: \${await call}\`;
  } catch (error) {
    if (error instanceof QuantdError && error.hint !== '') return error.code;
    throw error;
  }
}

const cancel = new AbortController();
const cancelled = await codeOf(
  quantize(source, {
    types: ['Q4_K_M'],
    best: true,
    out: 'cancelled',
    signal: cancel.signal,
    onEvent: (event) => event.type === 'progress' && cancel.abort(),
  }),
);
const missing = await codeOf(quantize('./missing', { types: ['Q4_K_M'], out: 'none' }));
// @ts-expect-error: the option is called types
const misspelled = await codeOf(quantize(source, { type: 'Q4_K_M', out: 'none' }));
console.log(JSON.stringify({ types, cancelled, missing, misspelled }));
`;

/**
 * Compiles and runs the project, which leaves a Q4_K_M of the tiny model in `out`.
 * @param installArgs for `npm install`
 */
export function useLibrary(
  project: string,
  installArgs: readonly string[],
  environment: NodeJS.ProcessEnv,
): void {
  const env = { ...environment, QUANTD_DATA: join(project, 'data') };
  const run = (command: string, ...args: string[]) => {
    const result = spawnSync(command, args, { cwd: project, env, encoding: 'utf8' });
    expect(result.status, `${command}:\n${result.stdout}\n${result.stderr}`).toBe(0);
    return result;
  };
  mkdirSync(project);
  writeFileSync(join(project, 'package.json'), '{ "type": "module", "private": true }');
  writeFileSync(join(project, 'main.ts'), PROGRAM);
  run('npm', 'install', ...installArgs);
  run(join(root, 'node_modules/.bin/tsc'), '--strict', '--module', 'nodenext', 'main.ts');
  const { stdout, stderr } = run('node', 'main.js');
  expect(stderr).toBe('');
  expect(JSON.parse(stdout)).toEqual({
    types: ['Q4_K_M'],
    cancelled: 'QD-1301',
    missing: 'QD-6201',
    misspelled: 'QD-1009',
  });
}
