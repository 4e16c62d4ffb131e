/**
 * A mutex per key: work with the same key runs sequentially, work with different keys concurrently.
 *
 * Otherwise a file that is written and removed at the same moment might stay or not.
 */

export class KeyedMutex {
  readonly #last = new Map<string, Promise<void>>();
  #lastOfAll: Promise<unknown> = Promise.resolve();

  /** Starts the work when all earlier work of this name has ended. */
  take<T>(name: string, work: () => Promise<T>): Promise<T> {
    const done = (this.#last.get(name) ?? this.#lastOfAll).then(work);
    const over = done.then(
      () => undefined,
      () => undefined,
    );
    this.#last.set(name, over);
    void over.then(() => {
      if (this.#last.get(name) === over) this.#last.delete(name);
    });
    return done;
  }

  /** Starts the work when all earlier work has ended; all later work waits for it. */
  takeAll<T>(work: () => Promise<T>): Promise<T> {
    const done = Promise.all([this.#lastOfAll, ...this.#last.values()]).then(work);
    this.#last.clear();
    this.#lastOfAll = done.catch(() => undefined);
    return done;
  }
}
