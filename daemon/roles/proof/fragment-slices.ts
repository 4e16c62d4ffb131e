/**
 * Transfers a few rows of a fragment that a worker keeps. A search samples rows of every tensor, and the whole fragments
 * of those can be most of a model.
 *
 *   fragment ──▶ checked by its keeper, against the coordinator's digest ──▶ the slice and its SHA-256 ──▶ checked on arrival
 */

import { joinBytes } from '../../../proto/encoding/bytes.ts';
import { DIGEST_BYTES, type PeerId, type SliceBlob } from '../../../proto/peer/peer-messages.ts';
import type { Sha256 } from '../../core/ids/unit-id.ts';
import type { FragmentStore, Kernels, Network } from '../../ports/index.ts';

interface KeeperPorts {
  readonly store: Pick<FragmentStore, 'readPart'>;
  readonly kernels: Pick<Kernels, 'sha256'>;
  readonly sha256: Sha256;
}

/** @returns undefined if the fragment is missing or damaged, or does not contain the slice */
export async function readSlice(
  { store, kernels, sha256 }: KeeperPorts,
  { run, bytes, key, fragmentOffset, fragmentBytes, fragmentDigest, start }: SliceBlob,
): Promise<Uint8Array | undefined> {
  const end = start + bytes - DIGEST_BYTES;
  if (end > fragmentBytes) return undefined;
  const fragment = new Uint8Array(fragmentBytes);
  if (!(await store.readPart(run, key.toHex(), fragmentOffset, fragment))) return undefined;
  const slice = fragment.subarray(start, end);
  // Hashed before the check, so that a bit that flips in between fails one of the two.
  const digest = sha256(slice);
  if ((await kernels.sha256(fragment)).toHex() !== fragmentDigest.toHex()) return undefined;
  return joinBytes([digest, slice]);
}

/** @throws if the keeper cannot deliver the slice intact */
export async function pullSlice(
  { network, sha256 }: { readonly network: Pick<Network, 'pull'>; readonly sha256: Sha256 },
  keeper: PeerId,
  wanted: Omit<SliceBlob, 'kind' | 'bytes'>,
  length: number,
  signal: AbortSignal,
): Promise<Uint8Array> {
  const reply = new Uint8Array(DIGEST_BYTES + length);
  await network.pull([keeper], { ...wanted, kind: 'slice', bytes: reply.length }, reply, {
    signal,
  });
  const slice = reply.subarray(DIGEST_BYTES);
  if (sha256(slice).toHex() !== reply.subarray(0, DIGEST_BYTES).toHex())
    throw new Error('a slice does not match its digest');
  return slice;
}
