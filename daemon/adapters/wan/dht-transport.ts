/**
 * A libp2p transport over streams that hyperdht opens through NATs by hole punching.
 *
 *   /hole/KEY ──▶ DHT ──▶ punch ──▶ Noise with the network key, yamux … as over TCP
 *
 * Answering for a key proves nothing about the machine: the Noise handshake inside says which peer it is.
 */

import { setTimeout as delay } from 'node:timers/promises';
import {
  type Connection,
  type CreateListenerOptions,
  type DialTransportOptions,
  type Listener,
  type ListenerEvents,
  type Logger,
  type MessageStreamDirection,
  type Transport,
  TypedEventEmitter,
  transportSymbol,
} from '@libp2p/interface';
import { AbstractMultiaddrConnection } from '@libp2p/utils';
import { type Multiaddr, multiaddr } from '@multiformats/multiaddr';
import { RouteError } from '../network/dial-error.ts';
import { keyIn } from './dht-address.ts';
import type { HolePunches } from './hole-punches.ts';
import type { Dht, DhtServer, DhtSocket, KeyPair } from './hyperdht.ts';

/** The caller speaks first, and may have kept the stream for its next dial. */
const SILENCE_MS_MAX = 30_000;
/** After this time the node starts without being listed, while the announcement continues. */
const ANNOUNCE_MS_MAX = 5000;
/** How often a machine that is not listed tries again, as after an outage. hyperdht tries every five minutes. */
const LOOK_MS = 5000;
/** For the last bytes of a stream, and for withdrawing an announcement, which otherwise expires. */
const CLOSE_MS_MAX = 1000;

interface DhtOptions {
  readonly directory: Dht;
  readonly punches: HolePunches;
  /** The key under which the DHT lists this machine. */
  readonly own: KeyPair;
  /** The public keys with which members dial. */
  readonly callers: readonly Uint8Array[];
  /** The one of them with which guests dial. */
  readonly guests: Uint8Array | undefined;
  /** Called with false if no node of the DHT has answered, and with true once one does. */
  readonly onHeard: (isHeard: boolean) => void;
}

export class DhtTransport implements Transport {
  readonly [transportSymbol] = true;
  readonly [Symbol.toStringTag] = 'quantd-hole';
  readonly #options: DhtOptions;
  readonly #log: Logger;
  #refresh: () => void = () => undefined;

  constructor(options: DhtOptions, log: Logger) {
    this.#options = options;
    this.#log = log;
  }

  async dial(address: Multiaddr, options: DialTransportOptions): Promise<Connection> {
    const key = keyIn(address) ?? '';
    const { punches, directory } = this.#options;
    const socket = await punches.take(key, options.signal).catch((error: unknown) => {
      throw dhtError(error, directory.stats.requests.responses > 0);
    });
    const connection = this.#wrap(socket, address, 'outbound');
    try {
      return await options.upgrader.upgradeOutbound(connection, options);
    } catch (error) {
      connection.abort(error instanceof Error ? error : new Error(String(error)));
      throw error;
    }
  }

  createListener({ upgrader }: CreateListenerOptions): Listener {
    const { directory, own, callers, guests, onHeard } = this.#options;
    const stop = new AbortController();
    const accept = (socket: DhtSocket): void => {
      const { remoteHost = '0.0.0.0', remotePort = 0 } = socket.rawStream ?? {};
      // The sender's address, by which new connections are limited.
      const from = multiaddr(`/ip4/${remoteHost}/udp/${remotePort}`);
      const connection = this.#wrap(socket, from, 'inbound');
      const timer = setTimeout(() => connection.abort(new Error('it is silent')), SILENCE_MS_MAX);
      socket.once('close', () => clearTimeout(timer));
      socket.once('data', () => {
        clearTimeout(timer);
        upgrader.upgradeInbound(connection, { signal: stop.signal }).catch((error: Error) => {
          connection.abort(error);
        });
      });
    };
    const isKnown = (caller: Buffer): boolean => callers.some((key) => caller.equals(key));
    const server = directory.createServer(
      { firewall: (caller) => !isKnown(caller), reusableSocket: true },
      accept,
    );
    if (guests !== undefined) hideLocalAddresses(server, directory, guests);
    this.#refresh = () => server.refresh();
    return new DhtListener(server, own, onHeard, () => stop.abort());
  }

  listenFilter(addresses: Multiaddr[]): Multiaddr[] {
    return addresses.filter((address) => keyIn(address) !== undefined);
  }

  dialFilter(addresses: Multiaddr[]): Multiaddr[] {
    return this.listenFilter(addresses);
  }

  #wrap(
    socket: DhtSocket,
    remoteAddr: Multiaddr,
    direction: 'inbound' | 'outbound',
  ): DhtConnection {
    // A lost link may mean that this machine's own address has changed, which nothing reports.
    socket.once('close', () => this.#refresh());
    return new DhtConnection({ socket, remoteAddr, direction, log: this.#log });
  }
}

/**
 * hyperdht names the addresses in the local network to all callers or to none, and members behind the same
 * router need them. So they are taken out of the answers to this key.
 */
function hideLocalAddresses(server: DhtServer, directory: Dht, caller: Uint8Array): void {
  const create = server.createHandshake.bind(server);
  server.createHandshake = (...keys) => {
    const handshake = create(...keys);
    const send = handshake.send.bind(handshake);
    handshake.send = (payload) => {
      if (!handshake.remotePublicKey.equals(caller)) return send(payload);
      const open = directory.remoteAddress();
      return send({ ...payload, addresses4: open === null ? [] : [open] });
    };
    return handshake;
  };
}

class DhtListener extends TypedEventEmitter<ListenerEvents> implements Listener {
  readonly #server: DhtServer;
  readonly #own: KeyPair;
  readonly #onHeard: (isHeard: boolean) => void;
  readonly #stop: () => void;
  #address: Multiaddr | undefined;
  #looking: NodeJS.Timeout | undefined;

  constructor(
    server: DhtServer,
    own: KeyPair,
    onHeard: (isHeard: boolean) => void,
    stop: () => void,
  ) {
    super();
    this.#server = server;
    this.#own = own;
    this.#onHeard = onHeard;
    this.#stop = stop;
  }

  async listen(address: Multiaddr): Promise<void> {
    const announced = this.#server.listen(this.#own).then(
      () => this.#isFound,
      () => false,
    );
    let isHeard = await Promise.race([announced, delay(ANNOUNCE_MS_MAX, false, { ref: false })]);
    if (!isHeard) this.#onHeard(false);
    this.#looking = setInterval(() => {
      if (!this.#isFound) this.#server.refresh();
      else if (!isHeard) this.#onHeard(true);
      isHeard ||= this.#isFound;
    }, LOOK_MS).unref();
    this.#address = address;
    this.safeDispatchEvent('listening');
  }

  get #isFound(): boolean {
    return this.#server.relayAddresses.length > 0;
  }

  getAddrs(): Multiaddr[] {
    return this.#address === undefined ? [] : [this.#address];
  }

  updateAnnounceAddrs(): void {}

  async close(): Promise<void> {
    this.#address = undefined;
    clearInterval(this.#looking);
    this.#stop();
    await Promise.race([this.#server.close(), delay(CLOSE_MS_MAX, undefined, { ref: false })]);
    this.safeDispatchEvent('close');
  }
}

// Gives a hole-punched stream the interface of a libp2p connection.

interface DhtConnectionInit {
  readonly socket: DhtSocket;
  readonly remoteAddr: Multiaddr;
  readonly direction: MessageStreamDirection;
  readonly log: Logger;
}

class DhtConnection extends AbstractMultiaddrConnection {
  readonly #socket: DhtSocket;

  constructor({ socket, ...init }: DhtConnectionInit) {
    super(init);
    this.#socket = socket;
    socket.on('data', (data: Uint8Array) => this.onData(data));
    socket.on('drain', () => this.safeDispatchEvent('drain'));
    socket.on('error', (error: Error) => this.abort(error));
    socket.on('end', () => socket.end());
    socket.on('close', () => this.onTransportClosed());
    socket.resume();
  }

  override sendData(data: { subarray(): Uint8Array }): {
    sentBytes: number;
    canSendMore: boolean;
  } {
    const bytes = data.subarray();
    return { sentBytes: bytes.length, canSendMore: this.#socket.write(bytes) };
  }

  override async sendClose(): Promise<void> {
    if (this.#socket.destroying) return;
    await new Promise<void>((resolve) => {
      const timer = setTimeout(() => this.#socket.destroy(), CLOSE_MS_MAX);
      this.#socket.once('close', () => {
        clearTimeout(timer);
        resolve();
      });
      this.#socket.end();
    });
  }

  override sendReset(): void {
    this.#socket.destroy();
  }

  override sendPause(): void {
    this.#socket.pause();
  }

  override sendResume(): void {
    this.#socket.resume();
  }
}

// Explains why a dial through the DHT failed, and what the user can do.

const FORWARD = 'forward a TCP port on one of them, and use --listen and --announce there';
const BLOCKED = ['hole punching between the two routers failed', FORWARD] as const;

const ways: Readonly<Record<string, readonly [why: string, hint: string]>> = {
  PEER_NOT_FOUND: [
    'that machine was not found in the DHT',
    'is it online, and is quantd up --internet running there?',
  ],
  PEER_CONNECTION_FAILED: [
    'that machine does not answer; the network key may be wrong',
    'is it online? If it is, the key has changed: run quantd invite there for a new invite',
  ],
  PEER_BUSY: [
    'that machine is too busy to accept a connection',
    'are many machines joining it at once? Try again in a minute',
  ],
  HOLEPUNCH_ABORTED: BLOCKED,
  HOLEPUNCH_PROBE_TIMEOUT: BLOCKED,
  CANNOT_HOLEPUNCH: BLOCKED,
  REMOTE_ABORTED: BLOCKED,
  REMOTE_NOT_HOLEPUNCHING: BLOCKED,
  REMOTE_NOT_HOLEPUNCHABLE: BLOCKED,
  HOLEPUNCH_DOUBLE_RANDOMIZED_NATS: [
    'both routers use a different port for each connection (symmetric NAT)',
    FORWARD,
  ],
};
const unanswered = [
  'the DHT does not answer',
  'is this machine online? If its network blocks outgoing UDP, forward a TCP port on the other router, and use --listen and --announce there',
] as const;

/**
 * Rewords hyperdht's errors for users; other errors pass unchanged.
 * @param isHeard whether any node of the DHT has ever answered
 */
export function dhtError(cause: unknown, isHeard: boolean): unknown {
  const code = (cause as { readonly code?: unknown } | undefined)?.code;
  const way = typeof code === 'string' ? ways[code] : undefined;
  if (way === undefined) return cause;
  const [why, hint] = isHeard ? way : unanswered;
  return new RouteError(why, hint, cause);
}
