/**
 * Parses option values into lists and numbers.
 *
 *   text (and what came before) ──▶ list, layers, collect, wholeNumber ──▶ values
 *
 * Spaces also separate values, because npm's launcher for PowerShell turns commas into spaces.
 */

import { closeSync, existsSync, openSync, readSync } from 'node:fs';
import { InvalidArgumentError } from 'commander';
import { decodeText, encodingHint } from '../../proto/encoding/decode-text.ts';
import { reasonOf } from '../../proto/fault.ts';
import { MMPROJ_TYPES, type MmprojType } from '../../proto/requests/mmproj-types.ts';
import type { GivenMetadata } from '../../proto/requests/requests.ts';
import { parseSize } from '../../proto/sizes.ts';
import { resolve } from '../system/paths.ts';
import { system } from '../system/system.ts';

/** Adds comma-separated names to those of earlier uses of the option. */
export function names(text: string, before: readonly string[]): string[] {
  return [...before, ...(text.match(/[^\s,]+/g) ?? [])];
}

/** The same for files. */
export function list(text: string, before: readonly string[]): string[] {
  return [
    ...before,
    ...text
      .split(',')
      .map((part) => part.trim())
      .filter((part) => part !== '')
      .flatMap(splitFiles),
  ];
}

/** A space is part of the path, unless every word names a file or a built-in text. */
function splitFiles(text: string): string[] {
  const words = text.split(' ');
  const isFile = (word: string): boolean => /^default(-1)?$/.test(word) || existsSync(word);
  return !existsSync(text) && words.every(isFile) ? words : [text];
}

/** Comma-separated layer numbers. */
export function layers(text: string, before: readonly number[]): number[] {
  const numbers = names(text, []).map((part) => {
    if (/^\d{1,6}$/.test(part)) return Number(part);
    throw new InvalidArgumentError(`${JSON.stringify(part)} is not a layer number.`);
  });
  return [...before, ...numbers];
}

/** A JSON object, or the file that holds one, with metadata by key; the daemon checks each value. */
export function metadataFile(given: string): GivenMetadata {
  const text = given.startsWith('{') ? given : textOf(given);
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch (error) {
    const why = reasonOf(error).split('\n')[0];
    throw new InvalidArgumentError(`It cannot be read as JSON: ${why}.`);
  }
  if (typeof value === 'object' && value !== null && !Array.isArray(value)) {
    // Nested values are not sent: the daemon refuses their keys by name.
    const isFlat = (given: unknown): boolean =>
      [given].flat().every((one) => typeof one !== 'object');
    const entries = Object.entries(value).map(([key, given]) => [
      key,
      isFlat(given) ? given : null,
    ]);
    return Object.fromEntries(entries) as GivenMetadata;
  }
  throw new InvalidArgumentError('It must contain an object, such as {"general.author": "…"}.');
}

/** Adds one value to those of earlier uses of the option. */
export function collect(text: string, before: readonly string[] = []): string[] {
  return [...before, text];
}

/** `PATTERN=TYPE`, or several with commas between them; any other comma belongs to a pattern. */
export function tensorTypes(text: string, before: readonly string[]): string[] {
  return [...before, ...text.split(/(?<=[^?]=\w+)[\s,]+/).filter((part) => part !== '')];
}

/** A file for a request: the daemon works in another folder. */
export function givenFile(given: string): { readonly path: string; readonly given: string } {
  return { path: resolve(given), given: system.toPortablePath(given) };
}

/** Comma-separated paths, as llama.cpp's tools take them; a path that exists with its comma is one file. */
export function paths(text: string, before: readonly string[]): string[] {
  return existsSync(text) ? [...before, text] : list(text, before);
}

/** `PATTERN=TYPE`, separated by spaces or line ends. `=` may have spaces around it, and lines that start with # are comments. */
export function tensorTypeFile(path: string, before: readonly string[]): string[] {
  const text = textOf(path)
    .replace(/^#.*$/gm, '')
    .replace(/[ \t]+/g, ' ')
    .replace(/ ?= ?/g, '=')
    .trim();
  if (text === '')
    throw new InvalidArgumentError('It must contain PATTERN=TYPE, such as ffn_down=q6_k.');
  return text.split(/\s+/).reduce((all, part) => tensorTypes(part, all), [...before]);
}

// Far more than any request to the daemon can hold.
const FILE_MIB_MAX = 16;

/** The text of a small file or a pipe. @throws InvalidArgumentError */
export function textOf(path: string): string {
  const bytes = new Uint8Array(FILE_MIB_MAX * 2 ** 20 + 1);
  let length = 0;
  try {
    const file = openSync(path, 'r');
    for (let read = 1; read > 0 && length < bytes.length; length += read) {
      read = readSync(file, bytes.subarray(length));
    }
    closeSync(file);
  } catch (error) {
    const why = error instanceof Error && 'code' in error ? String(error.code) : 'unreadable';
    throw new InvalidArgumentError(`It cannot be read: ${why}.`);
  }
  if (length === bytes.length) {
    throw new InvalidArgumentError(`It is larger than the limit of ${FILE_MIB_MAX} MiB.`);
  }
  const text = decodeText(bytes.subarray(0, length));
  if (text !== undefined) return text;
  throw new InvalidArgumentError(`It is not UTF-8 or UTF-16; ${encodingHint(path)}`);
}

// The local API accepts numbers of chunks and tokens up to this.
const NUMBER_MAX = 2 ** 31 - 1;

/** An integer of at least `least`. */
export function wholeNumber(least: number, most = NUMBER_MAX): (text: string) => number {
  return (text) => {
    const number = /^\d{1,10}$/.test(text) ? Number(text) : Number.NaN;
    if (number >= least && number <= most) return number;
    const range = most === NUMBER_MAX ? `of at least ${least}` : `from ${least} to ${most}`;
    throw new InvalidArgumentError(`It must be an integer ${range}.`);
  };
}

/** A bare number is refused, since it is rarely meant as bytes. */
function sizeWithUnit(text: string, multiple: 1000 | 1024, examples: string): number {
  const bytes = /\d$/.test(text) ? undefined : parseSize(text, multiple);
  if (bytes !== undefined && bytes >= multiple ** 2) return bytes;
  throw new InvalidArgumentError(`Write it with its unit, such as ${examples}.`);
}

/** As for llama-gguf-split, 20G is decimal. */
export function partBytes(text: string): number {
  return sizeWithUnit(text, 1000, '500M or 20GB');
}

/** Memory sizes are binary, however they are written. */
export function memorySize(text: string): number {
  return sizeWithUnit(text, 1024, '8GB, 5.5GB or 800MB');
}

const SECONDS: Readonly<Record<string, number>> = { s: 1, m: 60, h: 3600, d: 86_400 };

/** `24h`, `30m`, `90s`, `7d` as seconds. */
export function seconds(text: string): number {
  const match = /^(\d{1,6})([smhd])$/.exec(text);
  const value = Number(match?.[1] ?? 0) * (SECONDS[match?.[2] ?? ''] ?? 0);
  if (value > 0) return value;
  throw new InvalidArgumentError('Write it as 90s, 30m, 24h or 7d.');
}

/** `F16,BF16` or `none`; repeatable. */
export function mmprojTypes(text: string, before: MmprojType[] = []): MmprojType[] {
  if (text.toLowerCase() === 'none') return [];
  const types = text
    .trim()
    .split(/[\s,]+/)
    .map((name) => {
      const type = MMPROJ_TYPES.find((each) => each === name.toUpperCase());
      if (type !== undefined) return type;
      throw new InvalidArgumentError(`It must be none, or some of ${MMPROJ_TYPES.join(',')}.`);
    });
  return [...before, ...types];
}
