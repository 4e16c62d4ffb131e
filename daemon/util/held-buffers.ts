/** Keeps borrowed buffers under names, in place of files that would be deleted a moment later. */

import { returnBuffer } from './buffer-pool.ts';

export class HeldBuffers {
  readonly #buffers = new Map<string, Uint8Array>();

  get names(): string[] {
    return [...this.#buffers.keys()];
  }

  has(name: string): boolean {
    return this.#buffers.has(name);
  }

  /** The bytes are valid until `keepOnly` leaves their name out. */
  get(name: string): Uint8Array | undefined {
    return this.#buffers.get(name);
  }

  /** Takes over the loan. A name always stands for the same bytes, so its first buffer stays. */
  add(name: string, borrowed: Uint8Array): void {
    if (this.#buffers.has(name)) returnBuffer(borrowed);
    else this.#buffers.set(name, borrowed);
  }

  /** Returns all others to the pool. Nobody may use them any more. */
  keepOnly(names: readonly string[]): void {
    const kept = new Set(names);
    for (const [name, buffer] of this.#buffers) {
      if (kept.has(name)) continue;
      this.#buffers.delete(name);
      returnBuffer(buffer);
    }
  }

  /** Leaves all to the garbage collector, since work that has failed may still read them. */
  clear(): void {
    this.#buffers.clear();
  }
}
