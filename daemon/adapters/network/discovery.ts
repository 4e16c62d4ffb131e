/**
 * Finds members in the local network by mDNS.
 *
 *   discovery   for a machine that others may find: it announces itself, and listens for the others
 *   Seeker      for a machine that accepts no connections and whose coordinator has moved: it only asks,
 *               and has a socket only meanwhile
 */

import type { Socket } from 'node:dgram';
import { subscribe } from 'node:diagnostics_channel';
import { networkInterfaces } from 'node:os';
import { type PeerInfo, start, stop } from '@libp2p/interface';
import { type MulticastDNSComponents, mdns } from '@libp2p/mdns';
import type { PeerId } from '../../../proto/peer/peer-messages.ts';
import { chooseMulticastAddress } from '../system/lan-interfaces.ts';
import { system } from '../system/system.ts';

/** Called each time that mDNS reports a peer; libp2p itself reports only the first time. */
export type Discovered = (peer: PeerId, addresses: readonly string[]) => void;

type Discovery = ReturnType<ReturnType<typeof mdns>>;

const MDNS_PORT = 5353;

// libp2p has no option for the interface, and does not expose its socket.
if (system.needsMulticastInterface) {
  subscribe('udp.socket', (message) => sendMdnsThroughLan((message as { socket: Socket }).socket));
}

/** The library chooses the default interface whenever the machine gets an address; this replaces that choice. */
function sendMdnsThroughLan(socket: Socket): void {
  const setInterface = socket.setMulticastInterface.bind(socket);
  socket.setMulticastInterface = (chosen) => {
    const isMdns = socket.address().port === MDNS_PORT;
    setInterface((isMdns ? chooseMulticastAddress(networkInterfaces()) : undefined) ?? chosen);
  };
}

export function discovery(
  serviceTag: string,
  discovered: Discovered,
  broadcast = true,
): (components: MulticastDNSComponents) => Discovery {
  return (components) => {
    const found = mdns({ serviceTag, broadcast })(components);
    found.addEventListener('peer', ({ detail }: CustomEvent<PeerInfo>) =>
      discovered(detail.id.toString(), detail.multiaddrs.map(String)),
    );
    return found;
  };
}

export class Seeker {
  readonly #make: () => Discovery;
  #running: Discovery | undefined;

  constructor(components: MulticastDNSComponents, serviceTag: string, discovered: Discovered) {
    this.#make = () => discovery(serviceTag, discovered, false)(components);
  }

  begin(): void {
    if (this.#running !== undefined) return;
    this.#running = this.#make();
    // Without a network there is nothing to ask; the caller tries again.
    start(this.#running).catch(() => this.end());
  }

  end(): void {
    const running = this.#running;
    this.#running = undefined;
    if (running !== undefined) void stop(running).catch(() => undefined);
  }
}
