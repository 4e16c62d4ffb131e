/** Aborts the process because of a bug. Whatever the outside world does is a fault, never an assertion. */
export function assert(claim: boolean, sentence: string): asserts claim {
  if (!claim) throw new Error(`assertion failed: ${sentence}`);
}
