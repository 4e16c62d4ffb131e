/** Unpacks a package, and checks that it can run on this machine. */

import { type SpawnSyncReturns, spawnSync } from 'node:child_process';
import { hash } from 'node:crypto';
import { accessSync, constants, existsSync, readFileSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { gunzipSync } from 'node:zlib';
import { entriesSync, extractSync } from 'tar';
import { isOlder } from '../../proto/build.ts';
import { reasonOf } from '../../proto/fault.ts';
import { isWindows } from './layout.ts';
import type { Entry } from './receipts.ts';

// The package for all platforms unpacks to less than a tenth of this.
const UNPACKED_BYTES_MAX = 512 * 1024 * 1024;

export interface Unpacked {
  readonly version: string;
  /** The oldest version of Node that it supports. */
  readonly nodeMin: string;
}

/** What a package consists of once it is unpacked in `home`. */
export function listPackage(archive: Buffer, home: string): Entry[] {
  const entries: Entry[] = [{ kind: 'build', path: join(home, 'build', 'kernels') }];
  const folders = new Set([home]);
  for (const entry of entriesSync(archive)) {
    const path = join(home, ...entry.path.split('/').slice(1));
    const isFolder = entry.type === 'Directory';
    for (let at = isFolder ? path : dirname(path); at.length > home.length; at = dirname(at))
      folders.add(at);
    if (!isFolder) entries.push({ kind: 'file', path, sha256: hash('sha256', entry.bytes()) });
  }
  return [...entries, ...[...folders].map((path): Entry => ({ kind: 'folder', path }))];
}

export function unpack(archive: Buffer, into: string): Unpacked {
  extractSync({ input: archive, cwd: into, strip: 1, strict: true, preserveOwner: false });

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
  checkExecutable(into);
  checkKernels(into);
  const failure = whyNodeFails(join(into, 'cli', 'quantd'), '--version');
  if (failure !== undefined) throw new Error(`quantd ${version} does not start: ${failure}`);
  return { version, nodeMin };
}

/** Decompressing the whole file first checks its CRC, which matters if nobody has given a checksum. */
export function decompress(bytes: Buffer): Buffer {
  try {
    return gunzipSync(bytes, { maxOutputLength: UNPACKED_BYTES_MAX });
  } catch (error) {
    throw new Error(`the package is damaged (${reasonOf(error)}). Download it again.`);
  }
}

/** On such a disk the kernels would not load, and a compiler would not help. */
function checkExecutable(home: string): void {
  const launcher = join(home, 'cli', 'quantd');
  if (isWindows || (statSync(launcher).mode & constants.S_IXUSR) === 0) return;
  try {
    accessSync(launcher, constants.X_OK);
  } catch {
    throw new Error(
      `the disk of ${dirname(dirname(home))} is mounted with noexec, which forbids running programs. Ask its administrator to allow that, or run quantd in Docker.`,
    );
  }
}

/** Runs the command as its user will. @throws Error unless it answers with this version */
export function checkCommand(command: string, version: string): void {
  // With `windowsHide`, cmd would get a console without a title, in which Node aborts.
  const options = { encoding: 'utf8' } as const;
  const result = isWindows
    ? spawnSync(`"${command}" --version`, { ...options, shell: true })
    : spawnSync(command, ['--version'], options);
  const failure =
    whyFailed(result) ??
    (result.stdout.includes(version) ? undefined : `it prints ${result.stdout.trim()}`);
  if (failure !== undefined)
    throw new Error(`quantd ${version} was installed, but ${command} does not start: ${failure}`);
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
  return whyFailed(spawnSync(process.execPath, args, { encoding: 'utf8' }));
}

function whyFailed({
  status,
  signal,
  stderr,
  error,
}: SpawnSyncReturns<string>): string | undefined {
  if (status === 0) return undefined;
  return error?.message ?? (stderr.trim().replace(/\s+/g, ' ') || `exit with ${signal ?? status}`);
}
