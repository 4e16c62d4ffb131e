/**
 * Encodes UTF-8 straight into a header's buffer, and decodes it strictly or leniently.
 *
 * TextEncoder cannot reject an unpaired surrogate, and costs an allocation for each of a tokenizer's million
 * strings, so the encoder is written out here.
 */

const strict = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });
const lenient = new TextDecoder('utf-8', { ignoreBOM: true });

const isHigh = (unit: number): boolean => unit >= 0xd800 && unit <= 0xdbff;
const isLow = (unit: number): boolean => unit >= 0xdc00 && unit <= 0xdfff;

/** Bytes of the text in UTF-8; undefined if it has an unpaired surrogate. */
export function utf8Bytes(text: string): number | undefined {
  let bytes = text.length;
  for (let i = 0; i < text.length; i++) {
    const unit = text.charCodeAt(i);
    if (unit < 0x80) continue;
    if (unit < 0x800) {
      bytes += 1;
    } else if (!isHigh(unit) && !isLow(unit)) {
      bytes += 2;
    } else {
      if (!isHigh(unit) || !isLow(text.charCodeAt(i + 1))) return undefined;
      // Two code units become four bytes.
      bytes += 2;
      i++;
    }
  }
  return bytes;
}

/** Writes a text that `utf8Bytes` has accepted; returns the position after it. */
export function writeUtf8(text: string, into: Uint8Array, start: number): number {
  let at = start;
  for (let i = 0; i < text.length; i++) {
    const unit = text.charCodeAt(i);
    if (unit < 0x80) {
      into[at++] = unit;
    } else if (unit < 0x800) {
      into[at++] = 0xc0 | (unit >> 6);
      into[at++] = 0x80 | (unit & 0x3f);
    } else if (!isHigh(unit)) {
      into[at++] = 0xe0 | (unit >> 12);
      into[at++] = 0x80 | ((unit >> 6) & 0x3f);
      into[at++] = 0x80 | (unit & 0x3f);
    } else {
      i++;
      const point = 0x1_0000 + ((unit - 0xd800) << 10) + (text.charCodeAt(i) - 0xdc00);
      into[at++] = 0xf0 | (point >> 18);
      into[at++] = 0x80 | ((point >> 12) & 0x3f);
      into[at++] = 0x80 | ((point >> 6) & 0x3f);
      into[at++] = 0x80 | (point & 0x3f);
    }
  }
  return at;
}

/** The text, or undefined if the bytes are not UTF-8 (overlong forms and surrogates included). */
export function readUtf8(bytes: Uint8Array): string | undefined {
  try {
    return strict.decode(bytes);
  } catch {
    return undefined;
  }
}

/** The text, with U+FFFD for bytes that are not UTF-8. */
export function readUtf8Leniently(bytes: Uint8Array): string {
  return lenient.decode(bytes);
}

/** Whether a text has a control character: C ends a name at NUL, a terminal interprets the others. */
export function hasControl(text: string): boolean {
  for (let i = 0; i < text.length; i++) {
    const unit = text.charCodeAt(i);
    if (unit < 0x20 || unit === 0x7f) return true;
  }
  return false;
}

/** Whether the bytes are valid UTF-8, without making a string: a tokenizer has a million. */
export function isUtf8(bytes: Uint8Array, start: number, end: number): boolean {
  for (let at = start; at < end;) {
    const length = (bytes[at] ?? 0) < 0x80 ? 1 : characterBytes(bytes, at, end);
    if (length === 0) return false;
    at += length;
  }
  return true;
}

const anySecond = [0x80, 0xbf] as const;
// They exclude overlong forms, halves of surrogate pairs and numbers above the end of Unicode.
const seconds: ReadonlyMap<number, readonly [least: number, most: number]> = new Map([
  [0xe0, [0xa0, 0xbf]],
  [0xed, [0x80, 0x9f]],
  [0xf0, [0x90, 0xbf]],
  [0xf4, [0x80, 0x8f]],
]);

/** The length of the multi-byte character that starts at an index; 0 if none does. */
function characterBytes(bytes: Uint8Array, at: number, end: number): number {
  const lead = bytes[at] ?? 0;
  const length = lead < 0xe0 ? 2 : lead < 0xf0 ? 3 : 4;
  if (lead < 0xc2 || lead > 0xf4 || at + length > end) return 0;
  const [least, most] = seconds.get(lead) ?? anySecond;
  const second = bytes[at + 1] ?? 0;
  if (second < least || second > most) return 0;
  for (let next = at + 2; next < at + length; next++) {
    if (((bytes[next] ?? 0) & 0xc0) !== 0x80) return 0;
  }
  return length;
}
