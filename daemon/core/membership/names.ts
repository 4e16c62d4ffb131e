/** Sanitizes machine names, which are untrusted and shown in terminals. */

// Fits a line of `quantd peers` beside its other columns.
const NAME_CHARACTERS_MAX = 64;
/** A character takes at most four bytes of UTF-8. */
export const NAME_BYTES_MAX: number = NAME_CHARACTERS_MAX * 4;

// Control, format (bidi, joiners), surrogate, private and unassigned characters can move the cursor, reorder a
// line or be invisible; line separators break it.
const unprintable = /[\p{C}\p{Zl}\p{Zp}]+/gu;

/** The text without characters that a terminal would act on, shortened; never empty. */
export function cleanName(text: string, charactersMax: number = NAME_CHARACTERS_MAX): string {
  // Truncate first, so that a long text takes no more time than a short one.
  const visible = text
    .slice(0, charactersMax * 8)
    .replace(unprintable, ' ')
    .replace(/\s+/gu, ' ')
    .trim();
  return [...visible].slice(0, charactersMax).join('').trim() || 'unnamed';
}
