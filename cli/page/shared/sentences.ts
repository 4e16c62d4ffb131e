/** Turns the daemon's clauses into sentences, and tells which of them make sense only in a terminal. */

import type { FaultMessage } from '../../../proto/fault.ts';

/** A fault of a command, of a dry run's estimate, of another machine, or of the page itself. */
export type Failure = Pick<FaultMessage, 'what' | 'hint'> & Partial<FaultMessage>;

export function capitalize(text: string): string {
  // Names of programs and files keep their spelling.
  return /^(quantd|llama|\S*[./_]\S)/.test(text)
    ? text
    : text.replace(/^./, (c) => c.toUpperCase());
}

export function toSentence(text: string): string {
  return `${capitalize(text)}${/[.?!]$/.test(text) ? '' : '.'}`;
}

const TERMINAL_WORDS = [
  /(?<![^\s("'])--[a-z]/,
  /\b(HF|QUANTD|OLLAMA|HTTPS?|NO|ALL|NODE|SSL|XDG)_[A-Z]|\bSOURCE\b|\bCXX=/,
  /\bcommands?\b/,
  /(^|[:(] ?|\b(run|with|see|check|try|use) )quantd (?!is|has|was|can|does|did|needs|will)[a-z]/,
];

/** Whether a text names an option, a variable or a command. The page never rewrites such a text. */
export function isForTerminal(text: string): boolean {
  return TERMINAL_WORDS.some((words) => words.test(text));
}
