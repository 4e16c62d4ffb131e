/** `quantd dashboard`: has the daemon serve the dashboard, prints the address, and opens it. */

import { spawn } from 'node:child_process';
import type { Command } from 'commander';
import type { PageAddress } from '../../proto/reports/overview.ts';
import { connect, dataDirectory, findDaemon } from '../client/daemon.ts';
import { print, printJson } from '../format.ts';
import { wholeNumber } from '../options/option-values.ts';
import { dataOption, jsonOption } from '../options/shared-options.ts';
import { system } from '../system/system.ts';

export function addDashboardCommand(program: Command): void {
  program
    .command('dashboard')
    .description('show machines and runs in a browser')
    .option('--port <n>', 'port on 127.0.0.1 (default: a free one)', wholeNumber(1, 65_535))
    .option('--no-open', 'only print the address')
    .addOption(dataOption())
    .addOption(jsonOption())
    .action(async ({ port, open, json, data }) => {
      // Viewing the dashboard is no reason to replace a daemon that has other options.
      const { client, status } =
        (await findDaemon(dataDirectory(data))) ?? (await connect({ data }));
      const { url, once } = (await client.ask('POST', '/v1/page', { port })) as PageAddress;
      if (json === true) return printJson({ type: 'dashboard', url });
      const browser = process.env['BROWSER'] || system.findBrowser(process.env);
      const opener = open && process.stdout.isTTY ? browser : undefined;
      const { port: at } = new URL(url);
      print([
        url,
        'Anyone on this machine who has this address can see and cancel your runs.',
        ...(opener
          ? []
          : [`From another machine, first run: ssh -N -L ${at}:127.0.0.1:${at} HOST`]),
        ...(status.manner ? ['It stops after a minute without a run or an open page.'] : []),
      ]);
      // Without a browser the user still has the address.
      if (opener)
        spawn(opener, [once], DETACHED)
          .once('error', () => undefined)
          .unref();
    });
}

const DETACHED = { stdio: 'ignore', detached: true } as const;
