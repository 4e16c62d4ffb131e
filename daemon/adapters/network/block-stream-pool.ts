/**
 * Keeps streams to peers open, because a new one costs two round trips, and limits the blocks in flight.
 */

import type { PeerId } from '../../../proto/peer/peer-messages.ts';
import { Waiters } from '../../util/waiters.ts';
import { BLOCK_STREAMS_MAX, BLOCK_STREAMS_TOTAL_MAX } from './block-limits.ts';
import { BlockStream } from './block-stream.ts';
import type { ControlLinks } from './control-links.ts';
import type { LinkMeter } from './link-meters.ts';
import type { Tally } from './tally.ts';

/** A peer that disconnects may come back within this time. */
const RECONNECT_MS_MAX = 10_000;

interface Streams {
  readonly idle: BlockStream[];
  busy: number;
}

export class BlockStreamPool {
  readonly #links: ControlLinks;
  readonly #received: Tally;
  readonly #meter: LinkMeter;
  readonly #peers = new Map<PeerId, Streams>();
  readonly #waiting = new Waiters();
  #busy = 0;

  constructor(links: ControlLinks, received: Tally, meter: LinkMeter) {
    this.#meter = meter;
    this.#links = links;
    this.#received = received;
  }

  /**
   * Resolves with a stream that nobody else uses until it is given back.
   * @throws if the peer is not connected in time, or the signal aborts
   */
  async take(peer: PeerId, signal: AbortSignal): Promise<BlockStream> {
    // The wait for a peer to come back must not hold up requests to others.
    if ((await this.#links.whenConnected(peer, RECONNECT_MS_MAX, signal)) === undefined) {
      signal.throwIfAborted();
      throw new Error('it is not connected');
    }
    const streams = await this.#turn(peer, signal);
    try {
      const kept = streams.idle.splice(0).filter((stream) => stream.open);
      const stream = kept.pop();
      streams.idle.push(...kept);
      return stream ?? (await this.#open(peer, signal));
    } catch (error) {
      this.#done(peer, streams);
      throw error;
    }
  }

  giveBack(peer: PeerId, stream: BlockStream): void {
    const streams = this.#peers.get(peer);
    if (streams === undefined) return;
    if (stream.open && stream.idle) streams.idle.push(stream);
    else stream.close();
    this.#done(peer, streams);
  }

  stop(): void {
    for (const { idle } of this.#peers.values()) for (const stream of idle) stream.close();
  }

  async #turn(peer: PeerId, signal: AbortSignal): Promise<Streams> {
    while (true) {
      const streams = this.#peers.get(peer) ?? { idle: [], busy: 0 };
      if (streams.busy < BLOCK_STREAMS_MAX && this.#busy < BLOCK_STREAMS_TOTAL_MAX) {
        this.#peers.set(peer, streams);
        streams.busy += 1;
        this.#busy += 1;
        this.#meter.begin(peer);
        return streams;
      }
      await this.#waiting.wait('stream', signal);
      signal.throwIfAborted();
    }
  }

  async #open(peer: PeerId, signal: AbortSignal): Promise<BlockStream> {
    const connection = this.#links.connectionTo(peer);
    if (connection === undefined) throw new Error('it disconnected');
    return BlockStream.open(connection, signal, (bytes) => {
      this.#links.heard(peer);
      this.#received.add(peer, bytes);
      this.#meter.add(peer, bytes);
    });
  }

  #done(peer: PeerId, streams: Streams): void {
    streams.busy -= 1;
    this.#busy -= 1;
    this.#meter.end(peer);
    if (streams.busy === 0 && streams.idle.length === 0) this.#peers.delete(peer);
    this.#waiting.wake('stream');
  }
}
