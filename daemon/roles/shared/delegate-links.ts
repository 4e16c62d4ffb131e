/** Copies the methods of links into a plain object, in which a wrapper can replace some of them. */

import type { Links } from '../../ports/index.ts';

export function delegateLinks(links: Links): Links {
  return {
    self: links.self,
    peers: () => links.peers(),
    listen: (listener) => links.listen(listener),
    send: (to, message) => links.send(to, message),
    addressesOf: (peer) => links.addressesOf(peer),
    meet: (peer, addresses) => links.meet(peer, addresses),
    hint: (message) => links.hint(message),
    pull: (...pulled) => links.pull(...pulled),
    serve: (provider) => links.serve(provider),
  };
}
