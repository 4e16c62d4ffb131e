/** One user's hold on a resource that is shared by rank. */

import type { Semaphore } from './semaphore.ts';

export class Turn {
  readonly #semaphore: Semaphore;
  #release: (() => void) | undefined;

  /** @param semaphore of size 1 */
  constructor(semaphore: Semaphore) {
    this.#semaphore = semaphore;
  }

  /** Takes the resource. If this user has it already, only waiters of the same or a lower rank go first. */
  async take(rank: number, signal: AbortSignal): Promise<void> {
    const next = this.#semaphore.take(1, rank, signal);
    this.leave();
    this.#release = await next;
  }

  leave(): void {
    this.#release?.();
    this.#release = undefined;
  }
}
