/** Sends a machine the addresses of another whose bytes it needs. */

import type { PeerId } from '../../../proto/peer/peer-messages.ts';
import type { ConnectedPeer, Links } from '../../ports/index.ts';

/** Once for each pair of connections: after a new one, either machine may be elsewhere. */
const met = new WeakMap<ConnectedPeer, WeakSet<ConnectedPeer>>();

export function introduce(network: Links, to: PeerId, peer: PeerId): void {
  const [one, other] = [to, peer].map((id) => network.peers().find((each) => each.peer === id));
  if (one === undefined || other === undefined || one === other || met.get(one)?.has(other)) return;
  met.set(one, (met.get(one) ?? new WeakSet()).add(other));
  // Never rejects; a machine without the addresses pulls the bytes through this one.
  void network.addressesOf(peer).then((addresses) => {
    if (addresses.length > 0) network.send(to, { kind: 'meet', peer, addresses });
  });
}
