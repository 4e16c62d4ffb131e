/** Removes the service and everything that the installer has written. */

import { existsSync } from 'node:fs';
import { basename, join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { dataDirectory, findDaemon, isBusy } from '../client/daemon.ts';
import { printVerbatim } from '../format.ts';
import { rename } from '../system/files.ts';
import { openOwnFiles } from './adopt.ts';
import { findService, removeService, stopWaitingDaemon } from './daemons.ts';
import { isInUse, listCommands } from './in-use.ts';
import { isWindows, type Layout } from './layout.ts';
import type { OwnFiles } from './own-files.ts';
import { removeFromProfiles } from './shell-profiles.ts';

// A daemon exits shortly after it has released its data directory.
const EXIT_MS_MAX = 3000;
const LOOK_MS = 100;

/** @param temporary a folder that the script deletes after this process has ended */
export async function uninstall(layout: Layout, temporary: string | undefined): Promise<void> {
  const files = await openOwnFiles(layout);
  try {
    await stopQuantd(files, layout);
    const warnings = isWindows ? [] : removeFromProfiles(files);
    // Windows cannot delete the Node that is running this, but can move it.
    if (isWindows && temporary !== undefined && files.owns(layout.ownNode))
      await rename(layout.ownNode, join(temporary, `old-${basename(layout.ownNode)}`));
    await files.removeAll();
    const data = dataDirectory(undefined);
    printVerbatim([
      ...warnings,
      `Uninstalled quantd.${existsSync(data) ? ` Its data directory stays: ${data}` : ''}`,
    ]);
  } finally {
    files.close();
  }
}

async function stopQuantd(files: OwnFiles, layout: Layout): Promise<void> {
  const service = findService();
  if (service?.origin === 'installer') {
    const daemon = await findDaemon(service.directory);
    if (daemon !== undefined && isBusy(daemon))
      throw new Error('the service is working on a run. Wait for it or cancel it, and try again.');
    await removeService();
    printVerbatim(['Removed the service.']);
  }
  await stopWaitingDaemon();
  const isRunning = (): boolean =>
    files.listIn(layout.versions).some(isInUse) || listCommands(layout.entry).length > 0;
  for (const endMs = performance.now() + EXIT_MS_MAX; isRunning(); await delay(LOOK_MS)) {
    if (performance.now() > endMs) {
      throw new Error(
        'quantd is still running. Wait for its runs or cancel them, stop quantd up or quantd join with Ctrl-C, or end a shared dashboard with quantd dashboard --no-lan. Then try again.',
      );
    }
  }
}
