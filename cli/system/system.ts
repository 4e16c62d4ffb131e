/** Implements `System`, and chooses the implementation for this machine. */

import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { constants, copyFile, readFile, stat } from 'node:fs/promises';
import { connect, type Socket } from 'node:net';
import { homedir } from 'node:os';
import { dirname } from 'node:path';
import { promisify } from 'node:util';
import {
  linuxFirewallHint,
  MACOS_FIREWALL_HINT,
  WINDOWS_FIREWALL_HINT,
} from '../../proto/system/firewall.ts';
import {
  connectToPipe,
  PIPE_TOKENS_FOLDER,
  SOCKETS_FOLDER,
} from '../../proto/system/pipe-handshake.ts';
import { repairArgument } from './powershell-arguments.ts';
import type { System } from './system-interface.ts';

function connectWithTokens(path: string, folder: string): Promise<Socket> {
  return connectToPipe(path, {
    tokensFolder: `${homedir()}/${folder}`,
    readText: (file) => readFile(file, 'utf8'),
    connect,
  });
}

const linux: System = {
  repairArgument: (argument) => argument,
  cloneFile: (from, to) => copyFile(from, to, constants.COPYFILE_FICLONE_FORCE),
  toPortablePath: (path) => path,
  // An SMB share follows the rules of Windows.
  busyCodes: ['EBUSY'],
  executableName: (program) => program,
  connectToDaemon: async (path) => {
    if ((await stat(path)).isFile()) return connectWithTokens(path, SOCKETS_FOLDER);
    const socket = connect(path);
    await once(socket, 'connect');
    return socket;
  },
  hasSignals: true,
  findBrowser: ({ DISPLAY, WAYLAND_DISPLAY, WSL_DISTRO_NAME }) => {
    if (WSL_DISTRO_NAME) return 'explorer.exe';
    return DISPLAY || WAYLAND_DISPLAY ? 'xdg-open' : undefined;
  },
  firewallHint: linuxFirewallHint,
  serviceManager: 'systemd',
};

export const macos: System = {
  ...linux,
  // Node cannot clone here. Across volumes cp would copy, without showing progress.
  cloneFile: async (from, to) => {
    const [source, folder] = await Promise.all([stat(from), stat(dirname(to))]);
    if (source.dev !== folder.dev) throw new Error('a clone must be on the same volume');
    await promisify(execFile)('cp', ['-c', '--', from, to]);
  },
  findBrowser: ({ SSH_CONNECTION }) => (SSH_CONNECTION ? undefined : 'open'),
  firewallHint: () => MACOS_FIREWALL_HINT,
  serviceManager: 'launchd',
};

const windows: System = {
  repairArgument,
  cloneFile: linux.cloneFile,
  toPortablePath: (path) => path.replaceAll('\\', '/'),
  busyCodes: ['EBUSY', 'EPERM', 'EACCES', 'ENOTEMPTY'],
  executableName: (program) => `${program}.exe`,
  connectToDaemon: (path) => connectWithTokens(path, PIPE_TOKENS_FOLDER),
  hasSignals: false,
  findBrowser: ({ SSH_CONNECTION }) => (SSH_CONNECTION ? undefined : 'explorer.exe'),
  firewallHint: () => WINDOWS_FIREWALL_HINT,
  serviceManager: 'task-scheduler',
};

const systems: Partial<Record<NodeJS.Platform, System>> = { darwin: macos, win32: windows };

export const system: System = systems[process.platform] ?? linux;
