/** A keyed wait list: each waiter sleeps until it is woken, aborted or timed out. */

export class Waiters {
  readonly #keys = new Map<() => void, string>();

  /**
   * Resolves after `wake(key)`, and also if the signal or the timer comes first.
   * @param timer starts one, and returns the function that cancels it
   */
  wait(key: string, signal?: AbortSignal, timer?: (end: () => void) => () => void): Promise<void> {
    return new Promise((resolve) => {
      const end = (): void => {
        cancel?.();
        signal?.removeEventListener('abort', end);
        this.#keys.delete(end);
        resolve();
      };
      const cancel = timer?.(end);
      signal?.addEventListener('abort', end);
      this.#keys.set(end, key);
    });
  }

  wake(key: string): void {
    for (const [end, awaited] of this.#keys) if (awaited === key) end();
  }
}
