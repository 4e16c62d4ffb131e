/**
 * Installs another version beside the running one, with the installer in its package.
 *
 *   tarball ──▶ a temporary folder ──▶ node installer.mjs upgrade FOLDER TARBALL (cli/installer/)
 *
 * If that version needs a newer Node, its install script runs first, and gets one.
 */

import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { mkdtemp, readFile, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { extract } from 'tar';
import { isOlder } from '../../../proto/build.ts';
import {
  ENTRY_NAME,
  INSTALL_SCRIPTS_FOLDER,
  VERSIONS_FOLDER,
} from '../../../proto/system/install-scripts.ts';
import { rm } from '../system/files.ts';

const [MANIFEST, INSTALLER] = ['package/package.json', 'package/build/installer.mjs'];
const isWindows = process.platform === 'win32';
const SCRIPT = `package/${INSTALL_SCRIPTS_FOLDER}/${isWindows ? 'install.ps1' : 'install.sh'}`;
// It may have to compile the kernels.
const INSTALL_MS_MAX = 20 * 60_000;

/** The installer's folder; undefined for a checkout, a container, or what npm has installed. */
export function findInstallation(buildDirectory: string): string | undefined {
  const versions = dirname(dirname(buildDirectory));
  const folder = dirname(versions);
  const isInstalled =
    basename(versions) === VERSIONS_FOLDER && existsSync(join(folder, ENTRY_NAME));
  return isInstalled ? folder : undefined;
}

/** @throws Error with the installer's reason; the earlier version then stays */
export async function installPackage(
  folder: string,
  version: string,
  bytes: Uint8Array,
): Promise<void> {
  const temporary = await mkdtemp(join(tmpdir(), 'quantd-upgrade-'));
  try {
    const tarball = join(temporary, 'quantd.tgz');
    await writeFile(tarball, bytes);
    await extract({ file: tarball, cwd: temporary, strict: true }, [MANIFEST, INSTALLER, SCRIPT]);
    const manifest = JSON.parse(await readFile(join(temporary, MANIFEST), 'utf8'));
    if (manifest.version !== version) throw new Error(`the package is not quantd ${version}`);
    const [command = '', ...args] = isOlder(
      process.versions.node,
      manifest.engines.node.replace('>=', ''),
    )
      ? scriptCommand(join(temporary, SCRIPT), tarball)
      : [process.execPath, join(temporary, INSTALLER), 'upgrade', folder, tarball];
    const options = { timeout: INSTALL_MS_MAX, windowsHide: true };
    await promisify(execFile)(command, args, options).catch((cause) => {
      const reason = String(cause.stderr ?? '')
        .replace(/^error: /, '')
        .trim();
      throw new Error(reason || cause.message, { cause });
    });
  } finally {
    await rm(temporary, { recursive: true, force: true });
  }
}

function scriptCommand(script: string, tarball: string): string[] {
  return isWindows
    ? [
        'powershell',
        '-NoProfile',
        '-ExecutionPolicy',
        'Bypass',
        '-File',
        script,
        tarball,
        '-Upgrade',
      ]
    : ['sh', script, tarball, '--upgrade'];
}
