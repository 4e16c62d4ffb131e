/**
 * Removes the dataset names from an imatrix file, and keeps all other bytes.
 *
 *   file ──▶ withoutNames ──▶ file with imatrix.datasets of hideNames (text-names.ts)
 */

import { joinBytes } from '../../../proto/encoding/bytes.ts';
import { assert } from '../../util/assert.ts';
import { carriedMetadata, planCopy } from '../gguf/copy-plan.ts';
import { parseGguf } from '../gguf/reader.ts';
import { COUNT_BYTES, readEntryCount, readEntryHead, readTail } from './dat-entries.ts';
import { hideNames } from './text-names.ts';

/** @throws FaultError QD-31xx, QD-43xx if the file is not an imatrix */
export function withoutNames(file: string, bytes: Uint8Array): Uint8Array {
  const isGguf = String.fromCharCode(...bytes.subarray(0, COUNT_BYTES)) === 'GGUF';
  return isGguf ? hideInGguf(file, bytes) : hideInDat(file, bytes);
}

function hideInGguf(file: string, bytes: Uint8Array): Uint8Array {
  const parsed = parseGguf(file, bytes.length, bytes);
  assert(parsed.kind === 'gguf', 'a whole file has its whole header');
  const { gguf } = parsed;
  const metadata = carriedMetadata(gguf).map((entry) => {
    const { key, value } = entry;
    if (key !== 'imatrix.datasets' || value.type !== 'array' || value.of !== 'string') return entry;
    return { key, value: { ...value, value: hideNames([...value.value]) } };
  });
  const found = gguf.tensors.map((tensor) => ({ file, tensor }));
  const { layout, extents } = planCopy(file, metadata, found);
  const hidden = new Uint8Array(layout.fileBytes);
  hidden.set(layout.header);
  for (const { from, offset, bytes: length } of extents) {
    hidden.set(bytes.subarray(from, from + length), offset);
  }
  return hidden;
}

function hideInDat(file: string, bytes: Uint8Array): Uint8Array {
  const dat = { file, fileBytes: bytes.length };
  let end = COUNT_BYTES;
  for (let left = readEntryCount(dat, bytes); left > 0; left--) {
    end = readEntryHead(dat, end, bytes.subarray(end)).end;
  }
  const [name] = readTail(dat, end, bytes.subarray(end)).datasets;
  if (name === undefined) return bytes;
  const hidden = new TextEncoder().encode(hideNames([name])[0]);
  const length = new Uint8Array(4);
  new DataView(length.buffer).setInt32(0, hidden.length, true);
  // In front of the name are the number of chunks and its length.
  return joinBytes([bytes.subarray(0, end + 4), length, hidden]);
}
