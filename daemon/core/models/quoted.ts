/** Quotes untrusted text for messages: short, and without anything that could move a terminal's cursor. */

import { printable } from '../../../proto/encoding/escape.ts';

// Long enough for every real name; untrusted text must not fill the screen.
const QUOTED_CHARACTERS_MAX = 80;

/** The text in double quotes, truncated, with controls and invisible characters as \u escapes. */
export function quoted(text: string): string {
  return printable(JSON.stringify(text.slice(0, QUOTED_CHARACTERS_MAX)));
}

/** Quotes the first few texts, and counts the rest. */
export function quotedList(texts: readonly string[], shownMax = 12): string {
  const shown = texts.slice(0, shownMax).map(quoted).join(', ');
  return texts.length > shownMax ? `${shown} and ${texts.length - shownMax} more` : shown;
}
