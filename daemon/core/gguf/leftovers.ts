/**
 * Leftovers: recognizes files that contain a GGUF or a piece of one, but are not valid GGUFs.
 *
 *   first bytes, name ──▶ refuseOther, pieceFault ──▶ a fault that names the cause   (read next: reader.ts)
 */

import { FaultError } from '../../../proto/fault.ts';
import { shellWord } from '../../../proto/written-text.ts';
import { ggufFaults } from './faults.ts';

const LFS_POINTER = 'version https://git-lfs.github.com/spec/';
export const BEGINNING_BYTES = LFS_POINTER.length;

// The formats before GGUF: their magic was a number, so its letters are reversed in the file.
const LEGACY_MAGICS: readonly string[] = ['lmgg', 'tjgg', 'fmgg', 'algg', 'GGML', 'GGJT', 'GGMF'];

/** @param beginning the first `BEGINNING_BYTES` bytes, one character each, or all that there are */
export function refuseOther(file: string, beginning: string): never {
  const fail = (why: string, hint?: string): never => {
    const place = beginning === '' ? {} : { byte: 0 };
    const detail = { file, ...place, why, hint };
    throw new FaultError(ggufFaults.notGguf, detail);
  };
  if (beginning === LFS_POINTER) throw new FaultError(ggufFaults.lfsPointer, { file });
  if (beginning === '') return fail('it is empty');
  if (/^\s*<(!doctype|html)/i.test(beginning)) {
    return fail(
      'it is a web page',
      'download the file itself, not the page about it: hf download REPO FILE',
    );
  }
  const magic = beginning.slice(0, 4);
  if (LEGACY_MAGICS.includes(magic)) {
    return fail('it is a GGML file of before 2023; only its maker can convert it');
  }
  return fail(`it begins with ${JSON.stringify(magic)} instead of "GGUF"`);
}

// Publishers' names for pieces that they cut for the hub's limit of 50 GB a file.
const PIECE = /^(.+?)([.-](?:part|split-?))(\d+of\d+|[a-z]|\d+)$/i;

/** The fault for an unreadable file with the name of a piece; undefined for other names. */
export function pieceFault(file: string, { kind }: FaultError): FaultError | undefined {
  const [, whole, mark] = PIECE.exec(file) ?? [];
  if (whole === undefined || kind === ggufFaults.lfsPointer) return undefined;
  const name = whole.replace(/^.*[/\\]/, '');
  const joined = name.replace(/(\.gguf)?$/, '.gguf');
  const pieces = `${shellWord(`${name}${mark}`)}*`;
  const hint = `join all pieces in their order: cat ${pieces} > ${shellWord(joined)}`;
  return new FaultError(ggufFaults.cutPart, { file, hint });
}
