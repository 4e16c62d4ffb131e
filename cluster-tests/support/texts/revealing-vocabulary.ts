/** Telling vocabulary: a byte-level one whose ids say where a text was cut into words. */

/** Bytes that stand for themselves; the others are written as characters from U+0100 on. */
const own = Array.from({ length: 256 }, (_, byte) => byte).filter(
  (byte) => (byte > 32 && byte < 127) || (byte > 160 && byte !== 173),
);
const bytes = Array.from({ length: 256 }, (_, index) =>
  String.fromCodePoint(own[index] ?? 256 + index - own.length),
);

/** Whatever stands beside one of these in a word is merged with it. */
const joining = ['a', 'A', '1', '!', "'", '/', 'Ġ', 'Ċ'];
const pairs = joining.flatMap((one) =>
  bytes.flatMap((byte) => [`${one} ${byte}`, `${byte} ${one}`]),
);

export const revealingMerges: readonly string[] = [...new Set(pairs)];
/** With a word that no merge makes. */
export const revealingTokens: readonly string[] = [
  ...new Set([...bytes, ...revealingMerges.map((pair) => pair.replace(' ', '')), 'whole']),
];
