/** Runs work sequentially, in call order. */

export class Mutex {
  #last: Promise<unknown> = Promise.resolve();

  /** The caller gets an error of its work; the next work still runs. */
  run<Result>(work: () => Promise<Result>): Promise<Result> {
    const done = this.#last.then(work);
    this.#last = done.catch(() => undefined);
    return done;
  }
}
