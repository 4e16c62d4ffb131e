/**
 * Splits and joins README.md, which belongs to the publisher except for the section between two markers.
 *
 *   README.md ──▶ splitCard ──▶ front matter, text above, section, text below ──▶ joinCard
 *                                                     └──▶ sectionDigest: `card` of the lockfile
 */

import { decodeText, encodingHint } from '../../../../proto/encoding/decode-text.ts';
import { FaultError } from '../../../../proto/fault.ts';
import type { Sha256 } from '../../ids/unit-id.ts';
import { releaseFaults } from '../faults.ts';
import { makeFaults } from '../make-faults.ts';

export const CARD_FILE = 'README.md';
/** Cards with embedded images reach a few hundred kilobytes. */
export const CARD_BYTES_MAX: number = 4 * 1024 * 1024;
/** Stands for the repository until `quantd publish` knows it. */
export const ANY_REPOSITORY = 'ORG/REPO';

const BEGIN =
  '<!-- quantd:begin (signed up to quantd:end; write your own words above or below) -->';
const END = '<!-- quantd:end -->';
// Where the lines of card-run.ts name the repository.
const REPOSITORY = /(?<= -hf | hf\.co\/|^hf download |open_from_hf\?model=)[\w.-]+\/[\w.-]+/gm;

export interface CardParts {
  /** YAML. */
  readonly head: string;
  readonly above: string;
  /** Undefined if a marker is missing; all text is then in `above`. */
  readonly section: string | undefined;
  readonly below: string;
}

/**
 * A card as editors save it: UTF-8 or UTF-16, with any line ends.
 * @throws FaultError cardEncoding, cardTooLarge
 */
export function decodeCard(file: string, bytes: Uint8Array): string {
  if (bytes.length > CARD_BYTES_MAX) throw new FaultError(makeFaults.cardTooLarge, { file });
  const text = decodeText(bytes);
  // UTF-16 without a byte order mark is valid UTF-8 with NULs.
  if (text !== undefined && !text.includes('\0')) return text.replace(/\r\n?/g, '\n');
  throw new FaultError(makeFaults.cardEncoding, { file, hint: encodingHint(file) });
}

export function splitCard(text: string): CardParts {
  const lines = text.split('\n');
  const marks = lines.map((line) => line.trimEnd());
  const body = marks[0] === '---' ? marks.indexOf('---', 1) + 1 : 0;
  const cut = (from: number, to?: number): string =>
    lines.slice(from, to).join('\n').replace(/^\n+/, '').trimEnd();
  const head = body === 0 ? '' : cut(1, body - 1);
  // The outermost markers, so that no second section can appear beside the signed one.
  const [begin, end] = [marks.indexOf(BEGIN, body), marks.lastIndexOf(END)];
  if (begin < 0 || end < begin) return { head, above: cut(body), section: undefined, below: '' };
  return { head, above: cut(body, begin), section: cut(begin + 1, end), below: cut(end + 1) };
}

export function joinCard({ head, above, section, below }: CardParts): string {
  const parts = [head && `---\n${head}\n---`, above, BEGIN, section, END, below];
  return `${parts.filter(Boolean).join('\n\n')}\n`;
}

/** The same for any repository, and whatever an editor does to trailing whitespace. */
export function sectionDigest(section: string, sha256: Sha256): string {
  const lines = section.replace(REPOSITORY, ANY_REPOSITORY).split('\n');
  return sha256(new TextEncoder().encode(lines.map((line) => line.trimEnd()).join('\n'))).toHex();
}

/** @throws FaultError otherCard */
export function checkSection(text: string, digest: string, sha256: Sha256): void {
  const { section } = splitCard(text);
  if (section !== undefined && sectionDigest(section, sha256) === digest) return;
  const why =
    section === undefined
      ? 'the line with quantd:begin or quantd:end is missing'
      : 'the text between quantd:begin and quantd:end was changed';
  throw new FaultError(releaseFaults.otherCard, { file: CARD_FILE, why });
}

/** The card for a repository. The publisher's own text may say ORG/REPO too. */
export function withRepository(text: string, repository: string): string {
  const { head, above, section, below } = splitCard(text);
  const filled = (words: string): string => words.replaceAll(ANY_REPOSITORY, repository);
  return joinCard({
    head,
    above: filled(above),
    section: section?.replace(REPOSITORY, repository),
    below: filled(below),
  });
}
