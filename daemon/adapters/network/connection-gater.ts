/**
 * Decides which peers may connect, and which protocols they may use.
 *
 * Members may always connect; non-members only while an invite is valid or just after they have left, and only for the
 * protocols meant for them; and so may a peer to which this node is sending a request.
 */

import type { MemberRole, PeerId } from '../../../proto/peer/peer-messages.ts';
import type { Access, NodeOptions } from './node-options.ts';

type GateOptions = Pick<NodeOptions, 'roleOf' | 'admitsStrangers'>;

export class Gate {
  readonly #options: GateOptions;
  readonly #asked = new Map<PeerId, number>();

  constructor(options: GateOptions) {
    this.#options = options;
  }

  roleOf(peer: PeerId): MemberRole | undefined {
    return this.#options.roleOf(peer);
  }

  admitsInbound(peer: PeerId): boolean {
    return this.roleOf(peer) !== undefined || this.#options.admitsStrangers(peer);
  }

  admitsOutbound(peer: PeerId): boolean {
    return this.roleOf(peer) !== undefined || this.#asked.has(peer);
  }

  /** Whether a peer may stay connected, whichever side has dialled. */
  admits(peer: PeerId): boolean {
    return this.admitsInbound(peer) || this.admitsOutbound(peer);
  }

  mayUse(peer: PeerId, access: Access): boolean {
    return access === 'members' ? this.roleOf(peer) !== undefined : this.admitsInbound(peer);
  }

  /** Lets this node connect to the peer until the returned function is called. */
  asking(peer: PeerId): () => void {
    this.#asked.set(peer, (this.#asked.get(peer) ?? 0) + 1);
    return () => {
      const left = (this.#asked.get(peer) ?? 1) - 1;
      if (left > 0) this.#asked.set(peer, left);
      else this.#asked.delete(peer);
    };
  }
}
