/**
 * Installs the package that it was unpacked from, or says what this machine lacks.
 *
 *   tar -xzOf quantd.tgz package/build/install.cjs | node - quantd.tgz
 *
 * It is bundled for very old versions of Node, so that it can tell their users to upgrade.
 */

import { execFileSync, spawnSync } from 'node:child_process';
import { accessSync, constants, existsSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { isOlder } from '../../proto/build.ts';

declare const QUANTD_NODE_MIN: string;

const isWindows = process.platform === 'win32';

function checkNode(): void {
  const { node } = process.versions;
  if (!isOlder(node, QUANTD_NODE_MIN)) return;
  throw new Error(
    `Node ${node} is too old. Install Node 22 or newer from https://nodejs.org, then paste the line into a new terminal.`,
  );
}

function checkPlatform(tarball: string): void {
  const platform = `${process.platform}-${process.arch}`;
  const files = execFileSync('tar', ['-tzf', tarball], { encoding: 'utf8' });
  if (files.includes(`/prebuilds/${platform}/quantd.node`)) return;
  // The first command then compiles the kernels.
  if (!isWindows && spawnSync(process.env['CXX'] ?? 'c++', ['--version']).status === 0) return;
  const fix =
    isWindows && process.arch !== 'x64'
      ? 'Install the x64 build of Node from https://nodejs.org, then paste the line again.'
      : 'On the first machine, run "npm run package -- --all" in a clone of quantd, install that package, restart "quantd up", and paste its new line here.';
  throw new Error(`This package has no kernels for ${platform}. ${fix}`);
}

/** On Windows npm is a batch file, which needs a shell. */
function runNpm(args: string): { readonly status: number | null; readonly stdout: string } {
  return spawnSync(`npm ${args}`, {
    shell: true,
    encoding: 'utf8',
    stdio: ['ignore', 'pipe', 'inherit'],
  });
}

function isWritable(folder: string): boolean {
  if (!existsSync(folder)) return isWritable(dirname(folder));
  try {
    accessSync(folder, constants.W_OK | constants.X_OK);
    return true;
  } catch {
    return false;
  }
}

/** Node's installer for macOS, like most Linux distributions, leaves npm's folders to root. */
function needsUserPrefix(prefix: string): boolean {
  if (isWindows || ['bin', 'lib/node_modules'].every((name) => isWritable(join(prefix, name))))
    return false;
  if (!existsSync(join(prefix, 'bin/quantd'))) return true;
  throw new Error(
    `The quantd in ${prefix} would hide the new one. Run "sudo npm uninstall -g quantd", then paste the line again.`,
  );
}

function install(tarball: string): void {
  if (!/^[\w.-]+\.tgz$/.test(tarball)) throw new Error('Name a package in the current folder.');
  checkNode();
  checkPlatform(tarball);
  const prefix = runNpm('prefix -g');
  if (prefix.status !== 0)
    throw new Error('npm is missing. Install it, then paste the line again.');
  const isForUser = needsUserPrefix(prefix.stdout.trim());
  const scope = isForUser ? '-g --prefix "$HOME/.local"' : '-g';
  if (runNpm(`install ${scope} --no-audit --no-fund ./${tarball}`).status !== 0) {
    const fix = isWindows
      ? 'If quantd is running, stop it, then paste the line again.'
      : 'If it lacks permission, run "npm config set prefix ~/.local", add ~/.local/bin to PATH, and paste the line again.';
    throw new Error(`npm could not install quantd. ${fix}`);
  }
  if (isForUser) console.error('quantd is in ~/.local/bin. Add that to PATH for new terminals.');
  // PowerShell prefers this launcher to quantd.cmd, but by default refuses to run it.
  if (isWindows) rmSync(join(prefix.stdout.trim(), 'quantd.ps1'), { force: true });
}

try {
  install(process.argv[2] ?? '');
} catch (error) {
  console.error((error as Error).message);
  process.exitCode = 3;
}
