/**
 * Finds the tensors in a pytorch_model.bin. Nothing in the file is executed.
 *
 *   FileReader ──▶ ZIP directory ──▶ data.pkl ──▶ the local header of each storage ──▶ a safetensors header
 */

import { FaultError } from '../../../proto/fault.ts';
import type { SourceRange } from '../../core/checkpoint/checkpoint.ts';
import { decodeUtf8 } from '../../core/checkpoint/config.ts';
import { checkpointFaults as faults } from '../../core/checkpoint/faults.ts';
import {
  headerOf,
  PICKLE_BYTES_MAX,
  parseStateDict,
} from '../../core/checkpoint/pytorch/state-dict.ts';
import {
  damaged,
  dataOffset,
  findDirectory,
  isZip,
  LOCAL_HEADER_BYTES,
  parseDirectory,
  TAIL_BYTES,
} from '../../core/checkpoint/pytorch/zip.ts';
import { isPytorchFile, LFS_POINTER_START } from '../../core/checkpoint/safetensors.ts';
import { type FileReader, readBytes, readSafetensorsHeader } from './read-file.ts';

/** The header of a checkpoint's tensor file in either format, for `parseTensorHeader`. */
export function readTensorHeader(reader: FileReader, file: string): Promise<Uint8Array> {
  return isPytorchFile(file)
    ? readPytorchHeader(reader, file)
    : readSafetensorsHeader(reader, file);
}

async function readPytorchHeader(reader: FileReader, file: string): Promise<Uint8Array> {
  const refuse = (why: string): never => {
    throw new FaultError(faults.pickleOnly, { file, why });
  };
  const start = await readBytes(reader, 0, LFS_POINTER_START.length);
  if (decodeUtf8(start) === LFS_POINTER_START) throw new FaultError(faults.lfsPointer, { file });
  if (start.every((byte) => byte === 0)) damaged(file, 'its beginning is missing');
  if (!isZip(start)) refuse('it is not a ZIP archive, which PyTorch writes since version 1.6');

  const tail = await readBytes(reader, Math.max(0, reader.bytes - TAIL_BYTES), TAIL_BYTES);
  const directory = findDirectory({ file, bytes: reader.bytes }, tail);
  const entries = parseDirectory(file, await readBytes(reader, directory.offset, directory.bytes));
  const locate = async (name: string): Promise<SourceRange | undefined> => {
    const entry = entries.get(name);
    if (entry === undefined) return undefined;
    const at = Math.min(entry.headerOffset, reader.bytes);
    const header = await readBytes(reader, at, LOCAL_HEADER_BYTES);
    return { file, offset: dataOffset(directory, entry, header), bytes: entry.bytes };
  };
  const read = async (name: string): Promise<Uint8Array | undefined> => {
    const range = await locate(name);
    if (range === undefined) return undefined;
    if (range.bytes > PICKLE_BYTES_MAX) {
      refuse(`its ${name} has ${range.bytes} bytes, the limit is ${PICKLE_BYTES_MAX}`);
    }
    return await readBytes(reader, range.offset, range.bytes);
  };

  // Older versions do not record it.
  const order = await read('byteorder');
  if (order !== undefined && decodeUtf8(order) !== 'little') refuse('it is not little-endian');
  const pickle = (await read('data.pkl')) ?? refuse('its archive has no data.pkl');
  const views = parseStateDict(file, pickle);
  const storages = new Map<string, SourceRange>();
  for (const name of new Set(views.map(({ storage }) => storage))) {
    const range = await locate(name);
    if (range !== undefined) storages.set(name, range);
  }
  return headerOf(file, views, storages);
}
