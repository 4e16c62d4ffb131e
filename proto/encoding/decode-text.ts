/** Decodes a text file as editors and shells save it. Windows PowerShell 5 writes UTF-16. */

import { shellWord } from './escape.ts';

/** UTF-8, or UTF-16 with a byte order mark, which is removed; undefined for any other encoding. */
export function decodeText(bytes: Uint8Array): string | undefined {
  const [first, second] = bytes;
  let encoding = 'utf-8';
  if (first === 0xff && second === 0xfe) encoding = 'utf-16le';
  if (first === 0xfe && second === 0xff) encoding = 'utf-16be';
  try {
    return new TextDecoder(encoding, { fatal: true }).decode(bytes);
  } catch {
    return undefined;
  }
}

/** The hint for a file that `decodeText` rejects. */
export function encodingHint(file: string): string {
  return `save it as UTF-8; from Windows-1252: iconv -f CP1252 -t UTF-8 ${shellWord(file)}`;
}
