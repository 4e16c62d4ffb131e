/** `quantd dashboard`: has the daemon serve the dashboard, prints the address, and opens it. */

import { spawn } from 'node:child_process';
import { fstatSync } from 'node:fs';
import type { Command } from 'commander';
import { FaultError } from '../../proto/fault.ts';
import { LAN_MANNER } from '../../proto/page/commands.ts';
import { PAGE_VARIABLES, type PageEnvironment } from '../../proto/page/requests.ts';
import type { PageAddress } from '../../proto/reports/overview.ts';
import { connect, dataDirectory, findDaemon, startOnLan, stopDaemon } from '../client/daemon.ts';
import { commandFaults } from '../faults.ts';
import { print, printJson } from '../format.ts';
import { wholeNumber } from '../options/option-values.ts';
import { dataOption, jsonOption } from '../options/shared-options.ts';
import { hubOf } from '../options/source-options.ts';
import { resolve } from '../system/paths.ts';
import { system } from '../system/system.ts';

export function addDashboardCommand(program: Command): void {
  program
    .command('dashboard')
    .description('make a file, and follow runs and machines, in a browser')
    .option('--port <n>', 'port on 127.0.0.1 (default: a free one)', wholeNumber(1, 65_535))
    .option('--open', 'open a browser even if the output goes to a pipe')
    .option('--no-open', 'only print the address')
    .option('--lan', 'restart the daemon in the background, so that other machines can join it')
    .option('--no-lan', 'restart that daemon without a port for other machines')
    .addOption(dataOption())
    .addOption(jsonOption())
    .action(async ({ port, open, lan, json, data }) => {
      const directory = dataDirectory(data);
      if (lan !== undefined) await switchLan(directory, lan);
      // Viewing the dashboard is no reason to replace a daemon that has other options.
      const { client, status } = (await findDaemon(directory)) ?? (await connect({ data }));
      // A daemon that was started before an upgrade may not know this request.
      await client.ask('POST', '/v1/page/environment', readEnvironment()).catch(() => undefined);
      const { url, once } = (await client.ask('POST', '/v1/page', { port })) as PageAddress;
      if (json === true) return printJson({ type: 'dashboard', url });
      const browser = process.env['BROWSER'] || system.findBrowser(process.env);
      const opener = (open ?? !isPiped()) ? browser : undefined;
      // Without a browser the user still has the address.
      if (opener)
        spawn(opener, [once], DETACHED)
          .once('error', () => undefined)
          .unref();
      const { port: at } = new URL(url);
      print([
        url,
        'Anyone on this machine who has this address can start and cancel runs as you.',
        ...(opener
          ? []
          : [`From another machine, first run: ssh -N -L ${at}:127.0.0.1:${at} HOST`]),
        ...renderLifetime(status.manner),
      ]);
    });
}

const DETACHED = { stdio: 'ignore', detached: true } as const;

/** Whether a script reads the address. A menu entry has no terminal either, but it has no such reader. */
function isPiped(): boolean {
  try {
    return fstatSync(process.stdout.fd).isFIFO();
  } catch {
    // A program without a console has no standard output on Windows.
    return false;
  }
}

function renderLifetime(manner: string | undefined): string[] {
  if (manner === undefined) return [];
  return manner === LAN_MANNER
    ? ['Machines on the local network can join. To close that port: quantd dashboard --no-lan']
    : ['It stops after a minute without a run or an open page.'];
}

function readEnvironment(): PageEnvironment {
  const entries = Object.entries(process.env).flatMap(([name, value]) =>
    PAGE_VARIABLES.test(name) && value !== undefined ? [[name, value] as const] : [],
  );
  // The daemon needs the file of `hf auth login` to resume a run, and does not look for it.
  const { login } = hubOf({});
  const variables = { ...Object.fromEntries(entries), ...(login && { HF_TOKEN_PATH: login }) };
  return { variables, directory: resolve() };
}

/** Runs and open pages move to the new daemon. */
async function switchLan(directory: string, isWanted: boolean): Promise<void> {
  const found = await findDaemon(directory);
  if (found !== undefined && found.status.manner === undefined) {
    const hint = 'quantd up, quantd join or a service has started it: change its options there';
    throw new FaultError(commandFaults.alreadyRuns, { file: directory, hint });
  }
  if (isWanted === (found?.status.manner === LAN_MANNER)) return;
  if (found !== undefined) await stopDaemon(found.client, directory);
  if (!isWanted) return;
  await startOnLan(directory).catch(async (error: unknown) => {
    // The runs of the stopped daemon must continue.
    if (found !== undefined) await connect({ data: directory });
    throw error;
  });
}
