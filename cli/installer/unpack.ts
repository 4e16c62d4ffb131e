/** Unpacks a package, and checks that it can run on this machine. */

import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { gunzipSync } from 'node:zlib';
import { extract } from 'tar';
import { isOlder } from '../../proto/build.ts';
import { reasonOf } from '../../proto/fault.ts';
import { isWindows } from './layout.ts';

// The package for all platforms unpacks to less than a tenth of this.
const UNPACKED_BYTES_MAX = 512 * 1024 * 1024;

export interface Unpacked {
  readonly version: string;
  /** The oldest version of Node that it supports. */
  readonly nodeMin: string;
}

export function unpack(tarball: string, into: string): Unpacked {
  const archive = decompress(tarball);
  const errors: unknown[] = [];
  const unpacker = extract({ cwd: into, strip: 1, strict: true, sync: true, preserveOwner: false });
  unpacker.on('error', (error) => errors.push(error));
  unpacker.end(archive);
  if (errors.length > 0) throw errors[0];

  const { version, engines } = JSON.parse(readFileSync(join(into, 'package.json'), 'utf8')) as {
    version: string;
    engines: { node: string };
  };
  const nodeMin = engines.node.replace('>=', '');
  if (isOlder(process.versions.node, nodeMin)) {
    throw new Error(
      `quantd ${version} needs Node ${nodeMin}. Use the install script of that version.`,
    );
  }
  checkKernels(into);
  const failure = whyNodeFails(join(into, 'cli', 'quantd'), '--version');
  if (failure !== undefined) throw new Error(`quantd ${version} does not start: ${failure}`);
  return { version, nodeMin };
}

/** Decompressing the whole file first checks its CRC, which matters if nobody has given a checksum. */
function decompress(tarball: string): Buffer {
  const bytes = readFileSync(tarball);
  try {
    return gunzipSync(bytes, { maxOutputLength: UNPACKED_BYTES_MAX });
  } catch (error) {
    throw new Error(`the package is damaged (${reasonOf(error)}). Download it again.`);
  }
}

function checkKernels(home: string): void {
  const platform = `${process.platform}-${process.arch}`;
  const addon = join(home, 'prebuilds', platform, 'quantd.node');
  if (!existsSync(addon)) {
    if (hasCompiler()) return;
    throw new Error(
      `this package has no kernels for ${platform}. Use the package for all platforms, which "npm run package -- --all" builds in a clone of quantd.`,
    );
  }
  // A child loads it, because Windows could not delete a file that this process has loaded.
  const load =
    'try { require(process.argv[1]) } catch (e) { console.error(e.message); process.exit(1) }';
  const failure = whyNodeFails('-e', load, addon);
  if (failure === undefined || hasCompiler()) return;
  const advice = isWindows
    ? 'Smart App Control or a virus scanner may have blocked them: check Windows Security, or install quantd in WSL.'
    : 'Install g++ or clang, so that quantd can compile its own, and try again.';
  throw new Error(`the package's kernels do not load on this machine (${failure}). ${advice}`);
}

/** With a compiler, the first command builds the kernels. */
function hasCompiler(): boolean {
  const compilers = process.env['CXX'] ? [process.env['CXX']] : ['g++', 'clang++'];
  return !isWindows && compilers.some((name) => spawnSync(name, ['--version']).status === 0);
}

function whyNodeFails(...args: string[]): string | undefined {
  const { status, signal, stderr, error } = spawnSync(process.execPath, args, { encoding: 'utf8' });
  if (status === 0) return undefined;
  return error?.message ?? (stderr.trim().replace(/\s+/g, ' ') || `exit with ${signal ?? status}`);
}
