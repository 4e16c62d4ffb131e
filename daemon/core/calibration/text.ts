/**
 * Decodes a calibration file, or says what is wrong with it.
 *
 *   bytes ──▶ calibrationText ──▶ string
 *
 * Nothing is repaired, since a guessed character would affect the imatrix. Line endings are kept, including CR
 * LF, as in llama-imatrix; only a leading byte order mark is removed.
 */

import { decodeText } from '../../../proto/encoding/decode-text.ts';
import { shellWord } from '../../../proto/encoding/escape.ts';
import { FaultError } from '../../../proto/fault.ts';
import { calibrationFaults as faults } from './faults.ts';

// At four bytes per token this is 16 million tokens: a hundred times as many as published matrices have, and
// days of work for a large model.
export const CALIBRATION_BYTES_MAX = 64 * 1024 * 1024;

/** Archives that people pass by mistake: their magic bytes, and the command that unpacks them. */
const archives = [
  { mark: [0x50, 0x4b, 3, 4], name: 'a ZIP archive', command: "unzip FILE 'conversations*.json'" },
  { mark: [0x1f, 0x8b], name: 'compressed with gzip', command: 'gunzip --keep FILE' },
  { mark: [0x28, 0xb5, 0x2f, 0xfd], name: 'compressed with zstd', command: 'unzstd FILE' },
] as const;

/** A stream, as `save_to_disk` writes it, and a file. */
const ARROW_MARKS = [[0xff, 0xff, 0xff, 0xff], [...new TextEncoder().encode('ARROW1\0')]];
export const ARROW_HINT =
  "export one split in Python: datasets.load_from_disk(DIR).to_json('train.jsonl'), or to_parquet";

/**
 * @param head the first bytes of a file of any size
 * @throws FaultError QD-8405 with the command that converts it to text
 */
export function checkHead(file: string, head: Uint8Array): void {
  if (ARROW_MARKS.some((mark) => mark.every((byte, at) => head[at] === byte))) {
    throw new FaultError(faults.binary, { file, why: 'it is an Arrow file', hint: ARROW_HINT });
  }
  const found = archives.find(({ mark }) => mark.every((byte, at) => head[at] === byte));
  if (found === undefined) return;
  const command = found.command.replace('FILE', () => shellWord(file));
  const hint = `unpack it and pass the extracted file: ${command}`;
  throw new FaultError(faults.binary, { file, why: `it is ${found.name}`, hint });
}

/**
 * @param file as the user wrote it
 * @throws FaultError QD-8402, QD-8404, QD-8405, the latter two with the byte offset
 */
export function calibrationText(file: string, bytes: Uint8Array): string {
  const text = decodeText(bytes);
  if (text === '') throw new FaultError(faults.fileEmpty, { file });
  if (text !== undefined && !text.includes('\0')) return text;
  if (bytes.includes(0)) throw new FaultError(faults.binary, { file, byte: bytes.indexOf(0) });
  const isWestern = !bytes.some((byte) => UNUSED_IN_1252.includes(byte));
  // The extension tells a table from plain text.
  const converted = file.replace(/(\.\w+)?$/, '-utf8$1');
  const hint = `convert it: iconv -f CP1252 -t UTF-8 ${shellWord(file)} > ${shellWord(converted)}`;
  const guess = isWestern ? { why: 'it looks like Windows-1252', hint } : {};
  throw new FaultError(faults.notUtf8, { file, byte: firstWrong(bytes), ...guess });
}

// Bytes without a character in Windows-1252, the usual encoding of Western texts that are not UTF-8. It
// contains Latin 1, except for control characters that no text has.
const UNUSED_IN_1252: readonly number[] = [0x81, 0x8d, 0x8f, 0x90, 0x9d];

/** The first byte that is not part of a character: the first that decoding and encoding do not give back. */
function firstWrong(bytes: Uint8Array): number {
  const again = new TextEncoder().encode(
    new TextDecoder('utf-8', { ignoreBOM: true }).decode(bytes),
  );
  let at = again.findIndex((byte, index) => byte !== bytes[index]);
  // The malformed bytes may begin like the replacement character.
  while (((again[at] ?? 0) & 0xc0) === 0x80) at--;
  return at;
}
