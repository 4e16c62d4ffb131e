/**
 * Identifies a download whose bytes are used before they are verified, and stores how far its hashes have got.
 *
 * The record is deleted with any file that turns out wrong. The next run then draws a new id, which invalidates all
 * results that carry the old one (quarantine.ts).
 */

import type { Kernels, PartialFiles } from '../../ports/index.ts';
import { addChecksum, checkedBody } from '../shared/checksummed.ts';

export interface DownloadRecord {
  readonly id: string;
  /** How the files are stored. A run that stores them in another way cannot verify the bytes that were used. */
  readonly layout: string;
  readonly files: FileRecord[];
}

export interface FileRecord {
  readonly file: string;
  /** The number of segments that the file's SHA-256 has passed, and its state after them, in hex. */
  hashed: number;
  state: string;
  /** The digest of each segment that has arrived, by its offset. */
  readonly segments: Record<number, SegmentDigest>;
}

/** The digest of a SHA-256 that continues from this state. Within the file's own hash it costs no second pass. */
export interface SegmentDigest {
  readonly state: string;
  readonly digest: string;
}

export interface RecordPorts {
  readonly kernels: Pick<Kernels, 'sha256' | 'checksum'>;
  readonly drawNumber: () => number;
}

/** Continues the stored record if it has this layout. Otherwise it deletes all segments, and starts a new one. */
export async function openDownloadRecord(
  partial: PartialFiles,
  layout: string,
  { kernels, drawNumber }: RecordPorts,
): Promise<DownloadRecord> {
  const body = await checkedBody(await partial.readRecord(), kernels);
  const stored: DownloadRecord | undefined = body && JSON.parse(new TextDecoder().decode(body));
  if (stored?.layout === layout) return stored;
  for (const segment of await partial.listSegments()) await partial.deleteSegment(segment);
  const record = { id: `${drawNumber()}-${drawNumber()}`, layout, files: [] };
  await saveDownloadRecord(partial, record);
  return record;
}

export function saveDownloadRecord(partial: PartialFiles, record: DownloadRecord): Promise<void> {
  return partial.writeRecord(addChecksum([new TextEncoder().encode(JSON.stringify(record))]));
}
