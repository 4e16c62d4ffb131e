/**
 * Answers requests for blocks, in order, as fast as the peer reads.
 *
 *   request ──▶ provider.read ──▶ checksum ──▶ reply, bytes ──▶ the peer
 *
 * Blocks are read ahead while the one before is being sent, at most as many as a stream may have
 * requested. Read next: block-stream.ts, the other end.
 */

import type { Connection, Stream } from '@libp2p/interface';
import { decode, encode } from 'it-length-prefixed';
import { pipe } from 'it-pipe';
import { joinBytes } from '../../../proto/encoding/bytes.ts';
import {
  BLOCK_REQUEST_BYTES_MAX,
  decodeBlockRequest,
  encodeBlockReply,
} from '../../../proto/peer/peer-codec.ts';
import type { BlockReply, BlockRequest, PeerId } from '../../../proto/peer/peer-messages.ts';
import type { BlobProvider, ConnectedPeer, TransferKernels } from '../../ports/index.ts';
import { Semaphore } from '../../util/semaphore.ts';
import { BLOCK_STREAMS_MAX, BLOCKS_ASKED_MAX } from './block-limits.ts';
import { type Chunk, received, sendAll } from './byte-streams.ts';
import type { ControlLinks } from './control-links.ts';
import type { GuestBudget } from './guest-limits.ts';
import type { LinkMeter } from './link-meters.ts';
import type { NodeOptions } from './node-options.ts';
import type { Tally } from './tally.ts';

/** Bytes for all peers together that are read, but not sent yet. */
const IN_FLIGHT_BYTES_MAX: number = 256 * 1024 * 1024;

/** A peer that reads nothing for this long takes memory that others need. */
const STALL_MS_MAX = 20_000;

/** A peer may ask before its hello has arrived. */
const HELLO_WAIT_MS = 5000;

/** Copying so few bytes costs less than a frame of their own. */
const JOINED_BYTES_MAX: number = 128 * 1024;

/** Under an upload limit all streams advance in such steps, so that no peer takes its stream for stalled. */
const STEP_BYTES: number = 32 * 1024;

const REQUESTS_BYTES_MAX: number = 4 * BLOCKS_ASKED_MAX * BLOCK_REQUEST_BYTES_MAX;

interface ServerOptions {
  readonly links: ControlLinks;
  readonly sent: Tally;
  readonly meter: LinkMeter;
  readonly kernels: TransferKernels;
  readonly guests?: GuestBudget;
  readonly uploadPace?: NodeOptions['uploadPace'];
}

interface Block {
  /** Undefined if nobody has it, or not for this peer. */
  readonly found: { readonly bytes: Uint8Array; readonly reply: BlockReply } | undefined;
  /** Called when the bytes have been sent. */
  readonly sent: () => void;
  readonly release: () => void;
}

export class BlobServer {
  readonly #options: ServerOptions;
  readonly #providers = new Set<{ readonly provider: BlobProvider }>();
  readonly #budget = new Semaphore(IN_FLIGHT_BYTES_MAX);
  readonly #streams = new Map<PeerId, number>();

  constructor(options: ServerOptions) {
    this.#options = options;
  }

  serve(provider: BlobProvider): () => void {
    // An object of its own, so that the same provider can be added twice.
    const own = { provider };
    this.#providers.add(own);
    return () => this.#providers.delete(own);
  }

  async accept(stream: Stream, connection: Connection): Promise<void> {
    const peer = connection.remotePeer.toString();
    const open = this.#streams.get(peer) ?? 0;
    // libp2p limits the streams of a connection, but a peer may have many connections.
    if (open >= BLOCK_STREAMS_MAX) {
      stream.abort(new Error('too many block streams'));
      return;
    }
    this.#streams.set(peer, open + 1);
    try {
      await new Service(stream, peer, this).run();
    } catch (error) {
      stream.abort(error instanceof Error ? error : new Error(String(error)));
    } finally {
      const left = (this.#streams.get(peer) ?? 1) - 1;
      if (left > 0) this.#streams.set(peer, left);
      else this.#streams.delete(peer);
    }
  }

  /** @throws if the peer may have nothing at all */
  async read(peer: PeerId, request: BlockRequest): Promise<Block> {
    const { blob, offset, bytes, isDigestKnown } = request;
    const { guests, meter, kernels } = this.#options;
    const giveBack = await (guests?.take(peer, bytes) ?? this.#budget.take(bytes));
    try {
      const to = await this.#member(peer);
      for (const { provider } of this.#providers) {
        const found = await provider.read(to, blob, offset, bytes);
        if (found === undefined) continue;
        if (found.length !== bytes) throw new Error('a provider returned the wrong length');
        const digest = isDigestKnown ? undefined : await kernels.checksum(found);
        const packedBytes = blob.kind === 'source' ? await kernels.packWeights(found) : undefined;
        const body = found.subarray(0, packedBytes);
        const sent = (): void => {
          this.#options.sent.add(peer, body.length);
          meter.add(peer, body.length);
          provider.sent?.(to, blob, bytes);
        };
        // A provider may wait for activations, and that time says nothing about the link.
        meter.begin(peer);
        const release = (): void => {
          giveBack();
          meter.end(peer);
        };
        const reply = { bytes, digest, packedBytes };
        return { found: { bytes: body, reply }, sent, release };
      }
      return { found: undefined, sent: () => undefined, release: giveBack };
    } catch (error) {
      giveBack();
      throw error;
    }
  }

  async #member(peer: PeerId): Promise<ConnectedPeer> {
    const { links } = this.#options;
    const to = await links.whenConnected(peer, HELLO_WAIT_MS);
    if (to === undefined) throw new Error('blocks are served only to members, after hello');
    return to;
  }

  heard(peer: PeerId): void {
    this.#options.links.heard(peer);
  }

  paced(chunks: readonly Chunk[]): Iterable<Chunk> | AsyncIterable<Chunk> {
    const pace = this.#options.uploadPace?.();
    return pace === undefined ? chunks : inSteps(chunks, pace);
  }
}

/** Answers the requests of one stream. */
class Service {
  readonly #stream: Stream;
  readonly #peer: PeerId;
  readonly #server: BlobServer;
  #asked = 0;
  #answered: Promise<void> = Promise.resolve();
  #timer: NodeJS.Timeout | undefined;

  constructor(stream: Stream, peer: PeerId, server: BlobServer) {
    this.#stream = stream;
    this.#peer = peer;
    this.#server = server;
  }

  async run(): Promise<void> {
    try {
      await pipe(
        received(this.#stream, REQUESTS_BYTES_MAX),
        (source) => decode(source, { maxDataLength: BLOCK_REQUEST_BYTES_MAX }),
        (frames) => this.#takeFrames(frames),
      );
    } catch (error) {
      this.#stream.abort(error instanceof Error ? error : new Error(String(error)));
    } finally {
      // A read that has started counts for this peer until it ends.
      await this.#answered;
      clearTimeout(this.#timer);
    }
    if (this.#stream.status === 'open') await this.#stream.close();
  }

  async #takeFrames(frames: AsyncIterable<Chunk>): Promise<void> {
    for await (const frame of frames) {
      const request = decodeBlockRequest(frame.subarray());
      this.#asked += 1;
      if (this.#asked > BLOCKS_ASKED_MAX)
        throw new Error('more blocks were requested than allowed');
      this.#server.heard(this.#peer);
      const block = this.#server.read(this.#peer, request);
      block.catch(() => undefined);
      this.#answered = this.#answered.then(() => this.#answer(block));
    }
  }

  /** Never rejects: an error ends the stream. */
  async #answer(reading: Promise<Block>): Promise<void> {
    let block: Block | undefined;
    try {
      block = await reading;
      this.#moved();
      await sendAll(this.#stream, this.#server.paced(replyOf(block)), () => this.#moved());
      clearTimeout(this.#timer);
      this.#asked -= 1;
      block.sent();
    } catch (error) {
      this.#stream.abort(error instanceof Error ? error : new Error(String(error)));
    } finally {
      block?.release();
    }
  }

  #moved(): void {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(
      () => this.#stream.abort(new Error('the peer is not reading the stream')),
      STALL_MS_MAX,
    );
    this.#timer.unref();
  }
}

function replyOf({ found }: Block): Chunk[] {
  if (found === undefined) return [encode.single(encodeBlockReply({ bytes: 0 }))];
  const { bytes } = found;
  const reply = encode.single(encodeBlockReply(found.reply));
  return bytes.length <= JOINED_BYTES_MAX ? [joinBytes([reply.subarray(), bytes])] : [reply, bytes];
}

async function* inSteps(
  chunks: readonly Chunk[],
  pace: (bytes: number) => Promise<void>,
): AsyncGenerator<Chunk> {
  for (const chunk of chunks) {
    for (let offset = 0; offset < chunk.byteLength; offset += STEP_BYTES) {
      const step = chunk.subarray(offset, Math.min(offset + STEP_BYTES, chunk.byteLength));
      await pace(step.byteLength);
      yield step;
    }
  }
}
