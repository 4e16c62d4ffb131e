/** Removes what the installer has added outside its folder. The script then deletes that folder, with Node in it. */

import { existsSync, readdirSync, rmdirSync, rmSync } from 'node:fs';
import { dirname } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { dataDirectory, findDaemon, isBusy } from '../client/daemon.ts';
import { printVerbatim } from '../format.ts';
import { findService, removeService, stopWaitingDaemon } from './daemons.ts';
import { isInUse } from './in-use.ts';
import { isOwnFile } from './launchers.ts';
import { isWindows, type Layout } from './layout.ts';
import { removeMenuEntry } from './menu-entry.ts';
import { removeFromProfiles } from './shell-profiles.ts';

// A daemon exits shortly after it has released its data directory.
const EXIT_MS_MAX = 3000;
const LOOK_MS = 100;

export async function uninstall(layout: Layout): Promise<void> {
  const service = findService();
  if (service?.origin === 'installer') {
    const daemon = await findDaemon(service.directory);
    if (daemon !== undefined && isBusy(daemon))
      throw new Error('the service is working on a run. Wait for it or cancel it, and try again.');
    await removeService();
    printVerbatim(['Removed the service.']);
  }
  await stopWaitingDaemon();
  await requireUnused(layout.versions);
  if (!isWindows) {
    removeFromProfiles();
    removeMenuEntry();
  }
  if (isOwnFile(layout.command)) {
    rmSync(layout.command);
    if (readdirSync(dirname(layout.command)).length === 0) rmdirSync(dirname(layout.command));
  }
  const data = dataDirectory(undefined);
  printVerbatim([
    `Uninstalled quantd.${existsSync(data) ? ` Its data directory stays: ${data}` : ''}`,
  ]);
}

async function requireUnused(folder: string): Promise<void> {
  for (const endMs = performance.now() + EXIT_MS_MAX; isInUse(folder); await delay(LOOK_MS)) {
    if (performance.now() > endMs) {
      throw new Error(
        'quantd is still running. Wait for its runs or cancel them, stop quantd up or quantd join with Ctrl-C, or end a shared dashboard with quantd dashboard --no-lan. Then try again.',
      );
    }
  }
}
