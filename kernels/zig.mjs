// @ts-check
// Compiles with `zig c++`, which is clang with the headers and libraries of every system.
import { spawnSync } from 'node:child_process';

/** Packages are built with exactly this version. */
export const ZIG_VERSION = '0.15.2';

/**
 * The target and the oldest CPU of each platform. The systems are the oldest that Node 26 supports.
 * @type {Record<string, { target: string, cpu: string } | undefined>}
 */
const platforms = {
  'win32-x64': { target: 'x86_64-windows-gnu', cpu: 'x86_64' },
  'darwin-arm64': { target: 'aarch64-macos.13.5', cpu: 'apple_m1' },
  'darwin-x64': { target: 'x86_64-macos.13.5', cpu: 'x86_64' },
  'linux-x64': { target: 'x86_64-linux-gnu.2.28', cpu: 'x86_64' },
};

// A thread has 512 KiB of stack on macOS. The matmul, which has the largest frame, takes about 300.
const FRAME_BYTES_MAX = 384 * 1024;

// Node provides its functions at load time. Without a name, the addon would hold the path where it was built.
const MACOS_LINK_FLAGS = ['-undefined', 'dynamic_lookup', '-Wl,-install_name,quantd.node'];

/**
 * zig takes instruction sets only as part of -mcpu, and has its own names for them.
 * @param {string[]} flags @param {string} baseline
 */
function translateCpu(flags, baseline) {
  const model = flags.includes('-march=x86-64-v4') ? 'x86_64_v4' : baseline;
  const features = flags.flatMap((flag) => {
    if (flag.startsWith('-march=')) return flag.split('+').slice(1);
    return /^-m[^=]+$/.test(flag) ? [flag.slice(2).replace(/[-.]/g, '_')] : [];
  });
  return [model, ...features].join('+');
}

/**
 * $ZIG or the zig in the PATH as a compiler for a platform; undefined if it does not run.
 * @param {NodeJS.ProcessEnv} environment @param {string} platform
 */
export function findZig(environment, platform) {
  const known = platforms[platform];
  if (known === undefined) {
    throw new Error(`zig builds for ${Object.keys(platforms).join(', ')}, not for ${platform}`);
  }
  const command = environment.ZIG ?? 'zig';
  const { status, stdout } = spawnSync(command, ['version'], { encoding: 'utf8' });
  if (status !== 0) return undefined;
  const driver = ['c++', '-target', known.target];
  return {
    name: 'zig',
    command,
    version: `zig ${stdout.trim()}`,
    nativeArgs: ['c++', '-march=native'],
    /** @param {string[]} flags those for GCC */
    compileArgs: (flags) => [
      ...driver,
      `-mcpu=${translateCpu(flags, known.cpu)}`,
      ...flags.filter((flag) => !flag.startsWith('-m')),
      // zig turns every level into -O2, and adds debug information and frame pointers.
      ...(flags.includes('-O3') ? ['-Xclang', '-O3'] : []),
      '-g0',
      ...(platform.endsWith('-x64') ? ['-fomit-frame-pointer'] : []),
      `-Wframe-larger-than=${FRAME_BYTES_MAX}`,
    ],
    /** @param {string[]} objects those of the addon */
    linkArgs: (objects) => [
      ...driver,
      `-mcpu=${known.cpu}`,
      '-O2',
      '-s',
      '-shared',
      ...objects,
      ...(platform.startsWith('darwin-') ? MACOS_LINK_FLAGS : []),
    ],
  };
}
