/**
 * Reads a libp2p stream as an async iterable, and writes to one at the speed at which it sends.
 *
 *   stream ──▶ received ──▶ chunks       chunks ──▶ sendAll ──▶ stream
 *
 * libp2p's own iterator never pauses its sender, and its `onDrain` waits only the first time, so
 * this file uses the events themselves.
 */

import type { Stream, StreamMessageEvent } from '@libp2p/interface';

export type Chunk = StreamMessageEvent['data'];

const NOISE_PAYLOAD_BYTES = 65_519;
const YAMUX_HEADER_BYTES = 12;
/** Bytes that are sent at a time: whole Noise messages, and few enough that other streams get their turn. */
const CHUNK_BYTES_MAX = 4 * NOISE_PAYLOAD_BYTES - YAMUX_HEADER_BYTES;

/**
 * Chunks as they arrive, until the far end closes its side; throws if the stream is reset.
 * More than `queuedBytesMax` unread bytes reset it, so use it for small messages that are read at once.
 */
export async function* received(stream: Stream, queuedBytesMax: number): AsyncGenerator<Chunk> {
  const queue: Chunk[] = [];
  let queuedBytes = 0;
  let wake: () => void = () => undefined;
  const onMessage = (event: StreamMessageEvent): void => {
    queue.push(event.data);
    queuedBytes += event.data.byteLength;
    if (queuedBytes > queuedBytesMax) stream.abort(new Error('the peer sent more than the limit'));
    wake();
  };
  const onEnd = (): void => wake();
  stream.addEventListener('message', onMessage);
  stream.addEventListener('end', onEnd);
  stream.addEventListener('close', onEnd);
  try {
    while (true) {
      const chunk = queue.shift();
      if (chunk !== undefined) {
        queuedBytes -= chunk.byteLength;
        yield chunk;
      } else if (stream.status === 'aborted' || stream.status === 'reset') {
        throw new Error(`the stream was ${stream.status}`);
      } else if (stream.readableEnded || stream.status === 'closed') {
        return;
      } else {
        await new Promise<void>((resolve) => {
          wake = resolve;
        });
      }
    }
  } finally {
    stream.removeEventListener('message', onMessage);
    stream.removeEventListener('end', onEnd);
    stream.removeEventListener('close', onEnd);
  }
}

const WRITE_EVENTS = ['drain', 'idle', 'close'] as const;

/** Waits until `isBusy` is false; throws if the stream ends first. */
async function waitWhile(stream: Stream, isBusy: () => boolean): Promise<void> {
  while (isBusy() && stream.writeStatus !== 'closed') {
    await new Promise<void>((resolve) => {
      const done = (): void => {
        for (const event of WRITE_EVENTS) stream.removeEventListener(event, done);
        resolve();
      };
      for (const event of WRITE_EVENTS) stream.addEventListener(event, done);
    });
  }
  // The far end may have read everything and gone before this end notices.
  const isDone = stream.status === 'reset' && !isBusy();
  if (stream.status !== 'open' && !isDone) throw new Error(`the stream is ${stream.status}`);
}

/**
 * Sends all bytes, no faster than the stream accepts them; calls `moved` for every chunk. It resolves once the
 * connection has the last byte, even if other streams keep that connection full.
 */
export async function sendAll(
  stream: Stream,
  source: Iterable<Chunk> | AsyncIterable<Chunk>,
  moved: () => void = () => undefined,
): Promise<void> {
  for await (const chunk of source) {
    for (let offset = 0; offset < chunk.byteLength; offset += CHUNK_BYTES_MAX) {
      await waitWhile(stream, () => stream.writableNeedsDrain);
      const end = Math.min(offset + CHUNK_BYTES_MAX, chunk.byteLength);
      stream.send(chunk.subarray(offset, end));
      moved();
    }
  }
  await waitWhile(stream, () => stream.writeBufferLength > 0);
}
