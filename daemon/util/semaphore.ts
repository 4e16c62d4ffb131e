/** A semaphore that limits the bytes in memory. Waiters of the same rank are served in FIFO order. */

export class Semaphore {
  #free: number;
  readonly #total: number;
  readonly #waiting: { bytes: number; rank: number; begin: () => void }[] = [];

  constructor(bytes: number) {
    this.#free = bytes;
    this.#total = bytes;
  }

  /**
   * Resolves when this many bytes are free, with the function that gives them back. A request above the limit
   * gets everything, once everybody else has given theirs back.
   * @param rank waiters with a lower one go first
   * @throws the reason of the signal, if it aborts the wait
   */
  async take(wanted: number, rank = 0, signal?: AbortSignal): Promise<() => void> {
    const bytes = Math.min(wanted, this.#total);
    signal?.throwIfAborted();
    if (this.#waiting.length > 0 || bytes > this.#free) await this.#wait(bytes, rank, signal);
    else this.#free -= bytes;
    return () => {
      this.#free += bytes;
      this.#wake();
    };
  }

  #wait(bytes: number, rank: number, signal: AbortSignal | undefined): Promise<void> {
    return new Promise((resolve, reject) => {
      const abort = (): void => {
        this.#waiting.splice(this.#waiting.indexOf(waiter), 1);
        this.#wake();
        reject(signal?.reason);
      };
      const begin = (): void => {
        signal?.removeEventListener('abort', abort);
        resolve();
      };
      const waiter = { bytes, rank, begin };
      signal?.addEventListener('abort', abort, { once: true });
      this.#waiting.splice(
        this.#waiting.findLastIndex((other) => other.rank <= rank) + 1,
        0,
        waiter,
      );
    });
  }

  #wake(): void {
    for (let next = this.#waiting[0]; next !== undefined; next = this.#waiting[0]) {
      if (next.bytes > this.#free) return;
      this.#free -= next.bytes;
      this.#waiting.shift();
      next.begin();
    }
  }
}
