/** Mutex: runs work one after the other, in the order of the calls. */

export class Mutex {
  #last: Promise<unknown> = Promise.resolve();

  /** The caller gets an error of its work; the next work runs all the same. */
  run<Result>(work: () => Promise<Result>): Promise<Result> {
    const done = this.#last.then(work);
    this.#last = done.catch(() => undefined);
    return done;
  }
}
