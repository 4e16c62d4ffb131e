/** Caches the Gram matrices of recent tasks, which the next ones are likely to share. */

import { squareBytes } from '../../core/importance/gram.ts';
import { tensorRows } from '../../core/models/row-groups.ts';
import type { Task } from '../../core/plan/plan.ts';

type Load = (digest: Uint8Array, bytes: number) => Promise<Uint8Array>;

// Beside those of the last task, however large they are.
export const GRAM_CACHE_BYTES: number = 64 * 1024 * 1024;

export class GramCache {
  readonly #load: Load;
  /** Ordered from least to most recently used. */
  readonly #known = new Map<string, { bytes: number; values: Promise<Uint8Array> }>();

  constructor(load: Load) {
    this.#load = load;
  }

  /** The task with the values of its Gram matrices. */
  async fill(task: Task): Promise<Task> {
    const { tensor, columns, moments, headGram } = task;
    if (moments === undefined) return task;
    const values = await this.#get(moments.digest, squareBytes(columns, moments.span));
    const filled = { ...task, moments: { ...moments, values } };
    if (headGram === undefined) return filled;
    // These are small, and would evict a large matrix that the next task needs.
    const bytes = squareBytes(tensorRows(tensor.shape).rowsPerSlice, headGram.width);
    return {
      ...filled,
      headGram: { ...headGram, values: await this.#load(headGram.digest, bytes) },
    };
  }

  #get(digest: Uint8Array, bytes: number): Promise<Uint8Array> {
    const key = digest.toHex();
    const values = this.#known.get(key)?.values ?? this.#load(digest, bytes);
    this.#known.delete(key);
    let others = 0;
    for (const [other, known] of [...this.#known].reverse()) {
      others += known.bytes;
      if (others > GRAM_CACHE_BYTES) this.#known.delete(other);
    }
    this.#known.set(key, { bytes, values });
    values.catch(() => this.#known.delete(key));
    return values;
  }
}
