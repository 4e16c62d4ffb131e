/** A FIFO semaphore that limits the bytes in memory. */

export class Semaphore {
  #free: number;
  readonly #total: number;
  readonly #waiting: { readonly bytes: number; readonly begin: () => void }[] = [];

  constructor(bytes: number) {
    this.#free = bytes;
    this.#total = bytes;
  }

  /**
   * Resolves when this many bytes are free, with the function that gives them back. A request above the limit
   * gets everything, once everybody else has given theirs back.
   */
  async take(bytes: number): Promise<() => void> {
    const offloaded = Math.min(bytes, this.#total);
    if (this.#waiting.length > 0 || offloaded > this.#free) {
      await new Promise<void>((begin) => this.#waiting.push({ bytes: offloaded, begin }));
    } else this.#free -= offloaded;
    return () => {
      this.#free += offloaded;
      this.#offload();
    };
  }

  #offload(): void {
    for (let next = this.#waiting[0]; next !== undefined; next = this.#waiting[0]) {
      if (next.bytes > this.#free) return;
      this.#free -= next.bytes;
      this.#waiting.shift();
      next.begin();
    }
  }
}
