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
   */
  async take(wanted: number, rank = 0): Promise<() => void> {
    const bytes = Math.min(wanted, this.#total);
    if (this.#waiting.length > 0 || bytes > this.#free) {
      const at = this.#waiting.findLastIndex((other) => other.rank <= rank) + 1;
      await new Promise<void>((begin) => this.#waiting.splice(at, 0, { bytes, rank, begin }));
    } else this.#free -= bytes;
    return () => {
      this.#free += bytes;
      this.#wake();
    };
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
