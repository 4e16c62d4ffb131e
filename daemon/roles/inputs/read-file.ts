/**
 * Reads parts of one file, wherever it is, or a small file whole.
 *
 *   Source, file ──▶ fileIn ──▶ FileReader ──▶ readBytes, readSafetensorsHeader
 */

import { FaultError } from '../../../proto/fault.ts';
import { CONFIG_BYTES_MAX, parseJsonFile } from '../../core/checkpoint/config.ts';
import { checkpointFaults } from '../../core/checkpoint/faults.ts';
import type { JsonObject } from '../../core/checkpoint/json.ts';
import { HEADER_LENGTH_BYTES, readHeaderLength } from '../../core/checkpoint/safetensors.ts';
import type { Source } from '../../ports/index.ts';

/** A file for reading. Reading past its end is an error. */
export interface FileReader {
  readonly bytes: number;
  read(offset: number, into: Uint8Array): Promise<void>;
}

/** One file of a source, with its length. */
export function fileIn(
  source: Pick<Source, 'read'>,
  file: string,
  bytes: number,
  signal?: AbortSignal,
): FileReader {
  return { bytes, read: (offset, into) => source.read(file, offset, into, signal) };
}

/** At most `bytes` bytes; fewer if the file ends before. */
export async function readBytes(
  reader: FileReader,
  offset: number,
  bytes: number,
): Promise<Uint8Array> {
  const into = new Uint8Array(Math.min(bytes, reader.bytes - offset));
  if (into.length > 0) await reader.read(offset, into);
  return into;
}

/** The header without its length prefix. @throws FaultError if the length is impossible */
export async function readSafetensorsHeader(reader: FileReader, file: string): Promise<Uint8Array> {
  const start = await readBytes(reader, 0, HEADER_LENGTH_BYTES);
  return await readBytes(reader, HEADER_LENGTH_BYTES, readHeaderLength(start, file, reader.bytes));
}

/** A small file of a source; undefined if it is missing or too large. */
export async function readSmall(
  source: Pick<Source, 'list' | 'read'>,
  file: string,
  bytesMax: number,
  signal: AbortSignal,
): Promise<Uint8Array | undefined> {
  const entry = (await source.list()).find((each) => each.file === file);
  if (entry === undefined || entry.bytes > bytesMax) return undefined;
  return await readBytes(fileIn(source, file, entry.bytes, signal), 0, entry.bytes);
}

/** Undefined if the file is missing. @throws FaultError if it is too large, or not a JSON object */
export async function readJson(
  source: Pick<Source, 'list' | 'read'>,
  file: string,
  signal: AbortSignal,
  bytesMax: number = CONFIG_BYTES_MAX,
): Promise<JsonObject | undefined> {
  const { bytes } = (await source.list()).find((each) => each.file === file) ?? {};
  if (bytes === undefined) return undefined;
  if (bytes > bytesMax) {
    const why = `${bytes} bytes, the limit is ${bytesMax}`;
    throw new FaultError(checkpointFaults.fileTooLarge, { file, why });
  }
  return parseJsonFile(file, await readBytes(fileIn(source, file, bytes, signal), 0, bytes));
}
