import { expect, test } from 'vitest';
import { Liveness } from './liveness.ts';

test.each([
  { gapMs: 1000, timeoutMs: 4500 },
  { gapMs: 2000, timeoutMs: 8000 },
  { gapMs: 4400, timeoutMs: 15_000 },
])('after a gap of $gapMs ms, a peer is lost in $timeoutMs ms', ({ gapMs, timeoutMs }) => {
  const liveness = new Liveness(0);
  const lastMs = gapMs + 1000;
  liveness.record(gapMs);
  liveness.record(lastMs);
  expect(liveness.isLost(lastMs + timeoutMs)).toBe(false);
  expect(liveness.isLost(lastMs + timeoutMs + 1)).toBe(true);
});
