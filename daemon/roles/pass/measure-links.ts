/** Follows the links of a pass: the order in which weights use them, and their speeds. */

import type { PeerId, StageLease } from '../../../proto/peer/peer-messages.ts';
import type { ConnectedPeer, LinkSpeed, Network } from '../../ports/index.ts';
import { Deferred } from '../../util/deferred.ts';
import { Semaphore } from '../../util/semaphore.ts';

const WHOLE_LINK = 100;

/**
 * Lets the stages pull their weights in the order of their leases, which is that of the layers. If all shared the
 * coordinator's link, none could begin before the last had its weights.
 */
export class SendOrder {
  readonly #network: Network | undefined;
  readonly #link = new Semaphore(WHOLE_LINK);
  readonly #turns = new Map<string, Promise<() => void>>();

  constructor(network: Network | undefined) {
    this.#network = network;
  }

  /** Call this when the machines have dropped their weights. */
  clear(): void {
    this.#turns.clear();
  }

  /** Resolves when the lease may be sent, with the function to call when its machine has most of the weights. */
  async wait(to: ConnectedPeer, lease: StageLease, signal: AbortSignal): Promise<() => void> {
    const key = `${to.peer} ${lease.from}`;
    const speeds = this.#network?.peers().map(({ link }) => link().toBytesPerSecond) ?? [];
    // A slow link leaves room for others.
    const share = Math.ceil((WHOLE_LINK * to.link().toBytesPerSecond) / Math.max(1, ...speeds));
    const turn = this.#turns.get(key) ?? this.#link.take(share).then(atMostOnce);
    this.#turns.set(key, turn);
    const began = new Deferred<() => void>(signal);
    void turn.then((end) => (signal.aborted ? end() : began.resolve(end)));
    return await began.promise;
  }
}

function atMostOnce(call: () => void): () => void {
  const waiting = [call];
  return () => waiting.pop()?.();
}

// Tracks the connections to machines on other networks, and the speeds that a measurement assumes for them.

// Smaller changes are normal on a network, and moving layers costs time.
const OTHER_TIMES = 2;

export class FarLinks {
  readonly #links = new Map<PeerId, { readonly now: () => LinkSpeed; reported: LinkSpeed }>();

  joined({ peer, link, isFar }: ConnectedPeer): void {
    // The machine may have been on another network before.
    this.#links.delete(peer);
    if (isFar) this.#links.set(peer, { now: link, reported: link() });
  }

  /** Connections whose speed now differs substantially from the one last reported. */
  changed(): { readonly peer: PeerId; readonly link: LinkSpeed }[] {
    return [...this.#links].flatMap(([peer, known]) => {
      const link = known.now();
      if (!isOther(link, known.reported)) return [];
      known.reported = link;
      return [{ peer, link }];
    });
  }
}

function isOther(one: LinkSpeed, other: LinkSpeed): boolean {
  const times = [
    one.toBytesPerSecond / other.toBytesPerSecond,
    one.fromBytesPerSecond / other.fromBytesPerSecond,
  ];
  return times.some((ratio) => Math.max(ratio, 1 / ratio) >= OTHER_TIMES);
}
