/** Wraps a range of a file as a lazily read Blob, so that `fetch` knows its length and can repeat it after a redirect. */

export type Read = (offset: number, into: Uint8Array) => Promise<void>;

// Small enough that a slow uplink takes one every few seconds.
export const CHUNK_BYTES: number = 256 * 1024;

/** Only the members below give the file's content. */
export class DiskBlob extends Blob {
  override readonly size: number;
  readonly #read: Read;
  readonly #start: number;

  constructor(read: Read, start: number, end: number) {
    super([]);
    this.size = end - start;
    this.#read = read;
    this.#start = start;
  }

  static of(bytes: Uint8Array): DiskBlob {
    const read: Read = async (at, into) => into.set(bytes.subarray(at, at + into.length));
    return new DiskBlob(read, 0, bytes.length);
  }

  /** The same bytes, of which each chunk is read only after `wait` has resolved for its size. */
  paced(wait: (bytes: number) => Promise<void>): DiskBlob {
    const read: Read = (at, into) => wait(into.length).then(() => this.#read(at, into));
    return new DiskBlob(read, this.#start, this.#start + this.size);
  }

  override slice(start = 0, end: number = this.size): Blob {
    const offsetOf = (at: number): number => this.#start + Math.min(at, this.size);
    return new DiskBlob(this.#read, offsetOf(start), offsetOf(end));
  }

  override arrayBuffer(): Promise<ArrayBuffer> {
    return new Response(this.stream()).arrayBuffer();
  }

  override stream(): ReturnType<Blob['stream']> {
    let done = 0;
    return new ReadableStream({
      pull: async (controller) => {
        const chunk = new Uint8Array(Math.min(CHUNK_BYTES, this.size - done));
        if (chunk.length > 0) {
          await this.#read(this.#start + done, chunk);
          done += chunk.length;
          controller.enqueue(chunk);
        }
        if (done === this.size) controller.close();
      },
    });
  }
}
