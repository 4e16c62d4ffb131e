import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { SpotChecks } from './spot-checks.ts';

test('at any time, a hundredth of each kind of work has been repeated', async () => {
  const call = fc.record({
    kind: fc.constantFrom('sums', 'blocks'),
    amount: fc.integer({ min: 1, max: 10_000 }),
    draw: fc.double({ min: 0, max: 0.999, noNaN: true }),
  });
  await fc.assert(
    fc.property(fc.array(call, { minLength: 50, maxLength: 400 }), (calls) => {
      let drawn = 0;
      const checks = new SpotChecks(undefined, () => drawn);
      const totals = { sums: { made: 0, checked: 0 }, blocks: { made: 0, checked: 0 } };
      for (const { kind, amount, draw } of calls) {
        drawn = draw;
        const due = checks.due(kind, amount);
        const checked = due > 0 ? Math.min(amount, 512 * Math.ceil(due / 512)) : 0;
        if (checked > 0) checks.noteChecked(kind, checked);
        totals[kind].made += amount;
        totals[kind].checked += checked;
        expect(totals[kind].checked).toBeGreaterThanOrEqual(0.00999 * totals[kind].made);
      }
    }),
  );
});

test('equal calls are checked once in 50 to 100, and again after a reset', () => {
  const countChecks = (draw: number): number => {
    const checks = new SpotChecks(undefined, () => draw);
    let count = 0;
    for (let call = 0; call < 9990; call++) {
      if (checks.due('sums', 1000) === 0) continue;
      checks.noteChecked('sums', 1000);
      count++;
    }
    checks.reset();
    expect(checks.due('sums', 1000)).toBeGreaterThan(0);
    return count;
  };
  expect(countChecks(0)).toBe(100);
  // The interval is then 50 or 51 calls.
  expect(countChecks(0.999)).toBeGreaterThanOrEqual(9990 / 51);
  expect(countChecks(0.999)).toBeLessThanOrEqual(200);
});
