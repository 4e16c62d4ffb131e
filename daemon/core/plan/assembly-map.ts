/**
 * Encodes what another machine needs to know to assemble an output.
 *
 *   PlannedOutput ──▶ assemblyMap ──▶ bytes, by digest ──▶ readAssemblyMap ──▶ MappedOutput
 *
 *   map   header (as many bytes as the message says) · for each extent, by its offset:
 *         offset (u64) · bytes (u64) · unit id (32)                       little endian
 *
 * A received map is untrusted: its extents must be in order and inside the file, and the id must match the
 * header, the length and the units, so that one id cannot mean different bytes on two machines.
 */

import type { Assemble } from '../../../proto/peer/peer-messages.ts';
import type { GgufLayout } from '../gguf/layout.ts';
import { outputId, type Sha256, type UnitId } from '../ids/unit-id.ts';
import { type OutputExtents, outputExtents } from './extent-list.ts';
import type { OutputExtent } from './plan.ts';

/** Everything that an assembler needs to know about an output. */
export interface MappedOutput {
  readonly file: string;
  readonly layout: Pick<GgufLayout, 'header' | 'fileBytes'>;
  readonly extents: OutputExtents<Pick<OutputExtent, 'unit' | 'offset' | 'bytes'>>;
  /** Outputs with equal ids have equal headers, and equal extents at equal offsets. */
  readonly id: Uint8Array;
  /** As PlannedOutput.arithmetic. */
  readonly arithmetic?: string;
  /** As PlannedOutput.draft. */
  readonly draft?: Uint8Array | undefined;
}

const UNIT_BYTES = 32;
const RUN_BYTES = 8 + 8 + UNIT_BYTES;

/** Length of the map of an output with this header and this many extents. */
export function assemblyMapBytes(headerBytes: number, extentCount: number): number {
  return headerBytes + extentCount * RUN_BYTES;
}

export function assemblyMap({ layout, extents }: MappedOutput): Uint8Array {
  const { header } = layout;
  const bytes = new Uint8Array(assemblyMapBytes(header.length, extents.length));
  const view = new DataView(bytes.buffer);
  bytes.set(header);
  let at = header.length;
  for (const extent of extents) {
    view.setBigUint64(at, BigInt(extent.offset), true);
    view.setBigUint64(at + 8, BigInt(extent.bytes), true);
    bytes.set(Uint8Array.fromHex(extent.unit), at + 16);
    at += RUN_BYTES;
  }
  return bytes;
}

/** An invalid map; its sender is broken or hostile. */
export class BadAssembly extends Error {
  override readonly name = 'BadAssembly';
}

/**
 * The output that a message asks for, of the bytes that its digest names.
 * @throws BadAssembly if extents overlap or lie outside the file, or the id does not match
 */
export function readAssemblyMap(claim: Assemble, bytes: Uint8Array, sha256: Sha256): MappedOutput {
  const { fileBytes, headerBytes, extentCount, arithmetic, draft } = claim;
  demand(headerBytes <= fileBytes, 'the header extends past the end of the file');
  demand(bytes.length === assemblyMapBytes(headerBytes, extentCount), 'a map of the wrong length');
  const header = bytes.slice(0, headerBytes);
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  let end = headerBytes;
  const extents = Array.from({ length: extentCount }, (_, index) => {
    const at = headerBytes + index * RUN_BYTES;
    const offset = size(view.getBigUint64(at, true));
    const length = size(view.getBigUint64(at + 8, true));
    demand(offset >= end && length >= 1, `extent ${index} overlaps the preceding data`);
    demand(length <= fileBytes - offset, `extent ${index} extends past the end of the file`);
    end = offset + length;
    const unit = bytes.subarray(at + 16, at + RUN_BYTES).toHex() as UnitId;
    return { unit, offset, bytes: length };
  });
  const id = outputId(sha256, header, fileBytes, extents);
  demand(id.toHex() === claim.id.toHex(), 'the id of another output');
  const { file } = claim.output;
  const mapped = { file, layout: { header, fileBytes }, extents: outputExtents(extents), id };
  return { ...mapped, ...(arithmetic && { arithmetic }), ...(draft && { draft }) };
}

function size(value: bigint): number {
  demand(value <= BigInt(Number.MAX_SAFE_INTEGER), 'an offset that is out of range');
  return Number(value);
}

function demand(isTrue: boolean, why: string): void {
  if (!isTrue) throw new BadAssembly(`invalid output: ${why}`);
}
