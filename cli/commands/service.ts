/**
 * `quantd service`: runs `quantd up` whenever the machine runs.
 *
 *   options of up ──▶ a systemd unit, a launchd agent or a scheduled task ──▶ started, now and after each restart
 */

import { realpathSync, rmSync } from 'node:fs';
import type { Command } from 'commander';
import { FaultError } from '../../proto/fault.ts';
import { step } from '../../proto/remedy.ts';
import { pickLimits } from '../../proto/requests/limit-options.ts';
import { dataDirectory, stopIdleDaemon, waitForDaemon } from '../client/daemon.ts';
import { commandFaults } from '../faults.ts';
import { print } from '../format.ts';
import { isInstalled, managerOf } from '../service/service-manager.ts';
import { UP_ARGS } from '../service/service-unit.ts';
import { resolve } from '../system/paths.ts';
import { system } from '../system/system.ts';
import { type ForegroundOptions, machineArgs, withMachineOptions } from './foreground.ts';
import { changeLimits, withDaemon } from './limits.ts';

export function addServiceCommands(program: Command): void {
  const service = program.command('service').description('run quantd up as a background service');
  // The service gets the file's path, since other users can read its arguments.
  let tokenFile: string | undefined;
  withMachineOptions(
    service.command('install').description('start quantd up now and after each restart'),
  )
    .addHelpText('after', '\nIt takes the options of quantd up. Repeat it to change them.')
    .on('option:hub-token-file', (path: string) => {
      tokenFile = resolve(path);
    })
    .action(async (options) => {
      const directory = dataDirectory(options.data);
      const manager = managerOf(system.serviceManager);
      const isOurs = isInstalled(manager);
      if (!isOurs && (await stopIdleDaemon(directory)) !== undefined) {
        const hint = 'stop it first: Ctrl-C in the terminal of quantd up';
        throw new FaultError(commandFaults.alreadyRuns, {
          file: directory,
          remedies: [step(hint)],
        });
      }
      // They are stored, and not part of the service's command, so that `quantd limits` can change them.
      const limits = pickLimits(options);
      if (Object.keys(limits).length > 0)
        await withDaemon(options, (client) => changeLimits(client, limits));
      const left = await manager
        .install(upArgs(directory, options, tokenFile), directory)
        .catch((error: unknown) => {
          if (!isOurs) rmSync(manager.path, { force: true });
          throw error;
        });
      // A slow start is not an error: the first start may compile the kernels, and the service manager retries.
      const isRunning = await waitForDaemon(directory);
      const state = isRunning ? 'is running' : 'is installed';
      print([
        `quantd up ${state}, and will start after each restart: ${manager.path}`,
        ...(isRunning ? [] : [`it is not responding yet; see: ${manager.logCommand(directory)}`]),
        ...left,
        'quantd status shows it, quantd invite lets machines in, quantd service remove stops it',
      ]);
    });
  service
    .command('remove')
    .description('stop and remove the service; data and runs are kept')
    .action(async () => {
      const manager = managerOf(system.serviceManager);
      if (!isInstalled(manager)) return print([`there is no service: ${manager.path}`]);
      await manager.remove();
      print(['the service has been stopped and removed']);
    });
}

function upArgs(directory: string, options: ForegroundOptions, tokenFile?: string): string[] {
  // A version manager may have put a link into a directory that the next restart empties.
  const launcher = realpathSync(process.argv[1] ?? '');
  return [
    process.execPath,
    launcher,
    ...UP_ARGS,
    directory,
    ...machineArgs(options),
    ...(options.hubUrl ? [`--hub-url=${options.hubUrl}`] : []),
    ...(tokenFile === undefined ? [] : [`--hub-token-file=${tokenFile}`]),
  ];
}
