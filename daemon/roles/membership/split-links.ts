/**
 * Splits the connected machines into trusted members and guests.
 *
 * Code that holds one part can neither see nor reach the other, so roles see guests only on purpose.
 */

import type { PeerId } from '../../../proto/peer/peer-messages.ts';
import type { ConnectedPeer, Links } from '../../ports/index.ts';

export function partOfLinks(links: Links, part: 'home' | 'guests'): Links {
  const isTrusted = part === 'home';
  const has = ({ role }: ConnectedPeer): boolean => (role !== 'guest') === isTrusted;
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
        hint: (from, message) => isTrusted && !isOther(from) && listener.hint?.(from, message),
      });
    },
    send: (to, message) => isOther(to) || links.send(to, message),
    addressesOf: async (peer) => (isTrusted && !isOther(peer) ? links.addressesOf(peer) : []),
    meet: (peer, addresses) => isTrusted && links.meet(peer, addresses),
    hint: (message) => isTrusted && links.hint(message),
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
