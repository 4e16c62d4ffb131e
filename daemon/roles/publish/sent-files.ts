/**
 * Makes files ready to be sent. A local file can afterwards be read only with the bytes that were hashed.
 *
 *   ReleaseFile ──▶ its SHA-256, and a digest of each piece ──▶ SentFile, whose reads check those
 *
 * A hub's storage may join the parts of an upload without hashing them, and would then serve other bytes under
 * the file's SHA-256 for good.
 */

import type { PublishFile } from '../../../proto/events/publish-plan.ts';
import { FaultError } from '../../../proto/fault.ts';
import type { LockedOutput } from '../../../proto/formats/lockfile.ts';
import type { Sha256 } from '../../core/ids/unit-id.ts';
import type { SentFile } from '../../ports/index.ts';
import type { ReleaseFile } from '../../ports/release.ts';
import { hashPieces } from '../release/hash-pieces.ts';
import { publishFaults } from '../release/publish-faults.ts';
import type { RemoteFile } from '../release/remote-outputs.ts';
import { withHeader } from '../release/stored-headers.ts';

// As much as an upload reads at a time. The digests of a terabyte then take 64 MB.
const PIECE_BYTES: number = 256 * 1024;
const DIGEST_BYTES = 16;

export type PlannedFile = SentFile & Pick<PublishFile, 'state'>;

interface Context {
  readonly sha256: Sha256;
  readonly onBytes: (bytes: number) => void;
  readonly signal: AbortSignal;
}

export async function hashedFile(
  file: string,
  opened: ReleaseFile,
  { sha256, ...context }: Context,
): Promise<SentFile> {
  const { bytes } = opened;
  const digests = new Uint8Array(Math.ceil(bytes / PIECE_BYTES) * DIGEST_BYTES);
  let filled = 0;
  const onPieces = (_: unknown, found: readonly Uint8Array[]): void => {
    for (const digest of found)
      digests.set(digest.subarray(0, DIGEST_BYTES), DIGEST_BYTES * filled++);
  };
  const whole = await hashPieces(opened, piecesOf(bytes), { ...context, onPieces });
  const read: SentFile['read'] = async (offset, into, signal) => {
    const end = offset + into.length;
    for (let index = Math.floor(offset / PIECE_BYTES); index * PIECE_BYTES < end; index++) {
      const start = index * PIECE_BYTES;
      const piece = new Uint8Array(Math.min(PIECE_BYTES, bytes - start));
      await opened.read(start, piece, signal);
      const expected = digests.subarray(index * DIGEST_BYTES, (index + 1) * DIGEST_BYTES);
      if (!sha256(piece).toHex().startsWith(expected.toHex())) {
        throw new FaultError(publishFaults.changed, { file, byte: start });
      }
      into.set(
        piece.subarray(Math.max(0, offset - start), end - start),
        Math.max(0, start - offset),
      );
    }
  };
  return { file, bytes, sha256: whole.toHex(), read, isUnchanged: opened.isUnchanged };
}

function* piecesOf(bytes: number): Generator<{ bytes: number }> {
  for (let at = 0; at < bytes; at += PIECE_BYTES)
    yield { bytes: Math.min(PIECE_BYTES, bytes - at) };
}

export function memoryFile(file: string, content: Uint8Array, sha256: Sha256): SentFile {
  return {
    file,
    bytes: content.length,
    sha256: sha256(content).toHex(),
    read: async (offset, into) => into.set(content.subarray(offset, offset + into.length)),
  };
}

/** The upload hashes such a file on its way. */
export function remoteFile({ output, reader }: RemoteFile): SentFile {
  const { file, bytes, sha256, machine } = output;
  const unasked = new AbortController().signal;
  const read: SentFile['read'] = (offset, into, signal = unasked) =>
    reader.read(offset, into, signal);
  return { file, bytes, sha256, machine, read };
}

/**
 * An output that is only in the repository. The upload hashes it on its way, if it has a new header.
 * @param earlier undefined if only the storage has it
 * @param header undefined if the repository has the whole file
 */
export function hubFile(
  { file, bytes, sha256 }: LockedOutput,
  earlier: ReleaseFile | undefined,
  header: Uint8Array | undefined,
): SentFile {
  const sent = { file, bytes, sha256, machine: 'the hub' };
  const lost = new FaultError(publishFaults.notReceived, { file, why: 'the storage has lost it' });
  if (earlier === undefined) return { ...sent, read: () => Promise.reject(lost) };
  if (header === undefined) return { ...sent, read: earlier.read };
  const read = withHeader(header, bytes, earlier);
  return { ...sent, hasEarlierForm: true, newHeader: header, read };
}

/** Reads one byte more than the limit, which shows that a file is too large. */
export async function readSmall(sent: SentFile, bytesMax: number): Promise<Uint8Array> {
  const bytes = new Uint8Array(Math.min(sent.bytes, bytesMax + 1));
  await sent.read(0, bytes);
  return bytes;
}
