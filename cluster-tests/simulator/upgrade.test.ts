/**
 * Goal: no output has blocks of two programs, whenever machines are upgraded.
 * Method: simulate.ts, with machines that begin with other kernels and come back with those of today.
 */

import { expect, test } from 'vitest';
import { simulate } from './simulate.ts';

const scenario = { kind: 'troubled', older: 'other' } as const;

test('after an upgrade, unfinished outputs restart, and finished ones are replaced on request', async () => {
  const reported = new Set<string>();
  for (let seed = 1; seed <= 40 && reported.size < 2; seed++) {
    const { trace, violation } = await simulate(seed, { scenario, traced: true });
    expect(violation).toBeUndefined();
    for (const event of ['QD-6001', 'it was started by a version of quantd']) {
      if (trace.some((line) => line.includes(event))) reported.add(event);
    }
  }
  expect(reported.size).toBe(2);
});
