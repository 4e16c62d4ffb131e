/**
 * Tracks the addresses on which this machine listens, and those that it advertises to others.
 *
 *   --lan, --listen, --announce, current interfaces ──▶ Reach ──▶ a node that listens, addresses
 *
 * Laptops change networks and routers give new addresses, so the interfaces are read each time.
 */

import { networkInterfaces } from 'node:os';
import { FaultError } from '../../proto/fault.ts';
import { readPeerPort, writePeerPort } from '../adapters/disk/cluster-store.ts';
import type { PeerNode } from '../adapters/network/peer-node.ts';
import { isDhtAddress, plainAddress } from '../core/membership/address.ts';
import { TOKEN_ADDRESSES_MAX } from '../core/membership/token.ts';
import type { OpenPort } from './cluster-node.ts';
import { hostOf, isLoopback, likeliestFirst, listenAddresses } from './listen-addresses.ts';

export interface Peering {
  /** up: starts a cluster if there is none; join: waits until a command says which one to join. */
  readonly begins: 'up' | 'join';
  readonly lan: boolean;
  /** Whether `lan` may start without a network, on the loopback address. */
  readonly waitsForLan: boolean;
  /** Whether the data directory is a copy: then key and cluster belong to another machine. */
  readonly hasNewIdentity: boolean;
  /** Multiaddrs. */
  readonly listen: readonly string[];
  /** Further addresses for others: ports that a container, a router or WSL forwards. */
  readonly announce: readonly string[];
  /** How to find machines whose addresses do not lead anywhere. */
  readonly internet: {
    readonly isWanted: boolean;
    readonly nodes: readonly string[];
    readonly isPublicForbidden: boolean;
  };
}

/** With the same port on every machine, one firewall rule is enough. */
export const DEFAULT_PORT = 7421;

export class Reachability {
  readonly #dataDirectory: string;
  readonly #peering: Peering;

  constructor(dataDirectory: string, peering: Peering) {
    this.#dataDirectory = dataDirectory;
    this.#peering = peering;
  }

  /** Whether other machines can connect at all. @throws FaultError of listenFaults */
  get isOpen(): boolean {
    if (this.#peering.lan && this.#peering.waitsForLan) return true;
    return this.#wanted(0).some((address) => !isLoopback(address));
  }

  /** Listens at the last port, so that addresses which others have stored stay valid. */
  readonly open: OpenPort = async (start) => {
    const last = await readPeerPort(this.#dataDirectory);
    const port = last === 0 && this.#peering.lan ? DEFAULT_PORT : last;
    const node = await start(this.#wanted(port)).catch((error: unknown) => {
      // Another process has the port: any other will do, unless the user has named it.
      if (port === 0 || !(error instanceof FaultError)) throw error;
      return start(this.#wanted(0));
    });
    const now = portOf(node);
    if (now !== last && now !== 0) await writePeerPort(this.#dataDirectory, now);
    return node;
  };

  /** Also listens in networks that this machine has joined since the node started. */
  async follow(node: PeerNode): Promise<void> {
    if (!this.#peering.lan) return;
    const open = new Set(node.addresses().map(plainAddress));
    const news = this.#wanted(portOf(node)).filter(
      (address) => plainAddress(address) !== undefined && !open.has(address),
    );
    // An address may disappear before it is opened; the next look finds the new one.
    if (news.length > 0) await node.listen(news).catch(() => undefined);
  }

  /** The addresses for others, the most likely first, without the peer id, which is in the token. */
  addresses(node: PeerNode | undefined): string[] {
    const present = new Set(
      Object.values(networkInterfaces()).flatMap((entries = []) =>
        entries.map(({ address }) => address),
      ),
    );
    const plain = (node?.addresses() ?? []).flatMap((address) => plainAddress(address) ?? []);
    const places = plain.filter(isDhtAddress);
    const found = likeliestFirst([...new Set(plain)].filter((each) => present.has(hostOf(each))));
    const outer = found.filter((address) => !isLoopback(address));
    const near = outer.length + places.length > 0 ? outer : found;
    const told = [...new Set([...this.#peering.announce, ...near])];
    return [...told.slice(0, TOKEN_ADDRESSES_MAX - places.length), ...places];
  }

  #wanted(port: number): string[] {
    try {
      return listenAddresses(this.#peering, port, networkInterfaces());
    } catch (error) {
      if (!(error instanceof FaultError)) throw error;
      if (this.#peering.waitsForLan) return [`/ip4/127.0.0.1/tcp/${port}`];
      // Without any network for a moment, the open addresses stay open.
      if (port !== 0) return [];
      throw error;
    }
  }
}

function portOf(node: PeerNode): number {
  const ports = node.addresses().map((address) => /\/tcp\/(\d+)/.exec(address)?.[1]);
  return Number(ports.find((port) => port !== undefined) ?? 0);
}
