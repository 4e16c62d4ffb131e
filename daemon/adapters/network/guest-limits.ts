/**
 * Limits the resources that guests can use, so that trusted members can always connect.
 *
 * A guest invite may be posted in a forum, so everything that uses the guest key is counted separately.
 */

import type { Connection, Libp2p } from '@libp2p/interface';
import type { PeerId } from '../../../proto/peer/peer-messages.ts';
import { Semaphore } from '../../util/semaphore.ts';
import type { NodeOptions } from './node-options.ts';

/** In addition to the connections of trusted members. */
export const GUEST_CONNECTIONS_MAX = 32;
const OWNER_CONNECTIONS_MAX = 16;
/** Machines with the guests' key that have not joined yet. */
const JOINERS_MAX = 8;

/** Blocks that are read for guests and not sent yet: per invite, and in total. */
const OWNER_BYTES_MAX: number = 8 * 1024 * 1024;
const GUEST_BYTES_MAX: number = 64 * 1024 * 1024;

type OwnerOf = NonNullable<NodeOptions['ownerOf']>;

/** Closes each new guest connection above the limit. */
export function limitGuests(
  libp2p: Libp2p,
  ownerOf: OwnerOf,
  hasGuestKey: (connection: Connection) => boolean,
): void {
  libp2p.addEventListener('connection:open', ({ detail: connection }) => {
    if (!hasGuestKey(connection)) return;
    const owners = [...new Set([...libp2p.getConnections(), connection])]
      .filter((each) => each.status === 'open' && hasGuestKey(each))
      .map(({ remotePeer }) => ownerOf(remotePeer.toString()));
    const owner = ownerOf(connection.remotePeer.toString());
    const most = owner === undefined ? JOINERS_MAX : OWNER_CONNECTIONS_MAX;
    const isFull =
      owners.length > GUEST_CONNECTIONS_MAX ||
      owners.filter((each) => each === owner).length > most;
    if (isFull) connection.abort(new Error('the guest limit is reached'));
  });
}

/** Memory for the blocks that guests ask for, so that one that does not read blocks only guests of the same invite. */
export class GuestBudget {
  readonly #ownerOf: OwnerOf | undefined;
  readonly #all = new Semaphore(GUEST_BYTES_MAX);
  readonly #owners = new Map<string, Semaphore>();

  constructor(ownerOf: OwnerOf | undefined) {
    this.#ownerOf = ownerOf;
  }

  /** As Semaphore.take; undefined for a trusted member. */
  take(peer: PeerId, bytes: number): Promise<() => void> | undefined {
    const owner = this.#ownerOf?.(peer);
    if (owner === undefined) return undefined;
    const semaphore = this.#owners.getOrInsertComputed(owner, () => new Semaphore(OWNER_BYTES_MAX));
    return semaphore.take(bytes).then(async (own) => {
      const all = await this.#all.take(bytes);
      return () => {
        all();
        own();
      };
    });
  }
}
