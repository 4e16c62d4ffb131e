/** Makes up for the way Windows PowerShell 5.1 passes paths to programs. */

import { homedir } from 'node:os';
import { FaultError } from '../../proto/fault.ts';
import { step } from '../../proto/remedy.ts';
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
    remedies: [step('remove the backslash at the end of that path')],
  });
}

/** The installer's quantd.cmd puts the command line of its cmd there, as it was before cmd parsed it. */
export const CMD_LINE_VARIABLE = 'QUANTD_CMD_LINE';

// This is how Windows starts a batch file for a program that is not a shell of its own kind, such as PowerShell.
const BATCH_CALL = /^(?:"[^"]*"|\S+) \/c +"{0,2}[^"]*?quantd\.cmd"? (.*)$/is;

/**
 * PowerShell quotes only arguments with spaces, so cmd takes the others' special characters for its own.
 * @throws FaultError if cmd has changed the arguments
 */
export function checkCmdLine(line = ''): void {
  const unquoted = BATCH_CALL.exec(line)?.[1]?.replace(/"[^"]*"/g, '');
  const [character] = /[\^|&<>]/.exec(unquoted ?? '') ?? [];
  if (character === undefined) return;
  throw new FaultError(commandFaults.badUsage, {
    why: `Windows has taken the ${character} out of an argument`,
    hint: `in PowerShell, put that argument in both kinds of quotes, as in '"^blk.(1|2).=Q8_0"', or use --tensor-type-file`,
  });
}
