/**
 * Decodes text files as editors and shells save them. Windows PowerShell 5 writes UTF-16.
 *
 * As in the WHATWG Encoding Standard, a byte order mark chooses the encoding and is removed; without one, a text is UTF-8.
 */

import { getBOMEncoding } from '@exodus/bytes/encoding-lite.js';
import { shellWord } from './escape.ts';

/** The standard's *decode*, for the first bytes of a file: it replaces malformed ones with U+FFFD. */
export { legacyHookDecode as decodeLeniently } from '@exodus/bytes/encoding-lite.js';

export const MARK_BYTES_MAX = 3;

/** A decoder for the file that starts with `head`. It throws on malformed bytes, since a guess would go unnoticed. */
export function openDecoder(head: Uint8Array): InstanceType<typeof TextDecoder> {
  return new TextDecoder(getBOMEncoding(head) ?? 'utf-8', { fatal: true });
}

/** Undefined if the text is malformed, or in another encoding. */
export function decodeText(bytes: Uint8Array): string | undefined {
  try {
    return openDecoder(bytes).decode(bytes);
  } catch {
    return undefined;
  }
}

/** The hint for a file that `decodeText` rejects. */
export function encodingHint(file: string): string {
  return `save it as UTF-8; from Windows-1252: iconv -f CP1252 -t UTF-8 ${shellWord(file)}`;
}
