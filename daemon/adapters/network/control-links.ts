/**
 * Keeps a control link to each connected member, and carries every message between them.
 *
 *   connections ──▶ a control link for each peer ──▶ connected, message, disconnected ──▶ listeners
 *
 * The lower peer id opens the stream, so that there is one. If a link ends while its connection
 * lives, the same side opens it again; a silent link also ends its connection.
 */

import type { Connection, Libp2p, Stream } from '@libp2p/interface';
import { peerIdFromString } from '@libp2p/peer-id';
import { whyOtherKernels, whyOtherVersion } from '../../../proto/build.ts';
import { PACKAGE_PROTOCOL } from '../../../proto/peer/package-request.ts';
import type { Hello, PeerId, PeerMessage, SumsHeld } from '../../../proto/peer/peer-messages.ts';
import type { ConnectedPeer, LinkSpeed, Log, NetworkListener } from '../../ports/index.ts';
import { Liveness } from '../../util/liveness.ts';
import { Waiters } from '../../util/waiters.ts';
import type { Gate } from './connection-gater.ts';
import { ControlLink } from './control-link.ts';
import { type DuplicateIdentities, hostOf } from './duplicate-identities.ts';
import { LinkLog } from './link-log.ts';

export const CONTROL_PROTOCOL = '/quantd/control/1';

/** How often each side sends a heartbeat, and looks for dead links. */
const BEAT_MS = 1000;

/** A new connection without hello after this time will never send one. */
const HELLO_MS_MAX = 10_000;

/** Time for a non-member to make its request. */
const STRANGER_MS_MAX = 60_000;

/** Time for our last message to reach a refused or removed peer: a reset discards what it has not read. */
const REFUSAL_MS = 500;

const OPEN_MS_MAX = 5000;

/** Two heartbeats: if nothing arrives on a connection in that time, its peer has left it. */
const WITNESS_MS = 2200;

interface LinksOptions {
  readonly libp2p: Libp2p;
  readonly gate: Gate;
  readonly hello: Hello;
  readonly speedOf: (peer: PeerId, isFar: boolean) => LinkSpeed;
  readonly twins: DuplicateIdentities;
  readonly refused: (peer: PeerId, why: string, version?: string) => void;
  /** A second machine, at `host`, has the identity of a connected member. */
  readonly twin: (peer: PeerId, host: string) => void;
  readonly log: Log | undefined;
}

export class ControlLinks {
  readonly #options: LinksOptions;
  readonly #self: PeerId;
  readonly #log: LinkLog;
  readonly #links = new Map<PeerId, ControlLink>();
  readonly #connected = new Map<PeerId, ConnectedPeer>();
  readonly #listeners = new Set<{ readonly listener: NetworkListener }>();
  readonly #opening = new Set<PeerId>();
  readonly #closing = new WeakSet<Connection>();
  readonly #liveness = new Map<PeerId, Liveness>();
  readonly #waiting = new Waiters();
  readonly #timer: NodeJS.Timeout;
  #beatAt = performance.now();

  constructor(options: LinksOptions) {
    this.#options = options;
    this.#self = options.libp2p.peerId.toString();
    this.#log = new LinkLog(options.log);
    options.libp2p.addEventListener('connection:open', ({ detail }) => {
      this.#tryOpen(detail);
      // Never rejects: a duplicate that does not get the answer gets it the next time.
      void this.#handleDuplicate(detail);
    });
    this.#timer = setInterval(() => this.#beat(), BEAT_MS);
    this.#timer.unref();
  }

  peers(): readonly ConnectedPeer[] {
    return [...this.#connected.values()];
  }

  get(peer: PeerId): ConnectedPeer | undefined {
    return this.#connected.get(peer);
  }

  /** The connection that carries the link to the peer. */
  connectionTo(peer: PeerId): Connection | undefined {
    return this.#connected.has(peer) ? this.#links.get(peer)?.connection : undefined;
  }

  listen(listener: NetworkListener): () => void {
    // An object of its own, so that the same listener can be added twice.
    const own = { listener };
    this.#listeners.add(own);
    for (const peer of this.peers()) listener.connected?.(peer);
    return () => this.#listeners.delete(own);
  }

  send(to: PeerId, message: PeerMessage): void {
    if (this.#connected.has(to)) this.#links.get(to)?.send(message);
  }

  /** Gossip, which other members may have passed on. */
  hinted(from: PeerId, message: SumsHeld): void {
    this.#notify((listener) => listener.hint?.(from, message));
  }

  /** Any byte from the peer shows that its connection lives. */
  heard(peer: PeerId): void {
    this.#liveness.get(peer)?.record(performance.now());
  }

  /** Resolves with the peer when it is connected; with undefined after the time, or on abort. */
  async whenConnected(
    peer: PeerId,
    milliseconds: number,
    signal?: AbortSignal,
  ): Promise<ConnectedPeer | undefined> {
    if (this.#connected.has(peer) || signal?.aborted) return this.#connected.get(peer);
    await this.#waiting.wait(peer, signal, (end) => {
      const timer = setTimeout(end, milliseconds);
      return () => clearTimeout(timer);
    });
    return this.#connected.get(peer);
  }

  /** Accepts the stream that a peer with a lower id has opened. */
  accept(stream: Stream, connection: Connection): void {
    const peer = connection.remotePeer.toString();
    if (this.#options.gate.roleOf(peer) === undefined || peer > this.#self) {
      stream.abort(new Error('that peer may not open this stream'));
      return;
    }
    const present = this.#links.get(peer);
    if (present === undefined || present.connection === connection) {
      this.#start(stream, connection);
      return;
    }
    // Never rejects. Messages wait in the stream meanwhile.
    void this.#isDuplicate(present, connection).then((isDuplicate) => {
      if (isDuplicate) this.#rejectDuplicate(stream, connection, present);
      else this.#start(stream, connection);
    });
  }

  /** Opens links to connected members; called when a machine has become a member. */
  refresh(): void {
    for (const connection of this.#options.libp2p.getConnections()) this.#tryOpen(connection);
  }

  stop(): void {
    clearInterval(this.#timer);
    for (const link of this.#links.values()) link.close();
  }

  #tryOpen(connection: Connection): void {
    const peer = connection.remotePeer.toString();
    const idle = !this.#links.has(peer) && !this.#opening.has(peer);
    if (idle && this.#self < peer && this.#options.gate.roleOf(peer) !== undefined) {
      // Never rejects: after a failure the next heartbeat tries again.
      void this.#open(peer, connection);
    }
  }

  async #open(peer: PeerId, connection: Connection): Promise<void> {
    this.#opening.add(peer);
    try {
      const signal = AbortSignal.timeout(OPEN_MS_MAX);
      const stream = await connection.newStream(CONTROL_PROTOCOL, { signal });
      this.#start(stream, connection);
    } catch {
      // The far end does not know us as a member yet, or is gone: the next heartbeat tries again.
    } finally {
      this.#opening.delete(peer);
    }
  }

  /** The peer waits for a stream from this side, which opens none on a second connection. */
  async #handleDuplicate(connection: Connection): Promise<void> {
    const present = this.#links.get(connection.remotePeer.toString());
    if (present === undefined || present.connection === connection || this.#self > present.peer) {
      return;
    }
    if (!(await this.#isDuplicate(present, connection))) return;
    const signal = AbortSignal.timeout(OPEN_MS_MAX);
    const stream = await connection.newStream(CONTROL_PROTOCOL, { signal }).catch(() => undefined);
    if (stream !== undefined) this.#rejectDuplicate(stream, connection, present);
  }

  async #isDuplicate(present: ControlLink, connection: Connection): Promise<boolean> {
    const { peer } = present;
    if (!(await this.#options.twins.areTwo(present.connection, connection))) return false;
    const before = performance.now();
    await new Promise((resolve) => setTimeout(resolve, WITNESS_MS).unref());
    return this.#links.get(peer) === present && (this.#liveness.get(peer)?.heardMs ?? 0) > before;
  }

  /** Sends the duplicate the reason, and leaves the connected machine alone. */
  #rejectDuplicate(stream: Stream, connection: Connection, present: ControlLink): void {
    const hello = { ...this.#options.hello, twinAt: hostOf(present.connection) };
    const nothing = (): void => undefined;
    new ControlLink(stream, connection, hello, {
      hello: () => true,
      message: nothing,
      passed: nothing,
      heard: nothing,
      ended: nothing,
    });
    this.#closeSoon(connection, 'duplicate identity');
    this.#options.twin(present.peer, hostOf(connection));
  }

  #start(stream: Stream, connection: Connection): void {
    const link = new ControlLink(stream, connection, this.#options.hello, {
      hello: (from, hello) => this.#hello(from, hello),
      message: (from, message) => this.#message(from, message),
      passed: (from, way, message, bytes) => this.#log.passed(way, from.peer, message, bytes),
      heard: ({ peer }) => this.heard(peer),
      ended: (from, why) => this.#ended(from, why),
    });
    // The side that opens the streams decides which one counts.
    const previous = this.#links.get(link.peer);
    this.#links.set(link.peer, link);
    this.#liveness.set(link.peer, new Liveness(performance.now()));
    if (previous !== undefined) {
      this.#disconnect(link.peer);
      previous.close();
    }
  }

  #hello(link: ControlLink, hello: Hello): boolean {
    const role = this.#options.gate.roleOf(link.peer);
    const why = whyNot(this.#options.hello, hello);
    if (role === undefined || why !== undefined) {
      if (why !== undefined) this.#options.refused(link.peer, why, hello.version);
      this.#closeSoon(link.connection, 'refused');
      return false;
    }
    if (this.#links.get(link.peer) !== link) return false;
    const isFar = isOverInternet(link.connection);
    const peer: ConnectedPeer = {
      peer: link.peer,
      role,
      hello,
      isFar,
      link: () => this.#options.speedOf(link.peer, isFar),
    };
    this.#connected.set(link.peer, peer);
    this.#log.came(peer);
    this.#notify((listener) => listener.connected?.(peer));
    this.#waiting.wake(link.peer);
    return true;
  }

  #message(link: ControlLink, message: PeerMessage): void {
    const peer = this.#connected.get(link.peer);
    if (peer === undefined || this.#links.get(link.peer) !== link) return;
    const role = this.#options.gate.roleOf(link.peer);
    if (role === undefined) {
      this.#closeSoon(link.connection, 'it left the cluster');
      return;
    }
    this.#notify((listener) => listener.message?.({ ...peer, role }, message));
  }

  #ended(link: ControlLink, why: string | undefined): void {
    if (why !== undefined) {
      this.#options.refused(link.peer, why);
      link.connection.abort(new Error(why));
    }
    if (this.#links.get(link.peer) !== link) return;
    this.#links.delete(link.peer);
    this.#liveness.delete(link.peer);
    this.#disconnect(link.peer);
  }

  #closeSoon(connection: Connection, why: string): void {
    if (this.#closing.has(connection)) return;
    this.#closing.add(connection);
    const timer = setTimeout(() => {
      if (this.#isUpgrading(connection)) timer.refresh();
      else connection.abort(new Error(why));
    }, REFUSAL_MS).unref();
  }

  /** A member that is refused for its version may still download the package of ours. */
  #isUpgrading({ remotePeer, streams, status }: Connection): boolean {
    const role = this.#options.gate.roleOf(remotePeer.toString());
    if (role === undefined || role === 'guest' || status !== 'open') return false;
    return streams.some(({ protocol }) => protocol === PACKAGE_PROTOCOL);
  }

  #disconnect(peer: PeerId): void {
    if (!this.#connected.delete(peer)) return;
    this.#log.went(peer);
    this.#notify((listener) => listener.disconnected?.(peer));
  }

  /** An error of a listener is a bug here, and must not look like a mistake of the peer. */
  #notify(notify: (listener: NetworkListener) => void): void {
    for (const { listener } of [...this.#listeners]) {
      try {
        notify(listener);
      } catch (error) {
        queueMicrotask(() => {
          throw error;
        });
      }
    }
  }

  #beat(): void {
    const now = performance.now();
    // This process has slept, not the peers: their messages are still unread.
    const slept = now - this.#beatAt > 2 * BEAT_MS;
    this.#beatAt = now;
    for (const link of this.#links.values()) {
      if (slept) this.heard(link.peer);
      link.beat();
      if (this.#liveness.get(link.peer)?.isLost(now)) {
        link.connection.abort(new Error('the peer is silent'));
      }
    }
    for (const connection of this.#options.libp2p.getConnections()) this.#look(connection);
  }

  /** Closes connections that nobody needs, and opens missing links. */
  #look(connection: Connection): void {
    if (this.#closing.has(connection) && this.#isUpgrading(connection)) return;
    const { gate } = this.#options;
    const peer = connection.remotePeer.toString();
    const age = Date.now() - connection.timeline.open;
    const member = gate.roleOf(peer) !== undefined;
    const tooOld = member ? !this.#links.has(peer) && age > HELLO_MS_MAX : age > STRANGER_MS_MAX;
    if (gate.admits(peer) && !tooOld) this.#tryOpen(connection);
    else if (this.#links.has(peer)) this.#closeSoon(connection, 'it left the cluster');
    else connection.abort(new Error('the peer is not authorized'));
  }
}

/** TCP connects machines on one LAN, or across the internet through a forwarded port. */
function isOverInternet({ remoteAddr }: Connection): boolean {
  return remoteAddr.getComponents().some(({ name }) => name === 'udp' || name === 'hole');
}

/** Why two nodes cannot work together; undefined if they can. */
function whyNot(own: Hello, other: Hello): string | undefined {
  if (other.twinAt !== undefined) return whyDuplicate(other.twinAt);
  const version = whyOtherVersion(own, other);
  if (version !== undefined) return version;
  if (own.contract !== other.contract)
    return `its numerics contract is ${other.contract}, ours is ${own.contract}`;
  return own.selfTests === other.selfTests ? undefined : whyOtherKernels(own, other);
}

function whyDuplicate(host: string): string {
  return (
    `this machine has the same identity as the one at ${host}, probably from a copied disk or data directory; ` +
    'create its own with a new invite: quantd join TOKEN --new-identity'
  );
}

/** The connections to a peer, the newest last. */
export function connectionsTo(libp2p: Libp2p, peer: PeerId): Connection[] {
  return libp2p.getConnections(peerIdFromString(peer));
}
