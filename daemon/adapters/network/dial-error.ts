/**
 * Explains why none of a peer's addresses works, and what the user should check.
 */

import type { Multiaddr } from '@multiformats/multiaddr';
import { reasonOf } from '../../../proto/fault.ts';
import { system } from '../system/system.ts';

/**
 * silent: no packet comes back, as from a machine that is off or behind a firewall; closed: nothing listens;
 * noWay: no route from here; shut: a machine answers, but refuses this one; told: see RouteError; unasked: only a
 * DHT knows the route, and this machine is not set to use it.
 */
type Obstacle = 'silent' | 'closed' | 'noWay' | 'shut' | 'told' | 'unasked';

/** Thrown by a transport that has its own reason and hint for the user. */
export class RouteError extends Error {
  readonly hint: string;

  constructor(message: string, hint: string, cause: unknown) {
    super(message, { cause });
    this.hint = hint;
  }
}

export class CallError extends Error {
  readonly address: string;
  readonly obstacle: Obstacle;
  /** Whether hole punching may still succeed. */
  readonly isUnderWay: boolean;
  /** Whether a machine took the connection, but reset it, or was too slow for the handshake. */
  readonly isBusy: boolean;

  /** @param isReached whether the handshake has begun */
  constructor(address: Multiaddr, isTimeout: boolean, cause: unknown, isReached = false) {
    super(reasonOf(cause), { cause });
    const parts = address.getComponents();
    const [host, port] = parts.map(({ value = '' }) => value);
    const key = parts.find(({ name }) => name === 'hole')?.value;
    if (key !== undefined) this.address = `DHT address ${key.slice(0, 8)}…`;
    else this.address = host?.includes(':') ? `[${host}]:${port}` : `${host}:${port}`;
    const isTold = cause instanceof RouteError;
    this.obstacle = isTold ? 'told' : isTimeout ? 'silent' : obstacleOf(cause, this.message);
    this.isUnderWay = this.obstacle === 'silent' && key !== undefined;
    this.isBusy = isTimeout ? isReached : this.message.includes('ECONNRESET');
  }
}

export class DialError extends Error {
  readonly obstacles: ReadonlySet<Obstacle>;
  /** Whether the next dial may continue what this one has started. */
  readonly isUnderWay: boolean;
  /** As CallError, for any address. */
  readonly isBusy: boolean;
  /** The remedy, where a transport knows it. */
  readonly hint: string | undefined;

  constructor(errors: readonly unknown[]) {
    const calls = errors.filter((error) => error instanceof CallError);
    const at = (wanted: Obstacle): string =>
      calls
        .filter(({ obstacle }) => obstacle === wanted)
        .map(({ address }) => address)
        .join(', ');
    const permission = system.localNetworkHint === undefined ? '' : ` (${system.localNetworkHint})`;
    const sentences: readonly (readonly [Obstacle, string])[] = [
      ['shut', `${at('shut')} answers, but does not let this machine in`],
      ['closed', `nothing listens at ${at('closed')}`],
      ['silent', `no answer from ${at('silent')}`],
      ['noWay', `no route to ${at('noWay')}${permission}`],
      ['told', calls.find(({ obstacle }) => obstacle === 'told')?.message ?? ''],
      ['unasked', 'quantd looks for it on other networks only with --internet'],
    ];
    const said = sentences.filter(([obstacle]) => at(obstacle) !== '').map(([, text]) => text);
    super(said.join('; ') || errors.map(String).join('; '));
    this.obstacles = new Set(calls.map(({ obstacle }) => obstacle));
    this.isUnderWay = calls.some(({ isUnderWay }) => isUnderWay);
    this.isBusy = calls.some(({ isBusy }) => isBusy);
    const told = calls.map(({ cause }) => cause).find((cause) => cause instanceof RouteError);
    this.hint = told?.hint;
  }
}

function obstacleOf(cause: unknown, message: string): Obstacle {
  // libp2p's error if no transport takes the address.
  if (cause instanceof Error && cause.name === 'TransportUnavailableError') return 'unasked';
  if (message.includes('ECONNREFUSED')) return 'closed';
  if (message.includes('ETIMEDOUT')) return 'silent';
  return /E(HOST|NET)UNREACH|EADDRNOTAVAIL|EINVAL/.test(message) ? 'noWay' : 'shut';
}
