/**
 * Guest places: limits what guests can take of a node, so that the home always gets in.
 *
 * A link for guests may stand in a forum, so all that comes with their key is counted apart.
 */

import type { Connection, Libp2p } from '@libp2p/interface';
import type { PeerId } from '../../../proto/peer/peer-messages.ts';
import { Semaphore } from '../../util/semaphore.ts';
import type { NodeOptions } from './node-options.ts';

/** Beside the connections of the home. */
export const GUEST_CONNECTIONS_MAX = 32;
const OWNER_CONNECTIONS_MAX = 16;
/** Machines with the guests' key that have not joined yet. */
const JOINERS_MAX = 8;

/** Blocks that are read for guests and not sent yet: of one owner, and of all. */
const OWNER_BYTES_MAX: number = 8 * 1024 * 1024;
const GUEST_BYTES_MAX: number = 64 * 1024 * 1024;

type OwnerOf = NonNullable<NodeOptions['ownerOf']>;

/** Ends each new connection of a guest that has no place. */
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

/** Memory for the blocks that guests ask for, so that one that does not read holds up only its own. */
export class GuestBudget {
  readonly #ownerOf: OwnerOf | undefined;
  readonly #all = new Semaphore(GUEST_BYTES_MAX);
  readonly #owners = new Map<string, Semaphore>();

  constructor(ownerOf: OwnerOf | undefined) {
    this.#ownerOf = ownerOf;
  }

  /** As Credit.take; undefined for a machine of the home. */
  take(peer: PeerId, bytes: number): Promise<() => void> | undefined {
    const owner = this.#ownerOf?.(peer);
    if (owner === undefined) return undefined;
    const semaphore = this.#owners.get(owner) ?? new Semaphore(OWNER_BYTES_MAX);
    this.#owners.set(owner, semaphore);
    return semaphore.take(bytes).then(async (own) => {
      const all = await this.#all.take(bytes);
      return () => {
        all();
        own();
      };
    });
  }
}
