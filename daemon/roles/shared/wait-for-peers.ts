/**
 * Waits for machines that are still connecting, and returns those that are connected.
 *
 *   peers ──▶ waitForPeers ──▶ connected ones; a daemon that has just started is still dialling the others
 */

import type { PeerId } from '../../../proto/peer/peer-messages.ts';
import type { Clock, Network } from '../../ports/index.ts';

interface UntilHerePorts {
  readonly network: Pick<Network, 'peers'>;
  readonly clock: Pick<Clock, 'after'>;
}

export const CONNECT_MS_MAX = 5000;
const LOOK_MS = 250;

/** Resolves when all of them are connected, or after five seconds. */
export async function waitForPeers(
  wanted: readonly PeerId[],
  { network, clock }: UntilHerePorts,
  signal: AbortSignal | undefined,
): Promise<ReadonlySet<PeerId>> {
  for (let waitedMs = 0; ; waitedMs += LOOK_MS) {
    const connected = new Set(network.peers().map(({ peer }) => peer));
    const here = wanted.filter((peer) => connected.has(peer));
    if (here.length === wanted.length || waitedMs >= CONNECT_MS_MAX) return new Set(here);
    signal?.throwIfAborted();
    await new Promise<void>((resolve) => clock.after(LOOK_MS, resolve));
  }
}
