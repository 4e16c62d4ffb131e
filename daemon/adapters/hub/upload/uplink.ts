/**
 * Shares this machine's uplink among the PUT requests of a release.
 *
 * An interruption loses the parts that are on their way, so a slow line carries only two at a time.
 */

import { Waiters } from '../../../util/waiters.ts';
import { DiskBlob, type Read } from '../connection/disk-blob.ts';
import { Silence } from '../connection/silence.ts';
import type { HubTransport } from '../hub-transport.ts';

const CONNECTIONS_MIN = 2;
export const CONNECTIONS_MAX = 6;
// A connection is added after a part that was faster than this, and removed after one of less than half.
const FAST_BYTES_PER_SECOND = 500_000;
// After the last read, the socket still holds several MiB, and the storage has yet to answer.
const DRAIN_MS_MAX = 300_000;

export interface Put {
  readonly url: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly start: number;
  readonly end: number;
}

export class Uplink {
  readonly #transport: HubTransport;
  readonly #onBytes: (bytes: number) => void;
  readonly #active = new Set<Silence>();
  readonly #waiters = new Waiters();
  #limit = CONNECTIONS_MIN;

  /** @param onBytes called with the bytes that were sent, and with a negative number after a failure */
  constructor(transport: HubTransport, onBytes: (bytes: number) => void) {
    this.#transport = transport;
    this.#onBytes = onBytes;
  }

  /**
   * Makes one attempt to send a range of a file, as soon as a connection is free.
   * @throws the error of `read`; otherwise FaultError, or Passing if another attempt may succeed
   */
  async put(put: Put, read: Read, signal: AbortSignal): Promise<Response> {
    while (this.#active.size >= this.#limit && !signal.aborted)
      await this.#waiters.wait('', signal);
    signal.throwIfAborted();
    const silence = new Silence(signal);
    this.#active.add(silence);
    try {
      const startMs = performance.now();
      const response = await this.#send(put, read, silence);
      this.#adapt((1000 * (put.end - put.start)) / (performance.now() - startMs));
      return response;
    } finally {
      silence.end();
      this.#active.delete(silence);
      this.#waiters.wake('');
    }
  }

  async #send({ url, headers, start, end }: Put, read: Read, silence: Silence): Promise<Response> {
    let counted = 0;
    let readError: unknown;
    const readChunk: Read = async (offset, into) => {
      try {
        await read(offset, into);
      } catch (error) {
        // `fetch` would report it as a broken connection.
        readError = error;
        throw error;
      }
      // An abandoned attempt may still be reading.
      if (!this.#active.has(silence)) return;
      const reached = offset + into.length;
      this.#onBytes(reached - start - counted);
      counted = reached - start;
      // Connections take turns on a full line, so one is dead only if all are silent.
      for (const each of this.#active) each.broken();
      if (reached === end) silence.allow(DRAIN_MS_MAX);
    };
    const body = new DiskBlob(readChunk, start, end);
    try {
      return await this.#transport.exchange(url, { method: 'PUT', headers, body }, silence);
    } catch (error) {
      this.#onBytes(-counted);
      throw readError ?? error;
    }
  }

  #adapt(bytesPerSecond: number): void {
    if (bytesPerSecond > FAST_BYTES_PER_SECOND) {
      this.#limit = Math.min(CONNECTIONS_MAX, this.#limit + 1);
    } else if (bytesPerSecond < FAST_BYTES_PER_SECOND / 2) {
      this.#limit = Math.max(CONNECTIONS_MIN, this.#limit - 1);
    }
  }
}
