/**
 * Part of links: divides the connected machines into the home and its guests.
 *
 * Whoever has one part can neither see nor reach the other, so a role that is not written for guests has none.
 */

import type { PeerId } from '../../../proto/peer/peer-messages.ts';
import type { ConnectedPeer, Links } from '../../ports/index.ts';

export function partOfLinks(links: Links, part: 'home' | 'guests'): Links {
  const isHome = part === 'home';
  const has = ({ role }: ConnectedPeer): boolean => (role !== 'guest') === isHome;
  const isOther = (id: PeerId): boolean =>
    links.peers().some((each) => each.peer === id && !has(each));
  return {
    self: links.self,
    peers: () => links.peers().filter(has),
    listen: (listener) => {
      const known = new Set<PeerId>();
      return links.listen({
        connected: (peer) => has(peer) && known.add(peer.peer) && listener.connected?.(peer),
        disconnected: (peer) => known.delete(peer) && listener.disconnected?.(peer),
        message: (from, message) => has(from) && listener.message?.(from, message),
        hint: (from, message) => isHome && !isOther(from) && listener.hint?.(from, message),
      });
    },
    send: (to, message) => isOther(to) || links.send(to, message),
    addressesOf: async (peer) => (isHome && !isOther(peer) ? links.addressesOf(peer) : []),
    meet: (peer, addresses) => isHome && links.meet(peer, addresses),
    hint: (message) => isHome && links.hint(message),
    pull: (sources, ...rest) =>
      links.pull(
        sources.filter((peer) => !isOther(peer)),
        ...rest,
      ),
    serve: (provider) =>
      links.serve({
        read: async (to, ...wanted) => (has(to) ? provider.read(to, ...wanted) : undefined),
        sent: (...sent) => provider.sent?.(...sent),
      }),
  };
}
