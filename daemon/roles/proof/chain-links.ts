/** Continues the SHA-256 of a file over one piece, on the machine that stores it or on this one. */

import { mostOf } from '../../../proto/peer/peer-codec.ts';
import {
  DIGEST_BYTES,
  type PeerId,
  type PieceRange,
  type RunId,
  SHA256_STATE_BYTES,
} from '../../../proto/peer/peer-messages.ts';
import type { Sha256 } from '../../core/ids/unit-id.ts';
import type { FragmentStore, Network, PieceDigests } from '../../ports/index.ts';
import {
  type ChainLink,
  digestAt,
  fragmentSizes,
  type PieceHasher,
  type PiecePlace,
} from './origin-pieces.ts';

interface Holder {
  readonly network: Pick<Network, 'pull'>;
  readonly run: RunId;
  readonly holder: PeerId;
}

export interface LocalHasher {
  readonly run: RunId;
  readonly store: FragmentStore;
  readonly hasher: Pick<PieceHasher, 'sha256Pieces'>;
  readonly sha256: Sha256;
}

/** @throws FaultError if the machine is offline, or does not have the piece */
export async function pullChainLink(
  { network, run, holder }: Holder,
  { fileDigest, offset, bytes: pieceBytes }: PiecePlace,
  state: Uint8Array,
  signal: AbortSignal,
): Promise<ChainLink> {
  const count = fragmentSizes(pieceBytes).length;
  const into = new Uint8Array(SHA256_STATE_BYTES + count * DIGEST_BYTES);
  const place = { fileDigest, offset, pieceBytes, state, bytes: into.length };
  await network.pull([holder], { kind: 'chain', run, ...place }, into, { signal });
  const fragments = into.subarray(SHA256_STATE_BYTES);
  return {
    state: into.subarray(0, SHA256_STATE_BYTES),
    fragments: Array.from({ length: count }, (_, index) => digestAt(fragments, index)),
  };
}

/** The addon hashes only files, so the bytes pass through a temporary one with this name. */
export async function continueHash(
  { store, run, hasher, sha256 }: LocalHasher,
  name: string,
  bytes: Uint8Array,
  state: Uint8Array,
): Promise<PieceDigests> {
  const key = sha256(new TextEncoder().encode(name)).toHex();
  await store.put(run, key, bytes);
  try {
    const job = { path: store.path(run, key), offset: 0, pieces: fragmentSizes(bytes.length) };
    return await hasher.sha256Pieces({ ...job, chain: state });
  } finally {
    await store.remove(run, key);
  }
}

/** Splits the pieces of a file into lists that each fit in a message. */
export function listBatches(pieces: readonly PieceRange[]): PieceRange[][] {
  const most = Math.min(mostOf('PiecesVoid', 'pieces'), mostOf('Download', 'pieces'));
  return Array.from({ length: Math.ceil(pieces.length / most) }, (_, at) =>
    pieces.slice(at * most, (at + 1) * most).map(({ offset, bytes }) => ({ offset, bytes })),
  );
}
