/**
 * Background work whose owner waits for all of it in the end.
 *
 *   add, add … ──▶ ended        a failure is reported at once, and the other work continues
 */

export class TaskGroup {
  readonly #onFailure: (error: unknown) => void;
  readonly #busy = new Set<Promise<unknown>>();

  constructor(onFailure: (error: unknown) => void) {
    this.#onFailure = onFailure;
  }

  add(work: Promise<unknown>): void {
    const tracked = work.catch(this.#onFailure).finally(() => this.#busy.delete(tracked));
    this.#busy.add(tracked);
  }

  /** Resolves when all work has ended, including what was added meanwhile. */
  async ended(): Promise<void> {
    while (this.#busy.size > 0) await Promise.race(this.#busy);
  }
}

/** Waits for all even if one fails, so that none still uses its buffers or files afterwards. */
export async function allEnded(work: readonly Promise<void>[]): Promise<void> {
  await Promise.allSettled(work);
  await Promise.all(work);
}
