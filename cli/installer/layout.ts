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

export const ENTRY_NAME = 'quantd.cjs';

export const isWindows: boolean = process.platform === 'win32';

export interface Layout {
  readonly folder: string;
  readonly versions: string;
  readonly entry: string;
  /** quantd's own Node, which exists only if the machine has no suitable one. */
  readonly ownNode: string;
  /** The file that users run as `quantd`. */
  readonly command: string;
}

export function layoutOf(folder: string): Layout {
  return {
    folder,
    versions: join(folder, 'versions'),
    entry: join(folder, ENTRY_NAME),
    ownNode: join(folder, 'node', isWindows ? 'node.exe' : 'node'),
    command: isWindows
      ? join(folder, 'bin', 'quantd.cmd')
      : join(homedir(), '.local', 'bin', 'quantd'),
  };
}
