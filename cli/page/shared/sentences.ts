/** Turns the daemon's clauses into sentences. */

import type { FaultMessage } from '../../../proto/fault.ts';

/** A fault of a command, of a dry run's estimate, of another machine, or of the page itself. */
export type Failure = Pick<FaultMessage, 'what'> & Partial<FaultMessage>;

export function capitalize(text: string): string {
  // Names of programs and files keep their spelling.
  return /^(quantd|llama|\S*[./_]\S)/.test(text)
    ? text
    : text.replace(/^./, (c) => c.toUpperCase());
}

export function toSentence(text: string): string {
  return `${capitalize(text)}${/[.?!]$/.test(text) ? '' : '.'}`;
}
