/**
 * Installs and removes a service with systemd or launchd.
 *
 *   a platform ──▶ managerOf ──▶ install, remove
 */

import { spawnSync } from 'node:child_process';
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { homedir, userInfo } from 'node:os';
import { dirname, join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { shellWord } from '../../proto/encoding/escape.ts';
import { FaultError } from '../../proto/fault.ts';
import { commandFaults } from '../faults.ts';
import { AGENT_LABEL, launchdAgent, STOP_SECONDS, systemdUnit, UNIT_NAME } from './service-unit.ts';

interface Manager {
  /** The path of the file that describes the service. */
  readonly path: string;
  /**
   * Writes the file and starts the service; a running one is stopped first.
   * @returns what the user still has to do. @throws FaultError `noService`
   */
  install(argv: readonly string[], directory: string): Promise<string[]>;
  /** Ends the service and removes the file. @throws FaultError `noService` */
  remove(): Promise<void>;
  /** The command that shows what the service has printed. */
  logCommand(directory: string): string;
}

export function managerOf(platform: NodeJS.Platform): Manager {
  return platform === 'darwin' ? launchd() : systemd();
}

const LOOK_MS = 200;

function launchd(): Manager {
  const path = join(homedir(), 'Library', 'LaunchAgents', `${AGENT_LABEL}.plist`);
  const domain = `gui/${userInfo().uid}`;
  const agent = `${domain}/${AGENT_LABEL}`;
  const logOf = (directory: string): string => join(directory, 'service.log');
  /** launchd refuses an agent while it still has one of that name, and it has one until its process ends. */
  const end = async (): Promise<void> => {
    const endMs = performance.now() + (STOP_SECONDS + 10) * 1000;
    spawnSync('launchctl', ['bootout', agent]);
    while (spawnSync('launchctl', ['print', agent]).status === 0 && performance.now() < endMs) {
      await delay(LOOK_MS);
    }
  };
  return {
    path,
    install: async (argv, directory) => {
      write(path, launchdAgent(argv, logOf(directory)));
      await end();
      run('launchctl', 'bootstrap', domain, path);
      return [];
    },
    remove: async () => {
      await end();
      rmSync(path);
    },
    logCommand: (directory) => `tail ${shellWord(logOf(directory))}`,
  };
}

function systemd(): Manager {
  const configuration = process.env['XDG_CONFIG_HOME'] || join(homedir(), '.config');
  const path = join(configuration, 'systemd', 'user', UNIT_NAME);
  const systemctl = (...argv: string[]): void => run('systemctl', '--user', ...argv);
  return {
    path,
    install: async (argv) => {
      write(path, systemdUnit(argv));
      systemctl('daemon-reload');
      systemctl('enable', UNIT_NAME);
      systemctl('restart', UNIT_NAME);
      // Without this the service starts when its user logs in, and stops with the last session.
      const linger = ['enable-linger', userInfo().username];
      if (spawnSync('loginctl', linger).status === 0) return [];
      const command = `sudo loginctl ${linger.join(' ')}`;
      return [`it stops when you log out, unless an administrator runs: ${command}`];
    },
    remove: async () => {
      systemctl('disable', '--now', UNIT_NAME);
      rmSync(path);
      systemctl('daemon-reload');
    },
    logCommand: () => `journalctl --user -u ${UNIT_NAME}`,
  };
}

function write(path: string, text: string): void {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, text);
}

function run(command: string, ...args: string[]): void {
  const { status, stderr, error } = spawnSync(command, args, { encoding: 'utf8' });
  if (status === 0) return;
  const why = error?.message ?? stderr.trim();
  throw new FaultError(commandFaults.noService, { why: `${[command, ...args].join(' ')}: ${why}` });
}
