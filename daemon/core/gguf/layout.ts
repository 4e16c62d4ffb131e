/**
 * Computes a GGUF's header and the offset of every tensor before any tensor exists.
 *
 *   metadata + names, shapes, types ──▶ layoutGguf ──▶ header bytes + offsets + file size
 *
 * Sizes follow from shapes and types alone, so blocks can be written straight to their final offset, in any
 * order and by any machine. The reader is reader.ts; the format is docs/internals/gguf.md.
 */

import { FaultError } from '../../../proto/fault.ts';
import { assert } from '../../util/assert.ts';
import type { BlockTypeName } from './block-types.ts';
import { blockTypes } from './block-types.ts';
import {
  type ByteWriter,
  metadataBytes,
  writeMetadata,
  writeSize,
  writeString,
  writeU32,
} from './encode-metadata.ts';
import { ggufFaults } from './faults.ts';
import {
  ALIGNMENT_DEFAULT,
  ALIGNMENT_MAX,
  FIXED_BYTES,
  HEADER_BYTES_MAX,
  isAlignment,
  NAME_BYTES_MAX,
  padded,
  SIZE_MAX,
  TENSORS_MAX,
} from './limits.ts';
import type { KeyValue } from './metadata.ts';
import { tensorSize } from './tensor-size.ts';
import { hasControl, utf8Bytes } from './utf8.ts';

const VERSION = 3;

export interface LayoutTensor {
  readonly name: string;
  /** Elements per dimension, fastest first: [columns, rows, experts]. */
  readonly shape: readonly number[];
  /** Set if the header has more dimensions than `shape`, all of them 1. */
  readonly dimensions?: number;
  readonly type: BlockTypeName;
}

/** A tensor and its offset in the file. */
export interface PlacedTensor extends LayoutTensor {
  /** From the start of the file. */
  readonly offset: number;
  /** Without the padding that follows. */
  readonly bytes: number;
}

export interface GgufLayout {
  /** Every byte before the data, padding included. */
  readonly header: Uint8Array;
  readonly dataStart: number;
  /** In the given order, which is the order in the file. */
  readonly tensors: readonly PlacedTensor[];
  /** Includes the zero bytes that pad each tensor, also the last one, up to the alignment. */
  readonly fileBytes: number;
}

/**
 * Lays out a GGUF of version 3. All bytes between the tensors are zero.
 * @param request.alignment a power of two up to 2^20; must agree with `general.alignment`
 * @throws FaultError QD-32xx for keys, values, names and shapes that a GGUF cannot have
 */
export function layoutGguf(request: {
  readonly metadata: readonly KeyValue[];
  readonly tensors: readonly LayoutTensor[];
  readonly alignment?: number;
}): GgufLayout {
  const { metadata, tensors, alignment = ALIGNMENT_DEFAULT } = request;
  checkAlignment(metadata, alignment);
  const keyBytes = metadataBytes(metadata);
  const tensorBytes = tensorInfoBytes(tensors);
  const dataStart = padded(FIXED_BYTES + keyBytes + tensorBytes, alignment);
  if (dataStart > HEADER_BYTES_MAX) {
    throw new FaultError(ggufFaults.unwritableSize, { why: `a header of ${dataStart} bytes` });
  }
  const { placed, fileBytes } = place(tensors, dataStart, alignment);
  let header: Uint8Array | undefined;
  return {
    // Most layouts are only asked for their size, and a vocabulary takes megabytes.
    get header() {
      header ??= writeHeader(metadata, placed, dataStart, FIXED_BYTES + keyBytes + tensorBytes);
      return header;
    },
    dataStart,
    tensors: placed,
    fileBytes,
  };
}

/** @param unpaddedBytes as they were measured */
function writeHeader(
  metadata: readonly KeyValue[],
  tensors: readonly PlacedTensor[],
  dataStart: number,
  unpaddedBytes: number,
): Uint8Array {
  const header = new Uint8Array(dataStart);
  const writer: ByteWriter = { bytes: header, view: new DataView(header.buffer), at: 0 };
  writer.at = 4;
  header.set([0x47, 0x47, 0x55, 0x46]);
  writeU32(writer, VERSION);
  writeSize(writer, tensors.length);
  writeSize(writer, metadata.length);
  writeMetadata(metadata, writer);
  for (const tensor of tensors) writeTensorInfo(writer, tensor, dataStart);
  assert(writer.at === unpaddedBytes, 'the header has the measured size');
  return header;
}

function checkAlignment(metadata: readonly KeyValue[], alignment: number): void {
  assert(isAlignment(alignment), `${alignment} is no alignment`);
  const stated = metadata.find(({ key }) => key === 'general.alignment')?.value;
  const agrees =
    stated === undefined
      ? alignment === ALIGNMENT_DEFAULT
      : stated.type === 'u32' && stated.value === alignment;
  if (!agrees) {
    const found = stated === undefined ? 'no key' : `${stated.type} ${String(stated.value)}`;
    throw new FaultError(ggufFaults.alignmentDisagrees, {
      why: `${found}, layout ${alignment}`,
    });
  }
}

function tensorInfoBytes(tensors: readonly LayoutTensor[]): number {
  if (tensors.length > TENSORS_MAX) {
    throw new FaultError(ggufFaults.unwritableSize, { why: `${tensors.length} tensors` });
  }
  const seen = new Set<string>();
  let bytes = 0;
  for (const { name, shape, dimensions = shape.length } of tensors) {
    bytes += 8 + checkName(name, seen) + 4 + 8 * dimensions + 4 + 8;
  }
  return bytes;
}

function checkName(name: string, seen: Set<string>): number {
  const bytes = utf8Bytes(name);
  const tensor = name.slice(0, NAME_BYTES_MAX);
  if (bytes === undefined || bytes < 1 || bytes > NAME_BYTES_MAX || hasControl(name)) {
    throw new FaultError(ggufFaults.unwritableName, { tensor });
  }
  if (seen.has(name)) {
    throw new FaultError(ggufFaults.unwritableName, { tensor, why: 'it appears twice' });
  }
  seen.add(name);
  return bytes;
}

function place(
  tensors: readonly LayoutTensor[],
  dataStart: number,
  alignment: number,
): { placed: PlacedTensor[]; fileBytes: number } {
  let offset = dataStart;
  const placed = tensors.map(({ name, shape, dimensions, type }): PlacedTensor => {
    const size = tensorSize(shape, type);
    if (!size.ok) throw new FaultError(ggufFaults.unwritableShape, { tensor: name, why: size.why });
    const here = offset;
    offset += padded(size.bytes, alignment);
    if (offset > SIZE_MAX - ALIGNMENT_MAX) {
      throw new FaultError(ggufFaults.unwritableSize, {
        tensor: name,
        why: 'the file is too large',
      });
    }
    return {
      name,
      shape,
      ...(dimensions && { dimensions }),
      type,
      offset: here,
      bytes: size.bytes,
    };
  });
  return { placed, fileBytes: offset };
}

/** The shape as the header has it. */
export function paddedShape({ shape, dimensions = shape.length }: LayoutTensor): number[] {
  return Array.from({ length: dimensions }, (_, at) => shape[at] ?? 1);
}

function writeTensorInfo(writer: ByteWriter, tensor: PlacedTensor, dataStart: number): void {
  writeString(writer, tensor.name);
  const shape = paddedShape(tensor);
  writeU32(writer, shape.length);
  for (const elements of shape) writeSize(writer, elements);
  writeU32(writer, blockTypes[tensor.type].id);
  // In the file, offsets count from the start of the data.
  writeSize(writer, tensor.offset - dataStart);
}

/** The metadata with one key set: an old value of it is removed, the new one goes to the end. */
export function setKey(metadata: readonly KeyValue[], entry: KeyValue): KeyValue[] {
  return [...metadata.filter(({ key }) => key !== entry.key), entry];
}

/** The metadata after `setKey` for each of `changes` in turn. */
export function mergeMetadata(
  metadata: readonly KeyValue[],
  changes: readonly KeyValue[],
): KeyValue[] {
  const merged = new Map(metadata.map((entry) => [entry.key, entry]));
  for (const change of changes) {
    // A Map keeps the position of a key that is set again, so the key is deleted first.
    merged.delete(change.key);
    merged.set(change.key, change);
  }
  return [...merged.values()];
}

/**
 * The order of tensors in a quantized file, which is that of llama-quantize: by layer (tensors outside
 * of layers first), within a layer by the bytes of the name.
 */
export function quantizedOrder<T extends { readonly name: string }>(tensors: readonly T[]): T[] {
  const encoder = new TextEncoder();
  return tensors
    .map((tensor) => ({
      tensor,
      layer: layerOf(tensor.name),
      bytes: encoder.encode(tensor.name),
    }))
    .sort((a, b) => a.layer - b.layer || Buffer.compare(a.bytes, b.bytes))
    .map(({ tensor }) => tensor);
}

// Nine digits stay below 2^31; a longer number is not a layer, but probably an attack.
const LAYER_PATTERN = /^blk\.(\d{1,9})\./;

function layerOf(name: string): number {
  const digits = LAYER_PATTERN.exec(name)?.[1];
  return digits === undefined ? -1 : Number(digits);
}
