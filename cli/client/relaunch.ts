/**
 * Continues `up` or `join` in the version that `quantd upgrade` has just installed.
 *
 * Node cannot replace its own process, so the first command stays, and waits for each later version in turn. That keeps
 * the terminal, or the service, attached.
 */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { exitCodes } from '../../proto/fault.ts';
import { UPGRADED_EXIT_CODE } from '../../proto/reports/upkeep.ts';
import { system } from '../system/system.ts';

/** Tells a command that another one will start its successor. */
const RELAUNCHED_VARIABLE = 'QUANTD_RELAUNCHED';

/** @returns the exit code of the last version */
export async function relaunch(args: readonly string[]): Promise<number> {
  if (process.env[RELAUNCHED_VARIABLE] !== undefined) return UPGRADED_EXIT_CODE;
  const env = { ...process.env, [RELAUNCHED_VARIABLE]: '1' };
  // This is the installer's entry file, which always starts the current version.
  const entry = process.argv[1] ?? '';
  for (;;) {
    const child = spawn(process.execPath, [entry, ...args], { stdio: 'inherit', env });
    // Without signals, `kill` would not let it finish its tasks. The console tells it of Ctrl-C.
    const forward = (signal: NodeJS.Signals): boolean => system.hasSignals && child.kill(signal);
    process.on('SIGINT', forward).on('SIGTERM', forward);
    const [code] = await once(child, 'exit');
    process.off('SIGINT', forward).off('SIGTERM', forward);
    if (code !== UPGRADED_EXIT_CODE) return code ?? exitCodes.interrupted;
  }
}
