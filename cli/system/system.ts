/** Implements `System`, and chooses the implementation for this machine. */

import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import { connect } from 'node:net';
import { homedir } from 'node:os';
import {
  linuxFirewallHint,
  MACOS_FIREWALL_HINT,
  WINDOWS_FIREWALL_HINT,
} from '../../proto/system/firewall.ts';
import { connectToPipe, PIPE_TOKENS_FOLDER } from '../../proto/system/pipe-handshake.ts';
import type { System } from './system-interface.ts';

const linux: System = {
  toPortablePath: (path) => path,
  // An SMB share follows the rules of Windows.
  busyCodes: ['EBUSY'],
  executableName: (program) => program,
  connectToDaemon: async (path) => {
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

const macos: System = {
  ...linux,
  findBrowser: ({ SSH_CONNECTION }) => (SSH_CONNECTION ? undefined : 'open'),
  firewallHint: () => MACOS_FIREWALL_HINT,
  serviceManager: 'launchd',
};

const windows: System = {
  toPortablePath: (path) => path.replaceAll('\\', '/'),
  busyCodes: ['EBUSY', 'EPERM', 'EACCES', 'ENOTEMPTY'],
  executableName: (program) => `${program}.exe`,
  connectToDaemon: (path) =>
    connectToPipe(path, {
      tokensFolder: `${homedir()}/${PIPE_TOKENS_FOLDER}`,
      readText: (file) => readFile(file, 'utf8'),
      connect,
    }),
  hasSignals: false,
  findBrowser: ({ SSH_CONNECTION }) => (SSH_CONNECTION ? undefined : 'explorer.exe'),
  firewallHint: () => WINDOWS_FIREWALL_HINT,
  serviceManager: 'task-scheduler',
};

const systems: Partial<Record<NodeJS.Platform, System>> = { darwin: macos, win32: windows };

export const system: System = systems[process.platform] ?? linux;
