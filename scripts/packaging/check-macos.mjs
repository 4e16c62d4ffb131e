// @ts-check
// Checks that the kernels compile for macOS without warnings. It optimizes only Arm's matmuls, to check their
// inner loops. The soak optimizes the rest, and links.
import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { availableParallelism, tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import {
  addonSources,
  chooseSets,
  kernelsDirectory,
  planObjects,
} from '../../kernels/toolchain.mjs';
import { findZig } from '../../kernels/zig.mjs';
import { runOrExit } from '../setup.mjs';
import { provideZig } from './zig-toolchain.mjs';

// zig fails with -fsyntax-only, because it expects an output file.
const FRONT_END_ONLY = ['-Xclang', '-disable-llvm-passes', '-Xclang', '-emit-llvm-bc'];
const OPTIMIZED = ['matmul-neon', 'integer-matmul-neondot'];
// Parsing these headers takes most of the time of a source. The build for Windows notices if one is not included.
const PRECOMPILED = ['algorithm', 'atomic', 'functional', 'map', 'memory', 'string', 'vector'];

const scratch = mkdtempSync(join(tmpdir(), 'quantd-macos-'));
process.on('exit', () => rmSync(scratch, { recursive: true }));

/** @param {string} architecture @param {string[]} sets @returns {{ name: string, source: string, flags: string[] }[]} */
const plan = (architecture, sets) =>
  planObjects({ system: 'darwin', architecture, sets, parts: addonSources });

const armSets = chooseSets(['all'], { system: 'darwin', architecture: 'aarch64' }, []);
const objectsByPlatform = {
  'darwin-arm64': plan(
    'aarch64',
    armSets.filter((set) => set !== 'scalar'),
  ),
  // The other sources do not depend on the system, and the build for Windows compiles them for x86-64.
  'darwin-x64': plan('x86_64', ['avx2']).filter(({ source }) =>
    /^(system\/|cpu\/dispatch)/.test(source),
  ),
};

for (const [platform, objects] of Object.entries(objectsByPlatform)) {
  const zig = findZig({ ZIG: provideZig() }, platform);
  if (zig === undefined) throw new Error('zig does not run');
  /** @param {string[]} flags @param {string[]} args */
  const compile = (flags, args) =>
    promisify(execFile)(zig.command, [...zig.compileArgs(flags), ...args]);

  // A precompiled header fits only sources with the flags that it was compiled with.
  const commonFlags = objects.find(({ name }) => name === 'executor')?.flags;
  const header = join(scratch, `${platform}.hpp`);
  if (commonFlags !== undefined) {
    writeFileSync(header, PRECOMPILED.map((name) => `#include <${name}>\n`).join(''));
    const options = ['-fpch-instantiate-templates', '-x', 'c++-header'];
    await compile(commonFlags, [...options, '-c', header, '-o', `${header}.pch`]);
  }
  /** @param {string} source @param {string[]} flags */
  const precompiledArgs = (source, flags) =>
    flags.join() === commonFlags?.join() && !source.startsWith('system/')
      ? ['-Xclang', '-include-pch', '-Xclang', `${header}.pch`]
      : [];

  const waiting = objects.values();
  const compileWaiting = async () => {
    for (const { name, source, flags } of waiting) {
      const files = [
        '-c',
        join(kernelsDirectory, `${source}.cpp`),
        '-o',
        join(scratch, `${name}.o`),
      ];
      await compile(flags, [
        ...precompiledArgs(source, flags),
        ...(OPTIMIZED.includes(name) ? [] : FRONT_END_ONLY),
        ...files,
      ]);
    }
  };
  await Promise.all(Array.from({ length: availableParallelism() }, compileWaiting));
  console.log(`${platform}: ${objects.length} sources compile without warnings`);
}

runOrExit(process.execPath, [
  'scripts/packaging/check-arm-loops.mjs',
  ...OPTIMIZED.map((name) => join(scratch, `${name}.o`)),
]);
