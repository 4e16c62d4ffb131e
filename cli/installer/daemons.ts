/** Moves the service and the idle daemon of an earlier installation to the new one, or ends them. */

import { ENTRY_NAME } from '../../proto/system/install-scripts.ts';
import {
  dataDirectory,
  findDaemon,
  isBusy,
  stopIdleDaemon,
  waitForDaemon,
} from '../client/daemon.ts';
import { managerOf } from '../service/service-manager.ts';
import { system } from '../system/system.ts';
import { installCommand } from './launchers.ts';
import type { Layout } from './layout.ts';

export interface Service {
  /** Who has installed the program that it runs. */
  readonly origin: 'installer' | 'npm' | 'other';
  /** The arguments from `up` on. */
  readonly args: readonly string[];
  readonly directory: string;
}

const manager = () => managerOf(system.serviceManager);

export function findService(): Service | undefined {
  const words = manager().readCommand();
  if (words === undefined) return undefined;
  const start = words.indexOf('up');
  const program = system.toPortablePath(words.slice(0, Math.max(start, 0)).join(' '));
  const args = words.slice(start);
  const data = args.includes('--data') ? args[args.indexOf('--data') + 1] : undefined;
  return { origin: originOf(program), args, directory: dataDirectory(data) };
}

function originOf(program: string): Service['origin'] {
  if (program.includes(`/${ENTRY_NAME}`)) return 'installer';
  return program.includes('/node_modules/quantd/cli/quantd') ? 'npm' : 'other';
}

/**
 * Points the service at the new installation, and restarts it unless that would interrupt a run.
 * @returns what to tell the user. @throws FaultError `noService`
 */
export async function upgradeService(
  { origin, args, directory }: Service,
  layout: Layout,
  node: string,
): Promise<string> {
  if (origin === 'other')
    return 'The service runs another copy of quantd. To switch it to this one, repeat quantd service install.';
  const argv = [node, layout.entry, ...args];
  const daemon = await findDaemon(directory);
  if (daemon === undefined || daemon.status.manner !== undefined) {
    manager().update(argv);
    return 'The service will use this version when it starts.';
  }
  if (isBusy(daemon) || daemon.status.helps.length > 0) {
    manager().update(argv);
    return `The service is working on a run, so it keeps its version until it restarts. To restart it later, run: ${installCommand(layout)}`;
  }
  await manager().install(argv, directory);
  if (await waitForDaemon(directory)) return 'Restarted the service with this version.';
  return `warning: the service has restarted, but is not responding yet. See: ${manager().logCommand(directory)}`;
}

export function removeService(): Promise<void> {
  return manager().remove();
}

/** Ends the daemon that earlier commands have left waiting. One that has a run, or a terminal, stays. */
export async function stopWaitingDaemon(): Promise<void> {
  await stopIdleDaemon(dataDirectory(undefined), isBusy);
}
