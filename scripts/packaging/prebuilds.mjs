// @ts-check
// Builds the kernels of a package: with GCC for Linux, and with zig for Windows and macOS.
import { CLANG_ADVICE, findPtxCompiler } from '../../kernels/gpu/modules.mjs';
import { architectureOf } from '../../kernels/toolchain.mjs';
import { provide } from '../debian-packages.mjs';
import { thisPlatform } from '../native-parts.mjs';
import { runOrExit } from '../setup.mjs';
import { buildWithZig } from './zig-toolchain.mjs';

export const linuxPlatforms = ['linux-x64', 'linux-arm64'];
export const macPlatforms = ['darwin-arm64', 'darwin-x64'];
export const allPlatforms = ['win32-x64', ...macPlatforms, ...linuxPlatforms];

/** A Mac builds for itself with its own compiler. @param {string} platform */
export const usesZig = (platform) =>
  platform === 'win32-x64' || (macPlatforms.includes(platform) && platform !== thisPlatform);

/**
 * Makes `into`/build/ptx, which serves the graphics cards of every platform. Macs have none.
 * @param {string[]} platforms @param {string} into
 */
export function buildPtx(platforms, into) {
  if (platforms.every((platform) => macPlatforms.includes(platform))) return;
  const hasClang = findPtxCompiler(process.env) !== undefined;
  if (!hasClang && !provide(['clang++-22'], ['clang-22'])) {
    // Whoever builds for this machine alone may have no card. Other people's packages must be whole.
    if (platforms.some((platform) => platform !== thisPlatform)) process.exit(3);
    return console.log(`this package will use no graphics card; to change that, ${CLANG_ADVICE}`);
  }
  runOrExit(process.execPath, ['kernels/build.mjs', '--only-ptx', `--into=${into}/build`]);
}

/**
 * Makes `into`/prebuilds/`platform`/quantd.node.
 * @param {string} platform @param {string} into @param {string} isa instruction sets, or `all`
 */
export function buildPrebuilt(platform, into, isa) {
  const args = [`--into=${into}`, `--isa=${isa}`];
  if (usesZig(platform)) return buildWithZig(platform, args);
  const build = ['kernels/build.mjs', '--prebuilt', ...args];
  if (platform === thisPlatform) return runOrExit(process.execPath, build);
  const architecture = architectureOf(platform.replace('linux-', ''));
  const compiler = `${architecture}-linux-gnu-g++`;
  if (!provide([compiler], [`g++-${architecture.replace('_', '-')}-linux-gnu`])) process.exit(3);
  const env = { ...process.env, CXX: compiler };
  runOrExit(process.execPath, [...build, `--target=${architecture}`], { env });
}
