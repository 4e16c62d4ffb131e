/**
 * Gives the roles one stable Links object, whichever libp2p node is behind it.
 *
 *   node of the old key ──▶ disconnected … ──▶ node of the new key ──▶ connected …
 *
 * Listeners and providers survive a change of the network key; they only see peers disconnect
 * and connect again.
 */

import { FaultError } from '../../../proto/fault.ts';
import type { PeerId, PeerMessage, SumsHeld } from '../../../proto/peer/peer-messages.ts';
import { clusterFaults } from '../../core/membership/faults.ts';
import type { BlobProvider, ConnectedPeer, Links, NetworkListener } from '../../ports/index.ts';

export class StableNetwork implements Links {
  readonly self: PeerId;
  #current: Links | undefined;
  // Each with the function that detaches it from the current node.
  readonly #listeners = new Map<{ readonly listener: NetworkListener }, () => void>();
  readonly #providers = new Map<{ readonly provider: BlobProvider }, () => void>();

  constructor(self: PeerId) {
    this.self = self;
  }

  /** Replaces the node, or removes it. */
  use(next: Links | undefined): void {
    const gone = this.peers();
    for (const stop of [...this.#listeners.values(), ...this.#providers.values()]) stop();
    this.#current = next;
    for (const own of [...this.#listeners.keys()]) {
      for (const { peer } of gone) own.listener.disconnected?.(peer);
      // A listener may have detached itself during the call.
      if (this.#listeners.has(own)) this.#listeners.set(own, this.#attach(own.listener));
    }
    for (const own of this.#providers.keys()) {
      this.#providers.set(own, next?.serve(own.provider) ?? (() => undefined));
    }
  }

  peers(): readonly ConnectedPeer[] {
    return this.#current?.peers() ?? [];
  }

  listen(listener: NetworkListener): () => void {
    // An object of its own, so that the same listener can be added twice.
    const own = { listener };
    this.#listeners.set(own, () => undefined);
    this.#listeners.set(own, this.#attach(listener));
    return () => {
      this.#listeners.get(own)?.();
      this.#listeners.delete(own);
    };
  }

  send(to: PeerId, message: PeerMessage): void {
    this.#current?.send(to, message);
  }

  async addressesOf(peer: PeerId): Promise<readonly string[]> {
    return (await this.#current?.addressesOf(peer)) ?? [];
  }

  meet(peer: PeerId, addresses: readonly string[]): void {
    this.#current?.meet(peer, addresses);
  }

  hint(message: SumsHeld): void {
    this.#current?.hint(message);
  }

  async pull(...pulled: Parameters<Links['pull']>): Promise<void> {
    if (this.#current === undefined) throw new FaultError(clusterFaults.noCluster);
    await this.#current.pull(...pulled);
  }

  serve(provider: BlobProvider): () => void {
    const own = { provider };
    this.#providers.set(own, this.#current?.serve(provider) ?? (() => undefined));
    return () => {
      this.#providers.get(own)?.();
      this.#providers.delete(own);
    };
  }

  #attach(listener: NetworkListener): () => void {
    return this.#current?.listen(listener) ?? (() => undefined);
  }
}
