/** Makes up for the way Windows PowerShell 5.1 passes paths to programs. */

import { homedir } from 'node:os';
import { FaultError } from '../../proto/fault.ts';
import { commandFaults } from '../faults.ts';

const TILDE = /(?<=^|^--[\w-]+=)~(?=[/\\]|$)/;
// Tab completes a folder as '.\my model\'. That backslash escapes the closing quote, so later arguments join the path.
const GARBLED_PATH = /^((?:\.\.?|~|[a-z]:|\\)\\[^"]*[^" ])"(?: |$)/i;

/** Expands `~`. @throws FaultError for a garbled path */
export function repairArgument(argument: string): string {
  const path = GARBLED_PATH.exec(argument)?.[1];
  if (path === undefined) return argument.replace(TILDE, () => homedir());
  throw new FaultError(commandFaults.badUsage, {
    why: `the shell has turned the backslash after ${path} into a quote`,
    hint: 'remove the backslash at the end of that path',
  });
}
