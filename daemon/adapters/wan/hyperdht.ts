/**
 * Loads hyperdht and hyperswarm, and types the parts that quantd uses.
 *
 * They have native parts, which scripts/setup.mjs puts beside the bundles.
 */

import type { EventEmitter } from 'node:events';
import { FaultError, reasonOf } from '../../../proto/fault.ts';
import { wanFaults } from './faults.ts';

export interface KeyPair {
  readonly publicKey: Buffer;
  readonly secretKey: Buffer;
}

/** An encrypted stream to the holder of a key: open, data, drain, end, error, close. */
export interface DhtSocket extends EventEmitter {
  readonly rawStream: { readonly remoteHost: string; readonly remotePort: number } | null;
  readonly remotePublicKey: Buffer;
  readonly destroying: boolean;
  write(bytes: Uint8Array): boolean;
  pause(): void;
  resume(): void;
  end(): void;
  destroy(error?: Error): void;
}

/** The first exchange with a caller, in which each side names its addresses. */
interface Handshake {
  readonly remotePublicKey: Buffer;
  send(payload: { readonly addresses4: readonly object[] }): unknown;
}

export interface DhtServer {
  createHandshake(...keys: unknown[]): Handshake;
  /** The nodes that know this machine; empty if no node has answered. */
  readonly relayAddresses: readonly object[];
  listen(keyPair: KeyPair): Promise<unknown>;
  /** Announces this machine's current address. */
  refresh(): void;
  close(): Promise<void>;
}

export interface Dht {
  readonly stats: { readonly requests: { readonly responses: number } };
  /** This machine's public address, if it is not behind a NAT. */
  remoteAddress(): object | null;
  connect(
    key: Uint8Array,
    options: {
      readonly keyPair: KeyPair;
      readonly reusableSocket: boolean;
      /** Whether the other machine is told the addresses in the local network; it is by default. */
      readonly localConnection?: boolean;
      /** Called when both routers are known; whether to continue. */
      readonly holepunch?: () => boolean;
    },
  ): DhtSocket;
  createServer(
    options: {
      /** Whether a caller is refused without an answer. */
      readonly firewall: (caller: Buffer) => boolean;
      readonly reusableSocket: boolean;
    },
    accept: (socket: DhtSocket) => void,
  ): DhtServer;
  destroy(options?: { force: boolean }): Promise<void>;
}

export interface Hyperdht {
  new (options: {
    readonly bootstrap: readonly (string | { readonly host: string; readonly port: number })[];
    readonly ephemeral: boolean;
    readonly host?: string;
    readonly randomPunchInterval: number;
  }): Dht;
  keyPair(seed: Uint8Array): KeyPair;
  /** Public nodes that the authors of the package run. */
  readonly BOOTSTRAP: readonly string[];
}

interface Discovery {
  /** Searches again. */
  refresh(): Promise<unknown>;
}

interface Swarm extends EventEmitter {
  readonly connections: ReadonlySet<DhtSocket>;
  join(topic: Buffer, sides: { server: boolean; client: boolean }): Discovery;
  /** Also destroys its DHT. */
  destroy(options: { force: boolean }): Promise<void>;
}

export type Hyperswarm = new (options: {
  readonly dht: Dht;
  readonly keyPair: KeyPair;
  /** Whether connections from and to a key are refused. */
  readonly firewall: (key: Buffer) => boolean;
}) => Swarm;

export interface DhtPackages {
  readonly hyperdht: Hyperdht;
  readonly hyperswarm: Hyperswarm;
}

/** Loaded on demand. @throws FaultError `notHere` */
export async function loadHyperdht(): Promise<DhtPackages> {
  try {
    const { default: hyperdht } = await import('hyperdht');
    const { default: hyperswarm } = await import('hyperswarm');
    return { hyperdht, hyperswarm };
  } catch (cause) {
    const [why = ''] = reasonOf(cause).split('\n');
    throw new FaultError(wanFaults.notHere, { why }, { cause });
  }
}
