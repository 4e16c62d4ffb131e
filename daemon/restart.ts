/** Replaces this daemon with a new one, which reads the stored limits again and continues the runs. */

import { spawn } from 'node:child_process';
import { RESTART_EXIT_CODE, UPGRADED_EXIT_CODE } from '../proto/reports/upkeep.ts';
import type { Lifetime } from './lifetime.ts';
import type { Settings } from './settings.ts';

const EXIT_CODES = {
  'new limits': RESTART_EXIT_CODE,
  'a new version': UPGRADED_EXIT_CODE,
} as const;
export type RestartCause = keyof typeof EXIT_CODES;

/** They would override the stored limits. */
const OWN_LIMITS = ['--threads', '--ram', '--gpu'];

/** The last step of a daemon that restarts; undefined if it ends with its command anyway. */
export function exitForRestart(
  { isChild, resumes }: Settings,
  lifetime: Lifetime,
  cause: RestartCause,
): (() => void) | undefined {
  if (!resumes || lifetime.isLost) return undefined;
  if (isChild) return () => process.exit(EXIT_CODES[cause]);
  return cause === 'new limits' ? startSuccessor : undefined;
}

/** A daemon in the background has no command that could do this. */
function startSuccessor(): void {
  const isOwnLimit = (word: string | undefined): boolean => OWN_LIMITS.includes(word ?? '');
  const args = process.argv
    .slice(1)
    .filter((word, at, all) => !isOwnLimit(word) && !isOwnLimit(all[at - 1]));
  spawn(process.execPath, [...process.execArgv, ...args], {
    stdio: ['ignore', 'ignore', 'inherit'],
    detached: true,
    windowsHide: true,
  });
  process.exit(0);
}
