/**
 * Installs another version beside the running one, with the installer in its package.
 *
 *   tarball ──▶ a temporary folder ──▶ node installer.mjs upgrade FOLDER TARBALL (cli/installer/)
 */

import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { mkdtemp, readFile, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { extract } from 'tar';
import { ENTRY_NAME, VERSIONS_FOLDER } from '../../../proto/system/install-scripts.ts';
import { rm } from '../system/files.ts';

const [MANIFEST, INSTALLER] = ['package/package.json', 'package/build/installer.mjs'];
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
    await extract({ file: tarball, cwd: temporary, strict: true }, [MANIFEST, INSTALLER]);
    const manifest = JSON.parse(await readFile(join(temporary, MANIFEST), 'utf8'));
    if (manifest.version !== version) throw new Error(`the package is not quantd ${version}`);
    const args = [join(temporary, INSTALLER), 'upgrade', folder, tarball];
    const options = { timeout: INSTALL_MS_MAX, windowsHide: true };
    await promisify(execFile)(process.execPath, args, options).catch((cause) => {
      const reason = String(cause.stderr ?? '')
        .replace(/^error: /, '')
        .trim();
      throw new Error(reason || cause.message, { cause });
    });
  } finally {
    await rm(temporary, { recursive: true, force: true });
  }
}
