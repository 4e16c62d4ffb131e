/**
 * Sends one request and one response on a stream of its own.
 *
 *   ask ──▶ request frame ──▶ handler ──▶ answer frame ──▶ the asker
 *
 * For requests without a control link, such as joining, when the client is not a member yet.
 */

import type { Connection, Libp2p, Stream } from '@libp2p/interface';
import { decode, encode } from 'it-length-prefixed';
import { pipe } from 'it-pipe';
import { FaultError, reasonOf } from '../../../proto/fault.ts';
import { PACKAGE_BYTES_MAX, PACKAGE_PROTOCOL } from '../../../proto/peer/package-request.ts';
import { FRAME_BYTES_MAX } from '../../../proto/peer/peer-codec.ts';
import type { PeerId } from '../../../proto/peer/peer-messages.ts';
import { assert } from '../../util/assert.ts';
import { ADDRESSES_MAX } from './addresses.ts';
import { type Chunk, received, sendAll } from './byte-streams.ts';
import type { Gate } from './connection-gater.ts';
import { connectionsTo } from './control-links.ts';
import { networkFaults } from './faults.ts';
import type { Access, AskTarget } from './node-options.ts';
import type { RaceDial } from './race-dial.ts';

const answerBytesMax = (protocol: string): number =>
  protocol === PACKAGE_PROTOCOL ? PACKAGE_BYTES_MAX : FRAME_BYTES_MAX;

/** The client must send its request and read the answer within this time. */
const REQUEST_MS_MAX = 10_000;

/** Requests of one kind from one peer at a time. */
const REQUESTS_MAX = 8;

export type Answerer = (from: PeerId, request: Uint8Array) => Promise<Uint8Array>;

export class RequestResponse {
  readonly #libp2p: Libp2p;
  readonly #race: RaceDial;
  readonly #gate: Gate;

  constructor(libp2p: Libp2p, race: RaceDial, gate: Gate) {
    this.#libp2p = libp2p;
    this.#race = race;
    this.#gate = gate;
  }

  async ask(
    target: AskTarget,
    protocol: string,
    request: Uint8Array,
    signal: AbortSignal,
  ): Promise<Uint8Array> {
    assert(request.length <= FRAME_BYTES_MAX, 'a request fits a frame');
    const done = this.#gate.asking(target.peer);
    try {
      const connection = await this.#connect(target, signal);
      return await this.#askOn(connection, protocol, request, signal);
    } catch (error) {
      signal.throwIfAborted();
      throw error;
    } finally {
      done();
      if (!this.#gate.admits(target.peer)) this.#hangUp(target.peer);
    }
  }

  answer(protocol: string, access: Access, answerer: Answerer): void {
    const handler = async (stream: Stream, connection: Connection): Promise<void> => {
      const from = connection.remotePeer.toString();
      const timer = setTimeout(() => stream.abort(new Error('too slow')), REQUEST_MS_MAX);
      try {
        if (!this.#gate.mayUse(from, access))
          throw new Error('that peer may not send this request');
        const request = await oneFrame(stream, FRAME_BYTES_MAX);
        clearTimeout(timer);
        const answer = await answerer(from, request);
        assert(answer.length <= answerBytesMax(protocol), 'an answer fits a frame');
        await say(stream, answer);
      } catch (error) {
        clearTimeout(timer);
        stream.abort(error instanceof Error ? error : new Error(String(error)));
      }
    };
    const limits = { maxInboundStreams: REQUESTS_MAX, maxOutboundStreams: REQUESTS_MAX };
    // Registered when it returns; it rejects only for a protocol that has a handler.
    void this.#libp2p.handle(protocol, handler, limits);
  }

  async #connect({ peer, addresses }: AskTarget, signal: AbortSignal): Promise<Connection> {
    const open = connectionsTo(this.#libp2p, peer).find(({ status }) => status === 'open');
    if (open !== undefined) return open;
    const found = addresses.slice(0, ADDRESSES_MAX);
    if (found.length === 0) {
      throw new FaultError(networkFaults.unreachable, { key: peer, why: 'it has no address' });
    }
    try {
      return await this.#race.dial(peer, found, signal);
    } catch (cause) {
      throw new FaultError(
        networkFaults.unreachable,
        { key: peer, why: reasonOf(cause) },
        { cause },
      );
    }
  }

  async #askOn(
    connection: Connection,
    protocol: string,
    request: Uint8Array,
    signal: AbortSignal,
  ): Promise<Uint8Array> {
    let stream: Stream | undefined;
    const stop = (): void => stream?.abort(new Error('the request was cancelled'));
    signal.addEventListener('abort', stop);
    try {
      stream = await connection.newStream(protocol, { signal });
      signal.throwIfAborted();
      await say(stream, request);
      return await oneFrame(stream, answerBytesMax(protocol));
    } catch (cause) {
      const key = connection.remotePeer.toString();
      throw new FaultError(networkFaults.noAnswer, { key, why: reasonOf(cause) }, { cause });
    } finally {
      signal.removeEventListener('abort', stop);
      if (stream?.status === 'open') stream.abort(new Error('the response was received'));
    }
  }

  #hangUp(peer: PeerId): void {
    for (const connection of connectionsTo(this.#libp2p, peer)) {
      connection.abort(new Error('the request is complete'));
    }
  }
}

/** Sends one frame, and closes this side of the stream. */
async function say(stream: Stream, frame: Uint8Array): Promise<void> {
  await pipe(
    [frame],
    (source) => encode(source, { maxDataLength: frame.length }),
    (chunks) => sendAll(stream, chunks),
  );
  await stream.close();
}

/** Reads the first frame, and nothing after it. */
async function oneFrame(stream: Stream, bytesMax: number): Promise<Uint8Array> {
  return pipe(
    // A frame, its length, and bytes that may arrive in the same packet.
    received(stream, 2 * bytesMax),
    (source) => decode(source, { maxDataLength: bytesMax }),
    firstOf,
  );
}

async function firstOf(frames: AsyncIterable<Chunk>): Promise<Uint8Array> {
  for await (const frame of frames) return new Uint8Array(frame.subarray());
  throw new Error('no message was received');
}
