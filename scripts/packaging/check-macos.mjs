// @ts-check
// Checks that the kernels compile for macOS without warnings. It optimizes only Arm's matmuls, to check their
// inner loops. The soak optimizes the rest, and links.
import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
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
    /^(system\/|dispatch)/.test(source),
  ),
};

for (const [platform, objects] of Object.entries(objectsByPlatform)) {
  const zig = findZig({ ZIG: provideZig() }, platform);
  if (zig === undefined) throw new Error('zig does not run');
  const waiting = objects.values();
  const compileWaiting = async () => {
    for (const { name, source, flags } of waiting) {
      const files = [
        '-c',
        join(kernelsDirectory, `${source}.cpp`),
        '-o',
        join(scratch, `${name}.o`),
      ];
      await promisify(execFile)(zig.command, [
        ...zig.compileArgs(flags),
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
