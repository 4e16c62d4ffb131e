/** A seed plays out differently after a change to the roles, so a test asserts that its events still happen. */

import { expect } from 'vitest';
import type { Outcome } from './simulate.ts';

/** Asserts that a traced run has no violation, and that lines of its trace match these patterns in this order. */
export function expectEvents({ violation, trace }: Outcome, events: readonly RegExp[]): void {
  expect(violation).toBeUndefined();
  let position = -1;
  for (const event of events) {
    const previous = position;
    position = trace.findIndex((line, index) => index > previous && event.test(line));
    expect(position, `${event} after "${trace[previous] ?? 'the start'}"`).not.toBe(-1);
  }
}

/** The simulated time of the first line that matches. */
export function findEventMs({ trace }: Outcome, event: RegExp): number {
  const line = trace.find((each) => event.test(each));
  if (line === undefined) throw new Error(`the run has no event ${event}`);
  return 1000 * Number.parseFloat(line);
}
