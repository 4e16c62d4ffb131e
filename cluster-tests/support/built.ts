/**
 * Built: the files of the build that tests use.
 *
 *   npm run setup ──▶ build/ ──▶ addonPath, daemonScript, launcher
 *
 * `npm run test:quick` knows by an import of this, direct or not, which test files need the build.
 */

import { join } from 'node:path';
import process from 'node:process';
import { fileURLToPath } from 'node:url';

/** The checkout that is built. */
export const root: string = fileURLToPath(new URL('../..', import.meta.url));

export const addonPath: string = join(root, 'build', 'kernels', 'quantd.node');
/** What kernels/build.mjs says of the addon. */
export const stampPath: string = join(root, 'build', 'kernels', 'quantd.json');
/** The kernels for graphics cards, once `kernels/build.mjs --ptx` has made them. */
export const ptxFolder: string = join(root, 'build', 'kernels', 'ptx');
/** The driver of the emulated graphics card. */
export const emulatedDriver: string = join(root, 'build', 'kernels', 'emulator', 'driver.so');
/** What `npm run package` puts into the package for a platform such as linux-arm64. */
export const packagedAddon = (platform: string): string =>
  join(root, 'build/package/prebuilds', platform, 'quantd.node');
export const cliScript: string = join(root, 'build', 'cli.mjs');
export const daemonScript: string = join(root, 'build', 'daemon.mjs');
export const libraryScript: string = join(root, 'build', 'library.mjs');
/** What a user starts; QUANTD_LAUNCHER names another build to test, such as an installed one. */
export const launcher: string = process.env['QUANTD_LAUNCHER'] ?? join(root, 'cli', 'quantd');
