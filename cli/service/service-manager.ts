/**
 * Installs and removes a service with systemd, launchd or Task Scheduler.
 *
 *   its name ──▶ managerOf ──▶ install, remove
 */

import { spawnSync } from 'node:child_process';
import { existsSync, lstatSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { homedir, hostname, userInfo } from 'node:os';
import { dirname, normalize } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { shellWord } from '../../proto/encoding/escape.ts';
import { FaultError } from '../../proto/fault.ts';
import { bundledDaemon, findDaemon, stopDaemon } from '../client/daemon.ts';
import { commandFaults } from '../faults.ts';
import { join } from '../system/paths.ts';
import type { System } from '../system/system-interface.ts';
import {
  AGENT_LABEL,
  isOwnCommand,
  isOwnUnit,
  launchdAgent,
  parseLaunchdAgent,
  parseScheduledTask,
  parseSystemdUnit,
  RESTART_SECONDS,
  STOP_SECONDS,
  scheduledTask,
  stableCommand,
  systemdUnit,
  TASK_NAME,
  UNIT_NAME,
} from './service-unit.ts';

interface Manager {
  /** The path of the file that describes the service. */
  readonly path: string;
  /**
   * Writes the file and starts the service; a running one is stopped first.
   * @returns what the user still has to do. @throws FaultError `noService`
   */
  install(argv: readonly string[], directory: string): Promise<string[]>;
  /** Changes the command for the next start, and leaves a running service alone. @throws FaultError `noService` */
  update(argv: readonly string[]): void;
  /** The words of the command in the file; undefined if there is no service, or if somebody else has written the file. */
  readCommand(): string[] | undefined;
  /** Ends the service and removes the file. @throws FaultError `noService` */
  remove(): Promise<void>;
  /** The command that shows what the service has printed. */
  logCommand(directory: string): string;
}

export function managerOf(name: System['serviceManager']): Manager {
  return { systemd, launchd, 'task-scheduler': taskScheduler }[name]();
}

/** Call it before any change. @throws FaultError `otherService` if the file is somebody else's */
export function isInstalled({ path, readCommand }: Manager): boolean {
  if (readCommand() !== undefined) return true;
  if (lstatSync(path, { throwIfNoEntry: false }) === undefined) return false;
  throw new FaultError(commandFaults.otherService, { file: path });
}

const LOOK_MS = 200;

function launchd(): Manager {
  const path = join(homedir(), 'Library', 'LaunchAgents', `${AGENT_LABEL}.plist`);
  const domain = `gui/${userInfo().uid}`;
  const agent = `${domain}/${AGENT_LABEL}`;
  // The data directory may be on an external disk, where launchd cannot open a file.
  const log = join(homedir(), 'Library', 'Logs', 'quantd.log');
  /** launchd refuses an agent while it still has one of that name, and it has one until its process ends. */
  const end = async (): Promise<void> => {
    const endMs = performance.now() + (STOP_SECONDS + 10) * 1000;
    spawnSync('launchctl', ['bootout', agent]);
    while (spawnSync('launchctl', ['print', agent]).status === 0 && performance.now() < endMs) {
      await delay(LOOK_MS);
    }
  };
  const update = (argv: readonly string[]): void => write(path, launchdAgent(stabilize(argv), log));
  return {
    path,
    update,
    readCommand: () => ifOwn(parseLaunchdAgent(read(path, 'utf8'))),
    install: async (argv) => {
      mkdirSync(dirname(log), { recursive: true });
      update(argv);
      await end();
      run('launchctl', 'bootstrap', domain, path);
      return [];
    },
    remove: async () => {
      await end();
      rmSync(path);
    },
    logCommand: () => `tail ${shellWord(log)}`,
  };
}

function systemd(): Manager {
  const configuration = process.env['XDG_CONFIG_HOME'] || join(homedir(), '.config');
  const path = join(configuration, 'systemd', 'user', UNIT_NAME);
  const systemctl = (...argv: string[]): void => run('systemctl', '--user', ...argv);
  const update = (argv: readonly string[]): void => {
    write(path, systemdUnit(stabilize(argv)));
    systemctl('daemon-reload');
  };
  return {
    path,
    update,
    readCommand: () => {
      const unit = read(path, 'utf8');
      return isOwnUnit(unit) ? parseSystemdUnit(unit) : undefined;
    },
    install: async (argv) => {
      update(argv);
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

function taskScheduler(): Manager {
  const path = join(homedir(), 'AppData', 'Local', 'quantd', 'service.xml');
  const directoryFile = join(dirname(path), 'service-data.txt');
  const { username } = userInfo();
  // All users of a machine share one list of tasks.
  const task = ['/tn', `${TASK_NAME}-${username}`];
  /** Task Scheduler can only kill, so the daemon is first asked to finish its tasks. */
  const end = async (): Promise<void> => {
    if (!existsSync(directoryFile)) return;
    const directory = readFileSync(directoryFile, 'utf8');
    const daemon = await findDaemon(directory);
    if (daemon !== undefined) await stopDaemon(daemon.client, directory);
    spawnSync('schtasks', ['/end', ...task]);
  };
  const update = (argv: readonly string[]): void => {
    const [node = '', launcher = ''] = argv;
    const user = `${process.env['USERDOMAIN'] ?? hostname()}\\${username}`;
    const command = [node, findSupervisor(launcher), String(RESTART_SECONDS), ...argv];
    write(path, Buffer.from(`\ufeff${scheduledTask(command, user)}`, 'utf16le'));
    run('schtasks', '/create', ...task, '/xml', normalize(path), '/f');
  };
  return {
    path,
    update,
    readCommand: () => ifOwn(parseScheduledTask(read(path, 'utf16le'))),
    install: async (argv, directory) => {
      await end();
      update(argv);
      write(directoryFile, directory);
      run('schtasks', '/run', ...task);
      return ['it runs while you are signed in'];
    },
    remove: async () => {
      await end();
      run('schtasks', '/delete', ...task, '/f');
      for (const file of [path, directoryFile]) rmSync(file, { force: true });
    },
    logCommand: (directory) => `quantd logs --data ${shellWord(directory)}`,
  };
}

/** The install script keeps a copy beside its launcher, at a path that survives upgrades. */
function findSupervisor(launcher: string): string {
  const beside = join(dirname(launcher), 'supervisor.mjs');
  return existsSync(beside) ? beside : join(dirname(bundledDaemon()), 'supervisor.mjs');
}

function read(path: string, encoding: BufferEncoding): string {
  return existsSync(path) ? readFileSync(path, encoding) : '';
}

const ifOwn = (words: string[]): string[] | undefined => (isOwnCommand(words) ? words : undefined);

function stabilize([node = '', launcher = '', ...args]: readonly string[]): string[] {
  return stableCommand(node, launcher, args);
}

function write(path: string, text: string | Uint8Array): void {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, text);
}

function run(command: string, ...args: string[]): void {
  const { status, stderr, error } = spawnSync(command, args, { encoding: 'utf8' });
  if (status === 0) return;
  const why = error?.message ?? stderr.trim();
  throw new FaultError(commandFaults.noService, { why: `${[command, ...args].join(' ')}: ${why}` });
}
