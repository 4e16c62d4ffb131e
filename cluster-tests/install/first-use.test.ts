/**
 * Goal: the first command brings the kernels that a package has not for this machine, or says what to install.
 * Method: a copy of the program whose own kernels do not load, and a build that copies those of the checkout.
 *
 * @module-tag long
 */

import { execFileSync, spawnSync } from 'node:child_process';
import {
  chmodSync,
  copyFileSync,
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  writeFileSync,
} from 'node:fs';
import { basename, join } from 'node:path';
import process from 'node:process';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { addonPath, root } from '../support/built.ts';
import { makeScratch } from '../support/quantd.ts';

const PLAIN_USER = 54_321;
const build = `
import { copyFileSync } from 'node:fs';
const [, into] = process.argv[2].split('=');
console.log('compiling');
copyFileSync(new URL('../spare', import.meta.url), into + '/' + 'quantd' + '.node');
`;

let scratch: Awaited<ReturnType<typeof makeScratch>>;
const at = (...names: string[]): string => join(scratch.path, ...names);

beforeAll(async () => {
  scratch = await makeScratch('first-use');
  chmodSync(scratch.path, 0o755);
  const parts = ['cli/quantd', 'build/chunks', 'build/texts', 'package.json'];
  const programs = readdirSync(join(root, 'build')).filter((name) => name.endsWith('.mjs'));
  for (const part of [...parts, ...programs.map((name) => join('build', name))]) {
    cpSync(join(root, part), at('program', part), { recursive: true });
  }
  cpSync(join(root, 'fixtures/tiny-gemma4'), at('source'), { recursive: true });
  copyFileSync(addonPath, at('program/spare'));
  const prebuilt = at('program/prebuilds', `${process.platform}-${process.arch}`);
  for (const folder of [prebuilt, at('program/kernels')]) mkdirSync(folder, { recursive: true });
  writeFileSync(join(prebuilt, basename(addonPath)), 'for a newer system');
});
afterAll(() => scratch.remove());

/** A run by a user who has nothing but a home. */
function quantize(home: string, more: object = {}): ReturnType<typeof spawnSync> {
  if (!existsSync(at(home))) mkdirSync(at(home));
  chmodSync(at(home), 0o777);
  const { XDG_CACHE_HOME: _, QUANTD_DATA: __, XDG_DATA_HOME: ___, ...environment } = process.env;
  const args = ['quantize', at('source'), '--type', 'Q8_0', '--out', at(home, 'out')];
  return spawnSync(process.execPath, [at('program/cli/quantd'), ...args, '--solo', '--overwrite'], {
    ...{ cwd: at(home), env: { ...environment, HOME: at(home), ...more }, encoding: 'utf8' },
    ...(process.getuid?.() === 0 && home !== 'root' ? { uid: PLAIN_USER, gid: PLAIN_USER } : {}),
  });
}

test('without a compiler, the error gives the command that installs one', () => {
  for (const name of ['build', 'toolchain', 'zig', 'self-test', 'gpu/modules', 'gpu/find-driver']) {
    cpSync(join(root, `kernels/${name}.mjs`), at('program/kernels', `${name}.mjs`));
  }
  const { status, stderr } = quantize('root', { CXX: 'no-compiler' });
  expect(stderr).toMatch(/^error\[QD-5101\].*\n {2}cause: .*no-compiler.*\n {2}hint: .*install/m);
  expect(stderr).toMatch(/cause: the prebuilt kernels did not load: .*prebuilds/);
  expect(status).toBe(3);

  const ask = `import(${JSON.stringify(join(root, 'kernels/toolchain.mjs'))}).then((toolchain) =>
    process.argv.slice(1).forEach((text) => console.log(toolchain.compilerCommand(text))))`;
  const releases = ['ID=ubuntu\nID_LIKE=debian', 'ID="rocky"\nID_LIKE="rhel centos fedora"'];
  const output = execFileSync(process.execPath, ['-e', ask, ...releases], { encoding: 'utf8' });
  expect(output).toMatch(/^(sudo )?apt-get install g\+\+\n(sudo )?dnf install gcc-c\+\+\n$/);
});

test("kernels are built once, in the user's cache if the install folder is read-only", () => {
  writeFileSync(at('program/kernels/build.mjs'), build);
  chmodSync(at('program'), 0o555);
  for (const [home, place] of [
    ['user', at('user/.cache/quantd')],
    ['root', at('program/build/kernels')],
  ] as const) {
    chmodSync(at('program'), home === 'root' ? 0o755 : 0o555);
    const first = quantize(home);
    expect(first.stderr).toContain('compiling\n');
    expect(first.stdout).not.toContain('compiling');
    expect(first.status, String(first.stderr)).toBe(0);
    expect(readdirSync(place, { recursive: true }).join()).toContain(basename(addonPath));
    expect(quantize(home).stderr).not.toContain('compiling');
  }
});

test('help gives the installed path of a documentation page', () => {
  const run = (...args: string[]): ReturnType<typeof spawnSync> =>
    spawnSync(process.execPath, [at('program/cli/quantd'), ...args], { encoding: 'utf8' });
  const page = at('program/docs/recipe.md');
  expect(String(run('quantize', '--help-all').stdout).replace(/\s+/g, ' ')).toContain(page);
});
