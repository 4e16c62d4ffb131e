/**
 * Restarts a command until it succeeds, as systemd and launchd do. Task Scheduler cannot: conhost hides exit codes.
 *
 *   node supervisor.mjs DELAY_SECONDS PROGRAM ARGUMENTS…
 */

import { spawnSync } from 'node:child_process';
import { setTimeout as delay } from 'node:timers/promises';

const [seconds, program = '', ...args] = process.argv.slice(2);
const parent = process.ppid;

/** Ending a task kills only its first process. */
function isTaskRunning(): boolean {
  try {
    return process.kill(parent, 0);
  } catch {
    return false;
  }
}

while (spawnSync(program, args, { stdio: 'inherit' }).status !== 0) {
  await delay(1000 * Number(seconds));
  if (!isTaskRunning()) break;
}
