/**
 * Members send each other their addresses, so that a machine that moves is found again.
 *
 *   connected, networks that change ──▶ own addresses ──▶ the other stores them
 *   the coordinator does not answer ──▶ mDNS looks for it in the local network
 *
 * Routers give new addresses, and another program may have taken the port.
 */

import type { PeerId, PeerMessage } from '../../proto/peer/peer-messages.ts';
import type { PeerNode } from '../adapters/network/peer-node.ts';
import { plainAddress } from '../core/membership/address.ts';
import { TOKEN_ADDRESSES_MAX } from '../core/membership/token.ts';
import type { Links } from '../ports/index.ts';
import type { Membership } from '../roles/membership/membership.ts';
import { hostOf, isLoopback, isPrivate } from './listen-addresses.ts';

interface AddressBookOptions {
  readonly membership: Membership;
  readonly network: Links;
  readonly node: () => Pick<PeerNode, 'addressOf' | 'calledAt' | 'seek' | 'endSeeking'> | undefined;
  /** This machine's addresses, most likely first. */
  readonly own: () => readonly string[];
  readonly onTrouble: (error: unknown) => void;
}

export class AddressBook {
  readonly #options: AddressBookOptions;
  readonly #stopListening: () => void;
  #told = '';

  constructor(options: AddressBookOptions) {
    this.#options = options;
    this.#stopListening = options.network.listen({
      connected: ({ peer }) => {
        this.#send(peer);
        this.#learn(peer, []);
        if (peer === options.membership.state?.cluster) options.node()?.endSeeking();
      },
      message: ({ peer }, message) => this.#hear(peer, message),
    });
  }

  close(): void {
    this.#stopListening();
  }

  /** Called after a look at this machine's networks: sends changed addresses to everybody. */
  refresh(): void {
    if (this.#options.own().join() === this.#told) return;
    for (const { peer } of this.#options.network.peers()) this.#send(peer);
  }

  /** If the coordinator was in a local network, mDNS looks for its new address there. */
  unreachable(peer: PeerId): void {
    const { membership, node } = this.#options;
    if (peer !== membership.state?.cluster || membership.isGuest) return;
    const known = membership.state.addresses[peer] ?? [];
    if (known.some((address) => isPrivate(hostOf(address)))) node()?.seek();
  }

  #send(to: PeerId): void {
    const { membership, network, own } = this.#options;
    const addresses = own();
    this.#told = addresses.join();
    network.send(to, { kind: 'meet', peer: membership.self, addresses });
  }

  #hear(from: PeerId, message: PeerMessage): void {
    // A guest dials only the addresses in its user's token.
    if (this.#options.membership.isGuest) return;
    // Addresses of other machines come from the coordinator of a run, and are for that run alone.
    if (message.kind === 'meet' && message.peer === from) this.#learn(from, message.addresses);
  }

  /** The address that has just worked comes first: the peer itself may not know it. */
  #learn(peer: PeerId, told: readonly string[]): void {
    const node = this.#options.node();
    const isNear = isLoopback(node?.addressOf(peer) ?? '');
    const addresses = [node?.calledAt(peer) ?? '', ...told.slice(0, TOKEN_ADDRESSES_MAX)]
      .map(plainAddress)
      .filter((address) => address !== undefined)
      // A loopback address leads to the peer only if it runs on this machine.
      .filter((address) => isNear || !isLoopback(address));
    if (addresses.length === 0) return;
    this.#options.membership.learnAddresses(peer, addresses).catch(this.#options.onTrouble);
  }
}
