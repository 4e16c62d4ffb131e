/**
 * Dials a peer at all its addresses at once, and keeps the first connection.
 *
 *   addresses ──▶ those in this machine's networks, then the others ──▶ Connection
 *
 * A machine has addresses that others cannot reach, of a VPN, of containers and virtual machines, and their
 * names do not show which. libp2p's own queue would try in sequence.
 */

import { BlockList, isIPv4, isIPv6 } from 'node:net';
import { networkInterfaces } from 'node:os';
import { setTimeout as delay } from 'node:timers/promises';
import type { Connection } from '@libp2p/interface';
import type { Multiaddr } from '@multiformats/multiaddr';
import type { PeerId } from '../../../proto/peer/peer-messages.ts';
import { dialable } from './addresses.ts';
import { CallError, DialError } from './dial-error.ts';

/** A machine in the same network answers in this time, and then the other addresses are not dialled. */
const HEAD_START_MS = 250;
/** For all addresses together, with the handshake. */
const RACE_MS_MAX = 5000;

type Interfaces = ReturnType<typeof networkInterfaces>;
export interface DialOptions {
  readonly signal: AbortSignal;
  readonly onProgress: (event: { readonly type: string }) => void;
}
type Dial = (address: Multiaddr, options: DialOptions) => Promise<Connection>;

interface Race {
  /** The first address whose peer has proven itself; the others are dropped. */
  winner: string | undefined;
  readonly connection: Promise<Connection>;
}

export class RaceDial {
  readonly #dial: Dial;
  readonly #races = new Map<PeerId, Race>();

  /** @param dial dials one address, without libp2p's queue */
  constructor(dial: Dial) {
    this.#dial = dial;
  }

  /** Dials a peer; a second caller gets the same connection. @throws DialError */
  async dial(peer: PeerId, addresses: readonly string[], signal: AbortSignal): Promise<Connection> {
    const previous = this.#races.get(peer);
    const shared = await previous?.connection.catch(() => undefined);
    if (shared !== undefined) return shared;
    signal.throwIfAborted();
    const running = new Set<AbortController>();
    const stop = (): void => {
      for (const call of running) call.abort();
    };
    const timer = setTimeout(stop, RACE_MS_MAX);
    signal.addEventListener('abort', stop, { once: true });
    const calls = inOrder(dialable(peer, addresses), networkInterfaces()).map(
      ({ address, isNear }) => this.#call(peer, address, isNear ? 0 : HEAD_START_MS, running),
    );
    const race: Race = { winner: undefined, connection: Promise.any(calls) };
    this.#races.set(peer, race);
    try {
      return await race.connection;
    } catch (error) {
      throw new DialError(error instanceof AggregateError ? error.errors : [error]);
    } finally {
      clearTimeout(timer);
      signal.removeEventListener('abort', stop);
      stop();
      if (this.#races.get(peer) === race) this.#races.delete(peer);
    }
  }

  /** Whether a connection that has just been encrypted is the first of its race, or belongs to none. */
  isFirst(peer: PeerId, address: string): boolean {
    const race = this.#races.get(peer);
    if (race === undefined) return true;
    race.winner ??= address;
    return race.winner === address;
  }

  async #call(
    peer: PeerId,
    address: Multiaddr,
    delayMs: number,
    running: Set<AbortController>,
  ): Promise<Connection> {
    const own = new AbortController();
    running.add(own);
    let isReached = false;
    const onProgress: DialOptions['onProgress'] = ({ type }) => {
      isReached ||= type === 'upgrader:encrypt-outbound-connection';
    };
    try {
      await (delayMs > 0 ? delay(delayMs, undefined, { signal: own.signal }) : undefined);
      const connection = await this.#dial(address, { signal: own.signal, onProgress });
      // Aborting its signal would end the connection too.
      running.delete(own);
      return connection;
    } catch (error) {
      const race = this.#races.get(peer);
      // Another address may still succeed.
      if (race?.winner === address.toString()) race.winner = undefined;
      throw new CallError(address, own.signal.aborted, error, isReached);
    }
  }
}

/** Addresses in this machine's networks first. */
export function inOrder(
  addresses: readonly Multiaddr[],
  interfaces: Interfaces,
): { readonly address: Multiaddr; readonly isNear: boolean }[] {
  const own = new BlockList();
  for (const { cidr, family } of Object.values(interfaces).flatMap((entries) => entries ?? [])) {
    const [host = '', bits = ''] = cidr?.split('/') ?? [];
    if (host !== '') own.addSubnet(host, Number(bits), family === 'IPv4' ? 'ipv4' : 'ipv6');
  }
  const found = addresses.map((address) => {
    const parts = address.getComponents();
    const host = parts[0]?.value ?? '';
    // TCP is several times as fast as a connection through the DHT.
    const isDirect = parts[1]?.name === 'tcp';
    const isNear =
      isDirect &&
      ((isIPv4(host) && own.check(host, 'ipv4')) || (isIPv6(host) && own.check(host, 'ipv6')));
    return { address, isNear };
  });
  // Without an address in the same network nobody has to wait.
  const isAnyNear = found.some(({ isNear }) => isNear);
  return isAnyNear ? found : found.map(({ address }) => ({ address, isNear: true }));
}
