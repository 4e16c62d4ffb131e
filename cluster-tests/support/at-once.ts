/** Runs a generator that is written for `inTurns` to its end, without pauses. */

export function atOnce<Result>(steps: Generator<void, Result>): Result {
  for (;;) {
    const { done, value } = steps.next();
    if (done) return value;
  }
}
