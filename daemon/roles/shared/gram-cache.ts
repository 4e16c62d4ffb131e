/** Caches the Gram matrices of recent tasks, which the next ones are likely to share. */

import { hex } from '../../core/ids/unit-id.ts';
import { squareBytes } from '../../core/importance/gram.ts';
import type { Task } from '../../core/plan/plan.ts';

type Load = (digest: Uint8Array, bytes: number) => Promise<Uint8Array>;

// Beside those of the last task, however large they are.
const BYTES_MAX = 64 * 1024 * 1024;

export class GramCache {
  readonly #load: Load;
  /** Ordered from least to most recently used. */
  readonly #known = new Map<string, { bytes: number; values: Promise<Uint8Array> }>();

  constructor(load: Load) {
    this.#load = load;
  }

  /** The task with the values of its Gram matrices. */
  async fill(task: Task): Promise<Task> {
    if (task.moments === undefined) return task;
    const { digest } = task.moments;
    const [key, bytes] = [hex(digest), squareBytes(task.columns)];
    const values = this.#known.get(key)?.values ?? this.#load(digest, bytes);
    this.#known.delete(key);
    let others = 0;
    for (const [other, known] of [...this.#known].reverse()) {
      others += known.bytes;
      if (others > BYTES_MAX) this.#known.delete(other);
    }
    this.#known.set(key, { bytes, values });
    values.catch(() => this.#known.delete(key));
    return { ...task, moments: { digest, values: await values } };
  }
}
