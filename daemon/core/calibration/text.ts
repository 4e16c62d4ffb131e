/**
 * Decodes a calibration file, or says what is wrong with it.
 *
 *   bytes ──▶ calibrationText ──▶ string
 *
 * Nothing is repaired, since a guessed character would affect the imatrix. Line endings are kept, including CR
 * LF, as in llama-imatrix; only a leading byte order mark is removed.
 */

import { shellWord } from '../../../proto/encoding/escape.ts';
import { FaultError } from '../../../proto/fault.ts';
import { decodeUtf8 } from '../checkpoint/config.ts';
import { calibrationFaults as faults } from './faults.ts';

// At four bytes per token this is 16 million tokens: a hundred times as many as published matrices have, and
// days of work for a large model.
export const CALIBRATION_BYTES_MAX = 64 * 1024 * 1024;

const BYTE_ORDER_MARK = '\ufeff';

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
  if (bytes.length === 0) throw new FaultError(faults.fileEmpty, { file });
  const nul = bytes.indexOf(0);
  const isWide = WIDE_MARKS.some(([one, other]) => bytes[0] === one && bytes[1] === other);
  if (isWide) throw new FaultError(faults.notUtf8, { file, ...asEncoding('UTF-16', file) });
  if (nul >= 0) throw new FaultError(faults.binary, { file, byte: nul });
  const text = decodeUtf8(bytes);
  if (text === undefined) {
    const encoding = bytes.some((byte) => UNUSED_IN_1252.includes(byte)) ? undefined : 'CP1252';
    throw new FaultError(faults.notUtf8, {
      file,
      byte: firstWrong(bytes),
      ...(encoding === undefined ? {} : asEncoding(encoding, file)),
    });
  }
  const kept = text.startsWith(BYTE_ORDER_MARK) ? text.slice(1) : text;
  if (kept === '') throw new FaultError(faults.fileEmpty, { file });
  return kept;
}

/** The byte order marks of files that Windows calls Unicode. */
const WIDE_MARKS = [
  [0xff, 0xfe],
  [0xfe, 0xff],
] as const;
// Bytes without a character in Windows-1252, the usual encoding of Western texts that are not UTF-8. It
// contains Latin 1, except for control characters that no text has.
const UNUSED_IN_1252: readonly number[] = [0x81, 0x8d, 0x8f, 0x90, 0x9d];

function asEncoding(encoding: string, file: string): { why: string; hint: string } {
  const name = encoding === 'CP1252' ? 'Windows-1252' : encoding;
  // The extension tells a table from plain text.
  const converted = file.replace(/(\.\w+)?$/, '-utf8$1');
  return {
    why: `it looks like ${name}`,
    hint: `convert it: iconv -f ${encoding} -t UTF-8 ${shellWord(file)} > ${shellWord(converted)}`,
  };
}

/** The first byte that is not part of a character; the caller knows that there is one. */
function firstWrong(bytes: Uint8Array): number {
  let at = 0;
  while (at < bytes.length) {
    const length = characterBytes(bytes, at);
    if (length === 0) return at;
    at += length;
  }
  return at;
}

/** For lead bytes in [from, to]: length, and the range of the second byte (RFC 3629, section 4). */
const leads = [
  { from: 0x00, to: 0x7f, length: 1, second: [0x80, 0xbf] },
  { from: 0xc2, to: 0xdf, length: 2, second: [0x80, 0xbf] },
  { from: 0xe0, to: 0xe0, length: 3, second: [0xa0, 0xbf] },
  { from: 0xe1, to: 0xec, length: 3, second: [0x80, 0xbf] },
  { from: 0xed, to: 0xed, length: 3, second: [0x80, 0x9f] },
  { from: 0xee, to: 0xef, length: 3, second: [0x80, 0xbf] },
  { from: 0xf0, to: 0xf0, length: 4, second: [0x90, 0xbf] },
  { from: 0xf1, to: 0xf3, length: 4, second: [0x80, 0xbf] },
  { from: 0xf4, to: 0xf4, length: 4, second: [0x80, 0x8f] },
] as const;

/** The length of the character at `at`; 0 if there is none. */
function characterBytes(bytes: Uint8Array, at: number): number {
  const first = bytes[at] ?? 0;
  const lead = leads.find(({ from, to }) => first >= from && first <= to);
  if (lead === undefined) return 0;
  for (let i = 1; i < lead.length; i++) {
    const [least, most] = i === 1 ? lead.second : [0x80, 0xbf];
    const byte = bytes[at + i] ?? 0;
    if (byte < least || byte > most) return 0;
  }
  return lead.length;
}
