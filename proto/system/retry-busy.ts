/** Waits out virus scanners and indexers, which hold a new file open so that it cannot be renamed or deleted. */

import { codeOf } from '../system-faults.ts';

// Scanning a large file can take this long.
const WAIT_MS_MAX = 60_000;
const PAUSE_MS_MIN = 5;
const PAUSE_MS_MAX = 500;

export async function retryWhileBusy<Result>(
  busyCodes: readonly string[],
  action: () => Promise<Result>,
): Promise<Result> {
  for (let waitedMs = 0; ;) {
    try {
      return await action();
    } catch (error) {
      if (!busyCodes.includes(codeOf(error)) || waitedMs >= WAIT_MS_MAX) throw error;
    }
    const pauseMs = Math.min(Math.max(waitedMs, PAUSE_MS_MIN), PAUSE_MS_MAX);
    await new Promise((resolve) => setTimeout(resolve, pauseMs));
    waitedMs += pauseMs;
  }
}
