// @ts-check
// Finds or installs the pinned zig, which cross-compiles the kernels for Windows and macOS.
import { execFileSync, spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { join, resolve } from 'node:path';
import { ZIG_VERSION } from '../../kernels/zig.mjs';
import { runOrExit } from '../setup.mjs';

// All checkouts share it. It is safe to delete.
export const cache = join(process.env.XDG_CACHE_HOME || join(homedir(), '.cache'), 'quantd-build');

/** @param {string} command */
const isPinned = (command) =>
  spawnSync(command, ['version'], { encoding: 'utf8' }).stdout?.trim() === ZIG_VERSION;

/** Returns its command, or says how to install it and exits. */
export function provideZig() {
  const prefix = join(cache, `zig-${ZIG_VERSION}`);
  const installed = join(prefix, 'bin', 'zig');
  const found = [process.env.ZIG ?? 'zig', installed].find(isPinned);
  if (found !== undefined) return found;
  if (spawnSync('micromamba', ['--version']).status !== 0) {
    console.error(`the kernels for Windows and macOS need zig ${ZIG_VERSION}`);
    console.error(
      'install micromamba and run this again, or get zig from https://ziglang.org/download/ and set ZIG to its path',
    );
    process.exit(3);
  }
  console.log(`installing zig ${ZIG_VERSION} from conda-forge into ${prefix}`);
  const channel = ['--override-channels', '--channel', 'conda-forge'];
  runOrExit('micromamba', [
    'create',
    '--yes',
    '--quiet',
    '--prefix',
    prefix,
    ...channel,
    `zig=${ZIG_VERSION}`,
  ]);
  return installed;
}

/** @param {string} platform @param {string[]} args further options of kernels/build.mjs */
export function buildWithZig(platform, args) {
  const build = ['kernels/build.mjs', `--zig=${platform}`, `--cache=${join(cache, 'objects')}`];
  runOrExit(process.execPath, [...build, ...args], { env: { ...process.env, ZIG: provideZig() } });
}

/** The folder with zig's headers and the sources of its runtime libraries. */
export function findZigLibrary() {
  const settings = execFileSync(provideZig(), ['env'], { encoding: 'utf8' });
  const [, library = ''] = /\.lib_dir = "(.*)"/.exec(settings) ?? [];
  // zig prints a path below the working directory as a relative one.
  return resolve(library);
}

/** The licences of the runtime libraries that zig links into the kernels, each below its title. */
export function readRuntimeLicences() {
  const library = findZigLibrary();
  const files = {
    // conda-forge does not install this one.
    [`zig ${ZIG_VERSION} (compiler runtime)`]: join(import.meta.dirname, 'zig-licence.txt'),
    'LLVM libc++': join(library, 'libcxx/LICENSE.TXT'),
    'LLVM libc++abi': join(library, 'libcxxabi/LICENSE.TXT'),
    'LLVM libunwind': join(library, 'libunwind/LICENSE.TXT'),
    'MinGW-w64 runtime': join(library, 'libc/mingw/COPYING'),
  };
  return Object.entries(files).map(([title, file]) => `${title}\n\n${readFileSync(file, 'utf8')}`);
}
