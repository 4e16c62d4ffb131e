/**
 * Estimates each machine's disk usage when outputs are spread over all machines.
 *
 *   sizes + space left after the source ──▶ plan/output-placement.ts ──▶ bytes by machine
 *
 * Mirrors roles/outputs/open-assemblers.ts, except that no machine refuses.
 */

import { placeOutputs } from '../plan/output-placement.ts';
import type { PlacedWork } from './place-work.ts';
import type { EstimateRequest } from './request.ts';

interface SpreadOutputs {
  /** By machine; those that get none are absent. */
  readonly bytes: ReadonlyMap<string, number>;
  /** Bytes of outputs for which no machine has space. */
  readonly unassignedBytes: number;
}

/** @param reserveBytes what stays free where SOURCE is */
export function spreadOutputs(
  { plan, peers, space }: EstimateRequest,
  placed: Pick<PlacedWork, 'peers'>,
  reserveBytes: number,
): SpreadOutputs {
  const held = new Map(placed.peers.map(({ offer, heldBytes }) => [offer.peer, heldBytes]));
  const { freeBytes = 0, allocatedBytes = 0, otherBytes = 0 } = space ?? {};
  const own = freeBytes + allocatedBytes - otherBytes - reserveBytes;
  const spaces = peers.map(({ peer, isLocal, diskBytes }) => {
    return { peer, bytes: Math.max(0, isLocal ? own : diskBytes - (held.get(peer) ?? 0)) };
  });
  const sizes = plan.outputs.map(({ layout }) => ({ bytes: layout.fileBytes }));
  const bytes = new Map<string, number>();
  let unassignedBytes = 0;
  placeOutputs(sizes, spaces).forEach((peer, output) => {
    const size = sizes[output]?.bytes ?? 0;
    if (peer === undefined) unassignedBytes += size;
    else bytes.set(peer, (bytes.get(peer) ?? 0) + size);
  });
  return { bytes, unassignedBytes };
}
