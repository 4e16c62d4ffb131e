/**
 * Both sides of leaving a cluster. The request may be repeated, since its reply can be late or lost.
 *
 *   requestLeave ──▶ Departures.confirm on the cluster owner ──▶ a record on disk ──▶ an empty reply
 */

import { setTimeout as delay } from 'node:timers/promises';
import { reasonOf } from '../../proto/fault.ts';
import type { PeerId } from '../../proto/peer/peer-messages.ts';
import type { PeerNode } from '../adapters/network/peer-node.ts';
import type { Admission } from '../roles/membership/admission.ts';
import type { Membership } from '../roles/membership/membership.ts';

export const LEAVE_PROTOCOL = '/quantd/leave/1';

const ATTEMPT_MS = 6000;
const PAUSE_MS = 1000;
// An owner with a busy disk is worth waiting for; one that is offline is not.
const ATTEMPTS = { connected: 5, offline: 2 } as const;
// Longer than all attempts together.
const REPEAT_MS = 60_000;

/**
 * @param holder its node changes with the network key
 * @returns whether the cluster owner has confirmed
 */
export async function requestLeave(
  membership: Membership,
  holder: { readonly node: PeerNode | undefined },
  warn: (text: string) => void,
): Promise<boolean> {
  const { cluster: peer, addresses } = membership.require().state;
  const target = { peer, addresses: addresses[peer] ?? [] };
  // The owner's signed record confirms it too, and may arrive before the reply.
  const isRemoved = (): boolean => membership.roleOf(membership.self) === undefined;
  let attempts: number = ATTEMPTS.offline;
  for (let attempt = 0; attempt < attempts && !isRemoved(); attempt++) {
    const { node } = holder;
    const wasConnected = node?.addressOf(peer) !== undefined;
    try {
      const signal = AbortSignal.timeout(ATTEMPT_MS);
      if (await node?.ask(target, LEAVE_PROTOCOL, new Uint8Array(), signal)) return true;
    } catch (error) {
      warn(`the cluster owner did not reply to the request to leave: ${reasonOf(error)}`);
    }
    if (wasConnected || node?.addressOf(peer) !== undefined) attempts = ATTEMPTS.connected;
    await delay(PAUSE_MS);
  }
  return isRemoved();
}

/** The machines that have just asked to leave. They may connect to ask again, but get nothing that members get. */
export class Departures {
  readonly #membership: Membership;
  readonly #admission: Admission;
  readonly #deadlines = new Map<PeerId, number>();

  constructor(membership: Membership, admission: Admission) {
    this.#membership = membership;
    this.#admission = admission;
  }

  isRecent(peer: PeerId): boolean {
    return this.#membership.ports.wallClock() < (this.#deadlines.get(peer) ?? 0);
  }

  async confirm(peer: PeerId): Promise<Uint8Array> {
    const membership = this.#membership;
    if (membership.isOwner && membership.roleOf(peer) !== undefined)
      this.#deadlines.set(peer, membership.ports.wallClock() + REPEAT_MS);
    if (!this.isRecent(peer))
      throw new Error("that peer is not a member of this machine's cluster");
    await this.#admission.release(peer);
    return new Uint8Array();
  }
}
