/**
 * Detects two machines with one identity, as after copying a data directory or a virtual machine.
 *
 *   a second connection of a peer ──▶ the same process in another network, or a duplicate?
 *
 * Each node puts a random name into the agent version of libp2p's identify, which is sent on every connection.
 */

import { randomBytes } from 'node:crypto';
import { setTimeout as delay } from 'node:timers/promises';
import type { Connection, Libp2p } from '@libp2p/interface';

/** libp2p asks as soon as a connection is open. */
const IDENTIFY_MS_MAX = 2000;
const LOOK_MS = 50;

export function drawAgent(): string {
  return `quantd/${randomBytes(8).toString('hex')}`;
}

export class DuplicateIdentities {
  readonly #agents = new WeakMap<Connection, string | undefined>();

  constructor(libp2p: Pick<Libp2p, 'addEventListener'>) {
    libp2p.addEventListener('peer:identify', ({ detail }) => {
      this.#agents.set(detail.connection, detail.agentVersion);
    });
  }

  /** False if one of them does not answer in time. */
  async areTwo(one: Connection, other: Connection): Promise<boolean> {
    const endMs = performance.now() + IDENTIFY_MS_MAX;
    const isOpen = (): boolean => other.status === 'open' && performance.now() < endMs;
    while (!(this.#agents.has(one) && this.#agents.has(other)) && isOpen()) await delay(LOOK_MS);
    const [first, second] = [this.#agents.get(one), this.#agents.get(other)];
    return first !== undefined && second !== undefined && first !== second;
  }
}

/** The host of the far end, for the user. */
export function hostOf({ remoteAddr }: Connection): string {
  const [first] = remoteAddr.getComponents();
  return first?.name.startsWith('ip') ? (first.value ?? '') : 'another network';
}
