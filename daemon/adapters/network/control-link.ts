/**
 * The control link is the one long-lived stream between two members.
 *
 *   hello, then messages ──▶ frames ──▶ stream ──▶ frames ──▶ hello, then messages
 *
 * An empty frame is a heartbeat. Read next: control-links.ts, which has a link for each peer.
 */

import type { Connection, Stream } from '@libp2p/interface';
import { decode, encode } from 'it-length-prefixed';
import { pipe } from 'it-pipe';
import { reasonOf } from '../../../proto/fault.ts';
import {
  decodePeerMessage,
  encodePeerMessage,
  FRAME_BYTES_MAX,
} from '../../../proto/peer/peer-codec.ts';
import type { Hello, PeerId, PeerMessage } from '../../../proto/peer/peer-messages.ts';
import { type Chunk, received } from './byte-streams.ts';
import type { Way } from './link-log.ts';

/** Unsent bytes for a peer that does not read: a few hundred leases, then it is abandoned. */
const UNSENT_BYTES_MAX: number = 4 * 1024 * 1024;

/** Frames are handled as they arrive, so only the bytes of one read of the socket wait. */
const UNREAD_BYTES_MAX: number = 4 * 1024 * 1024;

interface LinkEvents {
  /** Called with the first frame, the only hello. False ends the link. */
  hello(link: ControlLink, hello: Hello): boolean;
  message(link: ControlLink, message: PeerMessage): void;
  /** Called for every message, hello too, that was read or given to the stream. */
  passed(link: ControlLink, way: Way, message: PeerMessage, bytes: number): void;
  /** Called when anything has arrived. */
  heard(link: ControlLink): void;
  /** Called once, last. `why` is set if the peer broke the protocol. */
  ended(link: ControlLink, why: string | undefined): void;
}

export class ControlLink {
  readonly peer: PeerId;
  readonly connection: Connection;
  readonly #stream: Stream;
  readonly #events: LinkEvents;
  #hello: Hello | undefined;
  #closed = false;

  /** Sends hello, and runs until the stream ends. */
  constructor(stream: Stream, connection: Connection, hello: Hello, events: LinkEvents) {
    this.peer = connection.remotePeer.toString();
    this.connection = connection;
    this.#stream = stream;
    this.#events = events;
    stream.maxWriteBufferLength = UNSENT_BYTES_MAX;
    this.send(hello);
    // Never rejects: `ended` gets the reason.
    void this.#run();
  }

  /** The peer's hello; undefined until it has arrived. */
  get hello(): Hello | undefined {
    return this.#hello;
  }

  send(message: PeerMessage): void {
    const frame = encodePeerMessage(message);
    if (this.#sendFrame(frame)) this.#events.passed(this, 'out', message, frame.byteLength);
    // A message is never lost on a link that stays open.
    else this.close();
  }

  /** Sends a heartbeat, unless other bytes are waiting: they show life as well. */
  beat(): void {
    if (this.#stream.writeBufferLength === 0) this.#sendFrame(new Uint8Array(0));
  }

  close(): void {
    this.#closed = true;
    this.#stream.abort(new Error('the link is closed'));
  }

  /** False if the stream accepts nothing more. */
  #sendFrame(frame: Uint8Array): boolean {
    if (this.#stream.writeStatus !== 'writable') return false;
    let isSent = false;
    try {
      this.#stream.send(encode.single(frame));
      isSent = true;
    } catch {
      // The stream has just closed.
    }
    // A peer that never reads takes our memory, so it loses its connection, not only the stream.
    if (this.#stream.status === 'aborted' && !this.#closed) {
      this.connection.abort(new Error('the peer is not reading'));
    }
    return isSent;
  }

  async #run(): Promise<void> {
    let why: string | undefined;
    try {
      await pipe(
        received(this.#stream, UNREAD_BYTES_MAX),
        (source) => decode(source, { maxDataLength: FRAME_BYTES_MAX }),
        (frames) => this.#takeFrames(frames),
      );
    } catch (error) {
      // A reset is the end of a connection; anything else is a mistake of the peer.
      if (this.#stream.status === 'open') why = reasonOf(error);
    }
    this.close();
    this.#events.ended(this, why);
  }

  async #takeFrames(frames: AsyncIterable<Chunk>): Promise<void> {
    for await (const frame of frames) {
      this.#events.heard(this);
      if (frame.byteLength === 0) continue;
      const message = decodePeerMessage(frame.subarray());
      this.#events.passed(this, 'in', message, frame.byteLength);
      if (!this.#take(message)) return;
    }
  }

  #take(message: PeerMessage): boolean {
    if (this.#hello === undefined) {
      if (message.kind !== 'hello') throw new Error(`it sent ${message.kind} before hello`);
      this.#hello = message;
      return this.#events.hello(this, message);
    }
    if (message.kind === 'hello') throw new Error('it sent hello twice');
    this.#events.message(this, message);
    return true;
  }
}
