/**
 * Requests blocks from a peer, and puts their bytes into the caller's memory.
 *
 *   request ──▶   ◀── reply, bytes ──▶ the caller's memory
 *
 * Replies come in the order of the requests. The stream is never paused, because it never gets
 * more than was requested. Read next: blob-pull.ts.
 */

import type { Connection, Stream, StreamMessageEvent } from '@libp2p/interface';
import { encode } from 'it-length-prefixed';
import {
  BLOCK_REPLY_BYTES_MAX,
  decodeBlockReply,
  encodeBlockRequest,
} from '../../../proto/peer/peer-codec.ts';
import type { BlockReply, BlockRequest } from '../../../proto/peer/peer-messages.ts';
import { assert } from '../../util/assert.ts';
import { BLOCK_PROTOCOL, BLOCKS_ASKED_MAX } from './block-limits.ts';

/** A stream with open requests that is silent for this long is dead. */
const STALL_MS_MAX = 20_000;

const OPEN_MS_MAX = 5000;

type ReceivedBlock = BlockReply | 'absent';

interface Asked {
  readonly into: Uint8Array;
  /** Takes the bytes that follow the reply: `into`, or its start if they are packed. */
  body: Uint8Array;
  filled: number;
  /** The reply's fields, once its bytes start. */
  reply: BlockReply | undefined;
  readonly resolve: (block: ReceivedBlock) => void;
  readonly reject: (error: Error) => void;
}

export class BlockStream {
  readonly #stream: Stream;
  readonly #heard: (bytes: number) => void;
  readonly #asked: Asked[] = [];
  /** The reply, byte by byte: its length first. */
  readonly #words: number[] = [];
  #timer: NodeJS.Timeout | undefined;

  static async open(
    connection: Connection,
    signal: AbortSignal,
    heard: (bytes: number) => void,
  ): Promise<BlockStream> {
    const within = AbortSignal.any([signal, AbortSignal.timeout(OPEN_MS_MAX)]);
    return new BlockStream(await connection.newStream(BLOCK_PROTOCOL, { signal: within }), heard);
  }

  private constructor(stream: Stream, heard: (bytes: number) => void) {
    this.#stream = stream;
    this.#heard = heard;
    stream.addEventListener('message', (event) => this.#take(event));
    const ended = (): void => this.#fail(new Error('the stream ended'));
    stream.addEventListener('close', ended);
    stream.addEventListener('remoteCloseWrite', ended);
  }

  get open(): boolean {
    return this.#stream.status === 'open' && this.#stream.remoteWriteStatus === 'writable';
  }

  /** Whether there are no open requests. */
  get idle(): boolean {
    return this.#asked.length === 0;
  }

  /** Resolves when the block has arrived, or the peer does not have it. The caller unpacks and checks the bytes. */
  async pull(request: BlockRequest, into: Uint8Array): Promise<ReceivedBlock> {
    assert(into.length === request.bytes, 'a block has its place');
    assert(this.#asked.length < BLOCKS_ASKED_MAX, 'no more blocks are asked for than allowed');
    if (!this.open) throw new Error('the stream has ended');
    return new Promise((resolve, reject) => {
      this.#asked.push({ into, body: into, filled: 0, reply: undefined, resolve, reject });
      this.#watch();
      try {
        this.#stream.send(encode.single(encodeBlockRequest(request)));
      } catch (error) {
        this.#fail(error instanceof Error ? error : new Error(String(error)));
      }
    });
  }

  /** From now on no caller's memory is written to. */
  close(): void {
    this.#fail(new Error('the stream is closed'));
  }

  #take({ data }: StreamMessageEvent): void {
    this.#heard(data.byteLength);
    this.#watch();
    try {
      if (data instanceof Uint8Array) this.#takeBytes(data);
      else for (const part of data) this.#takeBytes(part);
    } catch (error) {
      this.#fail(error instanceof Error ? error : new Error(String(error)));
    }
  }

  #takeBytes(bytes: Uint8Array): void {
    for (let at = 0; at < bytes.length;) {
      const [asked] = this.#asked;
      if (asked === undefined) throw new Error('received data that was not requested');
      if (asked.reply === undefined) {
        this.#takeWord(asked, bytes[at] ?? 0);
        at += 1;
      } else {
        const step = Math.min(asked.body.length - asked.filled, bytes.length - at);
        asked.body.set(bytes.subarray(at, at + step), asked.filled);
        asked.filled += step;
        at += step;
      }
      if (asked.reply !== undefined && asked.filled === asked.body.length) {
        this.#asked.shift();
        asked.resolve(asked.reply);
      }
    }
  }

  #takeWord(asked: Asked, byte: number): void {
    this.#words.push(byte);
    const length = this.#words[0] ?? 0;
    if (length > BLOCK_REPLY_BYTES_MAX) throw new Error('a reply is too long');
    if (this.#words.length <= length) return;
    const reply = decodeBlockReply(Uint8Array.from(this.#words.splice(0).slice(1)));
    if (reply.bytes === 0) {
      this.#asked.shift();
      asked.resolve('absent');
    } else if (reply.bytes !== asked.into.length || (reply.packedBytes ?? 0) >= reply.bytes) {
      throw new Error('a reply has the wrong length');
    } else {
      asked.reply = reply;
      asked.body = asked.into.subarray(0, reply.packedBytes);
    }
  }

  #fail(error: Error): void {
    clearTimeout(this.#timer);
    for (const { reject } of this.#asked.splice(0)) reject(error);
    if (this.#stream.status === 'open') this.#stream.abort(error);
  }

  #watch(): void {
    this.#timer?.refresh();
    this.#timer ??= setTimeout(() => {
      if (!this.idle) this.#fail(new Error('no data received'));
    }, STALL_MS_MAX);
    this.#timer.unref();
  }
}
