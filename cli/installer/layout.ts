/**
 * Where the installer puts quantd.
 *
 *   command ──▶ Node ──▶ FOLDER/quantd.cjs ──▶ FOLDER/versions/quantd-<random>/cli/quantd
 *
 * Every installation gets a new folder in `versions`, and replacing the entry file switches to it. A daemon that
 * is running therefore keeps its files, and the paths in a service stay valid.
 */

import { homedir } from 'node:os';
import { join } from 'node:path';
import {
  ENTRY_NAME,
  type InstallScript,
  VERSIONS_FOLDER,
} from '../../proto/system/install-scripts.ts';

export const isWindows: boolean = process.platform === 'win32';

export const SCRIPT_NAME: InstallScript = isWindows ? 'install.ps1' : 'install.sh';

export interface Layout {
  readonly folder: string;
  readonly versions: string;
  readonly entry: string;
  /** With these three copies, the user can uninstall or repair quantd without downloading it again. */
  readonly tarball: string;
  readonly script: string;
  readonly installer: string;
  /** A scheduled task needs a path that outlasts a version. */
  readonly supervisor: string;
  /** quantd's own Node, which exists only if the machine has no suitable one. */
  readonly ownNode: string;
  /** The file that users run as `quantd`. */
  readonly command: string;
}

export function layoutOf(folder: string): Layout {
  return {
    folder,
    versions: join(folder, VERSIONS_FOLDER),
    entry: join(folder, ENTRY_NAME),
    tarball: join(folder, 'quantd.tgz'),
    script: join(folder, SCRIPT_NAME),
    installer: join(folder, 'installer.mjs'),
    supervisor: join(folder, 'supervisor.mjs'),
    ownNode: join(folder, 'node', isWindows ? 'node.exe' : 'node'),
    command: isWindows
      ? join(folder, 'bin', 'quantd.cmd')
      : join(homedir(), '.local', 'bin', 'quantd'),
  };
}
