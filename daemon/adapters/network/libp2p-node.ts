/**
 * Creates a libp2p node with only the components that quantd allows.
 *
 *   TCP ──▶ Noise with the network key ──▶ yamux ──▶ identify, gossip, and the protocols of quantd
 *
 * Read next: peer-node.ts, which adds the protocols.
 */

import { createHash } from 'node:crypto';
import { Socket } from 'node:net';
import { noise } from '@chainsafe/libp2p-noise';
import { privateKeyFromProtobuf } from '@libp2p/crypto/keys';
import { type GossipSub, type GossipSubComponents, gossipsub } from '@libp2p/gossipsub';
import { type Identify, identify } from '@libp2p/identify';
import type {
  Connection,
  ConnectionEncrypter,
  Libp2p,
  MessageStream,
  MultiaddrConnection,
  PrivateKey,
  StreamMessageEvent,
  StreamMuxer,
  StreamMuxerFactory,
} from '@libp2p/interface';
import { tcp } from '@libp2p/tcp';
import { yamux } from '@libp2p/yamux';
import type { Multiaddr } from '@multiformats/multiaddr';
import { createLibp2p, type Libp2pOptions } from 'libp2p';
import { FaultError, reasonOf } from '../../../proto/fault.ts';
import { FRAME_BYTES_MAX } from '../../../proto/peer/peer-codec.ts';
import { GUEST_EPOCH, type PeerId } from '../../../proto/peer/peer-messages.ts';
import type { Gate } from './connection-gater.ts';
import { type Discovered, discovery, Seeker } from './discovery.ts';
import { drawAgent } from './duplicate-identities.ts';
import { networkFaults } from './faults.ts';
import { GUEST_CONNECTIONS_MAX, limitGuests } from './guest-limits.ts';
import type { NetworkKey, NodeOptions } from './node-options.ts';
import { type DialOptions, RaceDial } from './race-dial.ts';

/** More than the machines of a home or an office; each connection takes buffers of a few MiB. */
const CONNECTIONS_MAX = 64;

/** Handshakes at a time: each takes memory for an unproven peer. */
const PENDING_CONNECTIONS_MAX = 10;

/** New connections per second from one address. Members and joiners that are refused dial again. */
const CONNECTIONS_PER_SECOND_MAX = 5;

/** Non-members at a time, so that they never crowd out members. */
const STRANGERS_MAX = 8;

const STREAMS_IN_MAX = 32;
const STREAMS_OUT_MAX = 64;

/** Bytes of a stream in flight: four blocks. */
const WINDOW_BYTES_MAX: number = 4 * 1024 * 1024;

/** Only a safeguard: senders pause long before, and a stream with more is reset. */
const UNSENT_BYTES_MAX: number = 16 * 1024 * 1024;

/** A connection without any bytes for this long is dead; heartbeats arrive each second. */
const SOCKET_SILENCE_MS_MAX = 20_000;

const UPGRADE_MS_MAX = 5000;

/** The parts of libp2p for race-dial.ts and `listen`: its own queue tries one address after the other. */
interface Transports {
  dial(address: Multiaddr, options: DialOptions): Promise<Connection>;
  listen(addresses: Multiaddr[]): Promise<void>;
}

type Services = {
  identify: Identify;
  gossip: GossipSub;
  transports: Transports;
  seeker: Seeker;
};
type QuantdLibp2p = Libp2p<Services>;

export interface LoopbackNode {
  readonly libp2p: QuantdLibp2p;
  readonly race: RaceDial;
  /** The epoch of each key, by the name of the encryption protocol of a connection. */
  readonly epochs: ReadonlyMap<string, number>;
}

/** Does not start it yet: the protocols must be registered before the first connection. */
export async function makeLibp2p(
  options: NodeOptions,
  gate: Gate,
  discovered: Discovered,
): Promise<LoopbackNode> {
  const { encrypters, epochs } = keyedHandshakes(options.networkKeys);
  const { ownerOf } = options;
  const hasGuestKey = ({ encryption = '' }: Connection): boolean =>
    epochs.get(encryption) === GUEST_EPOCH;
  const admitsInbound = (peer: PeerId): boolean => {
    if (gate.roleOf(peer) !== undefined) return true;
    const known = (id: { toString(): string }): boolean => gate.roleOf(id.toString()) !== undefined;
    const strangers = libp2p
      .getConnections()
      .filter((each) => !known(each.remotePeer) && !hasGuestKey(each));
    return gate.admitsInbound(peer) && strangers.length < STRANGERS_MAX;
  };
  const libp2p: QuantdLibp2p = await createLibp2p<Services>({
    ...limits,
    connectionManager: {
      ...limits.connectionManager,
      maxConnections: CONNECTIONS_MAX + (ownerOf ? GUEST_CONNECTIONS_MAX : 0),
    },
    start: false,
    nodeInfo: { userAgent: drawAgent() },
    privateKey: identityOf(options.identity),
    addresses: { listen: [...options.listen] },
    transports: [
      tcp({
        inboundSocketInactivityTimeout: SOCKET_SILENCE_MS_MAX,
        outboundSocketInactivityTimeout: SOCKET_SILENCE_MS_MAX,
        dialOpts: socketOptions,
        listenOpts: socketOptions,
      }),
      ...(options.transports ?? []),
    ],
    connectionEncrypters: encrypters,
    streamMuxers: [() => guardFrames(batchWindowUpdates(yamux(muxing)()), WINDOW_BYTES_MAX)],
    connectionGater: {
      // libp2p's default for browsers refuses private addresses; here they are the usual ones.
      denyDialMultiaddr: () => false,
      denyDialPeer: (peer) => !gate.admitsOutbound(peer.toString()),
      denyInboundEncryptedConnection: (peer, connection) => {
        batchWrites(connection);
        return !admitsInbound(peer.toString());
      },
      denyOutboundEncryptedConnection: (peer, connection) => {
        batchWrites(connection);
        const [id, address] = [peer.toString(), connection.remoteAddr.toString()];
        return !gate.admitsOutbound(id) || !race.isFirst(id, address);
      },
    },
    peerDiscovery: options.mdns ? [discovery(options.serviceTag, discovered)] : [],
    services: {
      ...servicesFor(gate),
      seeker: (components) => new Seeker(components, options.serviceTag, discovered),
    },
  });
  if (ownerOf) limitGuests(libp2p, ownerOf, hasGuestKey);
  const { transports } = libp2p.services;
  const race = new RaceDial((address, dialling) => transports.dial(address, dialling));
  return { libp2p, race, epochs };
}

// Room for a batch of writes. libp2p passes these on to Node.js.
const socketOptions = { noDelay: true, keepAlive: true, highWaterMark: 512 * 1024 };

/**
 * Sends all that one turn of the event loop writes to a TCP connection with one system call. libp2p writes each
 * Noise frame and its length separately, which costs more than encrypting it.
 */
function batchWrites(connection: MultiaddrConnection): void {
  if (!('socket' in connection && connection.socket instanceof Socket)) return;
  const { socket } = connection;
  const send = connection.send.bind(connection);
  connection.send = (data) => {
    if (socket.writableCorked === 0) {
      socket.cork();
      setImmediate(() => socket.uncork());
    }
    return send(data);
  };
}

/** @throws FaultError if it can listen nowhere */
export async function startLibp2p(libp2p: Libp2p, listen: readonly string[]): Promise<void> {
  try {
    await libp2p.start();
  } catch (cause) {
    await libp2p.stop();
    // libp2p wraps the system's reason in a stack trace and advice for programmers.
    const why = /listen (E[A-Z]+: .*)/.exec(reasonOf(cause))?.[1] ?? reasonOf(cause);
    throw new FaultError(networkFaults.cannotListen, { key: listen.join(' '), why }, { cause });
  }
}

/** Each service gets the components that it uses, with a registrar that knows only members. */
function servicesFor(gate: Gate): Omit<NonNullable<Libp2pOptions<Services>['services']>, 'seeker'> {
  return {
    identify: (components) =>
      identify()({
        peerId: components.peerId,
        privateKey: components.privateKey,
        peerStore: components.peerStore,
        addressManager: components.addressManager,
        events: components.events,
        logger: components.logger,
        nodeInfo: components.nodeInfo,
        registrar: membersOnly(components.registrar, gate),
      }),
    transports: ({ transportManager }) => ({
      dial: (address, options) => transportManager.dial(address, options),
      listen: (addresses) => transportManager.listen(addresses),
    }),
    gossip: (components) =>
      gossipsub(gossiping)({
        peerId: components.peerId,
        privateKey: components.privateKey,
        peerStore: components.peerStore,
        connectionManager: components.connectionManager,
        logger: components.logger,
        registrar: membersOnly(components.registrar, gate),
      }),
  };
}

/** The same on both ends, since yamux does not negotiate it, and grows it only if pings measure the round trip. */
export const streamWindow = {
  initialStreamWindowSize: WINDOW_BYTES_MAX,
  maxStreamWindowSize: WINDOW_BYTES_MAX,
};

const muxing = {
  enableKeepAlive: false,
  maxInboundStreams: STREAMS_IN_MAX,
  maxOutboundStreams: STREAMS_OUT_MAX,
  streamOptions: {
    ...streamWindow,
    maxWriteBufferLength: UNSENT_BYTES_MAX,
  },
};

const limits: Pick<Libp2pOptions, 'connectionManager' | 'connectionMonitor'> = {
  connectionManager: {
    maxIncomingPendingConnections: PENDING_CONNECTIONS_MAX,
    inboundConnectionThreshold: CONNECTIONS_PER_SECOND_MAX,
    inboundUpgradeTimeout: UPGRADE_MS_MAX,
  },
  // The control links have heartbeats, which do not take a busy connection for a dead one.
  connectionMonitor: { enabled: false },
};

const gossiping = {
  allowPublishToZeroTopicPeers: true,
  ignoreDuplicatePublishError: true,
  fallbackToFloodsub: false,
  doPX: false,
  // A frame and its signature.
  maxInboundDataLength: 2 * FRAME_BYTES_MAX,
  maxOutboundBufferSize: 4 * 1024 * 1024,
  // The library's own limits would allow thousands of objects in one frame.
  decodeRpcLimits: {
    maxSubscriptions: 64,
    maxMessages: 64,
    maxIhaveMessageIDs: 1000,
    maxIwantMessageIDs: 1000,
    maxIdontwantMessageIDs: 100,
    maxControlMessages: 64,
    maxPeerInfos: 0,
  },
};

function identityOf(identity: Uint8Array): PrivateKey {
  try {
    const key = privateKeyFromProtobuf(identity);
    if (key.type === 'Ed25519') return key;
  } catch (cause) {
    throw new FaultError(networkFaults.badIdentity, {}, { cause });
  }
  throw new FaultError(networkFaults.badIdentity, { why: 'it is not an Ed25519 key' });
}

// Lets a libp2p service reach members only. It resets streams of others before the service sees them, and hides
// such peers from the service. (libp2p's own middleware would not do: version 3.3.11 adds the handler to the
// stored middleware at every stream, so that each call makes the next one longer.)

type Registrar = GossipSubComponents['registrar'];

function membersOnly(registrar: Registrar, gate: Gate): Registrar {
  // Identify would tell a guest all addresses of this machine.
  const isMember = (peer: { toString(): string }): boolean =>
    (gate.roleOf(peer.toString()) ?? 'guest') !== 'guest';
  return {
    handle: (protocol, handler, options) =>
      registrar.handle(
        protocol,
        (stream, connection) =>
          isMember(connection.remotePeer)
            ? handler(stream, connection)
            : stream.abort(new Error('that peer may not use this protocol')),
        options,
      ),
    register: (protocol, topology, options) =>
      registrar.register(
        protocol,
        {
          ...topology,
          onConnect: (peer, connection) =>
            isMember(peer) ? topology.onConnect?.(peer, connection) : undefined,
          onDisconnect: (peer) => topology.onDisconnect?.(peer),
        },
        options,
      ),
    unregister: (id) => registrar.unregister(id),
    unhandle: (protocol, options) => registrar.unhandle(protocol, options),
    getProtocols: () => registrar.getProtocols(),
    getHandler: (protocol) => registrar.getHandler(protocol),
    getTopologies: (protocol) => registrar.getTopologies(protocol),
    use: registrar.use.bind(registrar),
    unuse: registrar.unuse.bind(registrar),
    getMiddleware: (protocol) => registrar.getMiddleware(protocol),
  };
}

// Closes a connection if one of its multiplexer frames is longer than any that quantd sends. The multiplexer
// reads a whole frame before it looks at it, and a header may announce 4 GiB. This class reads the headers too,
// and stops such a frame at its first byte.

/** Yamux: version, type, flags (2), stream (4), length (4). */
const HEADER_BYTES = 12;
const DATA_TYPE = 0;

/** Adds the guard to every connection of the factory. */
function guardFrames<Factory extends StreamMuxerFactory>(
  factory: Factory,
  frameBytesMax: number,
): Factory {
  const create = factory.createStreamMuxer.bind(factory);
  return Object.assign(factory, {
    createStreamMuxer: (connection: MessageStream) => {
      guard(connection, frameBytesMax);
      return create(connection);
    },
  });
}

function guard(connection: MessageStream, frameBytesMax: number): void {
  const header = new Uint8Array(HEADER_BYTES);
  const view = new DataView(header.buffer);
  let headerBytes = 0;
  let bodyBytes = 0;
  const take = (bytes: Uint8Array): void => {
    for (let at = 0; at < bytes.length;) {
      if (bodyBytes > 0) {
        const step = Math.min(bodyBytes, bytes.length - at);
        bodyBytes -= step;
        at += step;
        continue;
      }
      header[headerBytes] = bytes[at] ?? 0;
      headerBytes += 1;
      at += 1;
      if (headerBytes < HEADER_BYTES) continue;
      headerBytes = 0;
      // Only data has a body; in the other types the last field is a number.
      bodyBytes = header[1] === DATA_TYPE ? view.getUint32(8) : 0;
      if (bodyBytes > frameBytesMax) connection.abort(new Error('a frame is too long'));
    }
  };
  connection.addEventListener('message', ({ data }: StreamMessageEvent) => {
    if (data instanceof Uint8Array) take(data);
    else for (const part of data) take(part);
  });
}

// Makes yamux reopen the window of a stream only after a good part of it is used. The library answers every data
// frame, even a heartbeat, with a window update, which doubles the messages that both machines handle.

/** The parts of @libp2p/yamux that it does not export. window-updates.test.ts fails if they change. */
interface Yamux extends StreamMuxer {
  _newStream(...wanted: unknown[]): {
    readonly recvWindow: number;
    readonly recvWindowCapacity: number;
    sendWindowUpdate(): void;
  };
}

// The sender always has the rest of the window.
const USED_SHARE = 1 / 4;

export function batchWindowUpdates<Factory extends StreamMuxerFactory>(factory: Factory): Factory {
  const create = factory.createStreamMuxer.bind(factory);
  const createStreamMuxer = (connection: MessageStream): StreamMuxer => {
    const muxer = create(connection) as Yamux;
    const newStream = muxer._newStream.bind(muxer);
    muxer._newStream = (...wanted) => {
      const stream = newStream(...wanted);
      const update = stream.sendWindowUpdate.bind(stream);
      // The first update also opens or accepts the stream.
      let isFirst = true;
      stream.sendWindowUpdate = () => {
        if (isFirst || stream.recvWindowCapacity <= (1 - USED_SHARE) * stream.recvWindow) update();
        isFirst = false;
      };
      return stream;
    };
    return muxer;
  };
  return Object.assign(factory, { createStreamMuxer });
}

// One Noise handshake for each network key. A handshake fails unless both ends have the same prologue, so
// nobody connects without the key. Each key has its own protocol name, by which two nodes agree on the newest
// key that both have. No other encryption is offered, since TLS and plain text have no prologue.

const CLUSTER_NAME = 'quantd-cluster-v1';

type NoiseComponents = Parameters<ReturnType<typeof noise>>[0];

interface KeyedHandshakes {
  readonly encrypters: ((components: NoiseComponents) => ConnectionEncrypter)[];
  /** Epoch of a key, by the name of the protocol on its connections. */
  readonly epochs: ReadonlyMap<string, number>;
}

export function keyedHandshakes(keys: readonly NetworkKey[]): KeyedHandshakes {
  const handshakes = keys.map(({ epoch, key }) => {
    const prologueBytes = createHash('sha256').update(CLUSTER_NAME).update(key).digest();
    const tag = createHash('sha256').update(prologueBytes).digest('hex').slice(0, 8);
    return { epoch, prologueBytes, protocol: `/noise/quantd-${tag}` };
  });
  return {
    encrypters: handshakes.map(
      ({ prologueBytes, protocol }) =>
        (components) =>
          Object.assign(noise({ prologueBytes })(components), { protocol }),
    ),
    epochs: new Map(handshakes.map(({ protocol, epoch }) => [protocol, epoch])),
  };
}
