/** Runs long computations that are written as generators, which yield wherever they may be paused. */

interface Timers {
  now(): number;
  after(milliseconds: number, work: () => void): unknown;
}

// Far below the silence after which a peer counts as lost, and long enough for the pauses to cost nothing.
const TURN_MS = 50;

/** Lets the event loop run between the steps. */
export async function inTurns<Result>(
  steps: Generator<void, Result>,
  clock: Timers,
): Promise<Result> {
  for (let sinceMs = clock.now(); ;) {
    const { done, value } = steps.next();
    if (done) return value;
    if (clock.now() - sinceMs < TURN_MS) continue;
    await new Promise<void>((resolve) => clock.after(0, resolve));
    sinceMs = clock.now();
  }
}
