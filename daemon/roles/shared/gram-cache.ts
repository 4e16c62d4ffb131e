/** Caches the Gram matrices of recent tasks, which the next ones are likely to share. */

import { squareBytes } from '../../core/importance/gram.ts';
import { tensorRows } from '../../core/models/row-groups.ts';
import type { Task } from '../../core/plan/plan.ts';
import { returnBuffer } from '../../util/buffer-pool.ts';
import type { HeldBuffers } from '../../util/held-buffers.ts';

/** If the result is a borrowed buffer, the cache returns it. */
type Load = (digest: Uint8Array, bytes: number) => Promise<Uint8Array>;

interface Entry {
  readonly bytes: number;
  readonly values: Promise<Uint8Array>;
  /** The tasks that use it, and one more while it is cached. */
  holders: number;
}

// Beside those of the last task, however large they are.
export const GRAM_CACHE_BYTES: number = 64 * 1024 * 1024;

export class GramCache {
  readonly #load: Load;
  readonly #held: HeldBuffers | undefined;
  /** Ordered from least to most recently used. */
  readonly #known = new Map<string, Entry>();

  /** @param held matrices that are in memory anyway, by digest */
  constructor(load: Load, held?: HeldBuffers) {
    this.#load = load;
    this.#held = held;
  }

  /** Gives `work` the task with the values of its Gram matrices, which it may use until it has ended. */
  async use<Result>(task: Task, work: (filled: Task) => Promise<Result>): Promise<Result> {
    const { tensor, columns, moments, headGram } = task;
    if (moments === undefined) return await work(task);
    const entry = this.#hold(moments.digest, squareBytes(columns, moments.span));
    try {
      const filled = { ...task, moments: { ...moments, values: await entry.values } };
      if (headGram === undefined) return await work(filled);
      // These are small, and would evict a large matrix that the next task needs.
      const bytes = squareBytes(tensorRows(tensor.shape).rowsPerSlice, headGram.width);
      const values = this.#findHeld(headGram.digest) ?? (await this.#load(headGram.digest, bytes));
      const withHeads = { ...filled, headGram: { ...headGram, values } };
      return await work(withHeads).finally(() => returnBuffer(values));
    } finally {
      release(entry);
    }
  }

  /** Frees the matrices that no task uses. */
  clear(): void {
    for (const key of this.#known.keys()) this.#evict(key);
  }

  /** A view of its own, so that returning it does not end the holder's loan. */
  #findHeld(digest: Uint8Array): Uint8Array | undefined {
    return this.#held?.get(digest.toHex())?.subarray();
  }

  #hold(digest: Uint8Array, bytes: number): Entry {
    const held = this.#findHeld(digest);
    // It is not cached, since its buffer is reused after its window.
    if (held !== undefined) return { bytes, values: Promise.resolve(held), holders: 1 };
    const key = digest.toHex();
    const known = this.#known.get(key);
    this.#known.delete(key);
    let others = 0;
    for (const [other, { bytes: otherBytes }] of [...this.#known].reverse()) {
      others += otherBytes;
      if (others > GRAM_CACHE_BYTES) this.#evict(other);
    }
    const entry = known ?? { bytes, values: this.#load(digest, bytes), holders: 1 };
    if (known === undefined) entry.values.catch(() => this.#evict(key));
    this.#known.set(key, entry);
    entry.holders++;
    return entry;
  }

  #evict(key: string): void {
    const entry = this.#known.get(key);
    this.#known.delete(key);
    if (entry !== undefined) release(entry);
  }
}

function release(entry: Entry): void {
  if (--entry.holders === 0) entry.values.then(returnBuffer, () => undefined);
}
