/** Goal: outputs lie whole, on machines that have space for them, and on all of those. */

import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { placeOutputs } from './output-placement.ts';

const anyOutputs = fc.array(fc.record({ bytes: fc.nat(100) }), { maxLength: 12 });
const anyRooms = fc
  .array(fc.nat(300), { maxLength: 6 })
  .map((spaces) => spaces.map((bytes, index) => ({ peer: `machine-${index}`, bytes })));

test('no machine is overfilled, and an output is unplaced only if it fits nowhere', async () => {
  await fc.assert(
    fc.property(anyOutputs, anyRooms, (outputs, spaces) => {
      const placed = placeOutputs(outputs, spaces);
      expect(placed).toHaveLength(outputs.length);
      const left = new Map(spaces.map(({ peer, bytes }) => [peer, bytes]));
      placed.forEach((peer, output) => {
        if (peer === undefined) return;
        const bytes = (left.get(peer) ?? Number.NaN) - (outputs[output]?.bytes ?? 0);
        expect(bytes).toBeGreaterThanOrEqual(0);
        left.set(peer, bytes);
      });
      // Nothing is refused for which there is space in the end.
      const most = Math.max(-1, ...left.values());
      placed.forEach((peer, output) => {
        if (peer === undefined) expect(outputs[output]?.bytes ?? 0).toBeGreaterThan(most);
      });
      expect(placeOutputs(outputs, spaces)).toEqual(placed);
    }),
  );
});

test('with ample space, loads are balanced to within one output', async () => {
  await fc.assert(
    fc.property(anyOutputs, fc.integer({ min: 1, max: 6 }), (outputs, count) => {
      const spaces = Array.from({ length: count }, (_, index) => {
        return { peer: `machine-${index}`, bytes: 10_000 + index };
      });
      const placed = placeOutputs(outputs, spaces);
      const loads = spaces.map(({ peer }) => outputs.filter((_, at) => placed[at] === peer));
      const sums = loads.map((load) => load.reduce((sum, { bytes }) => sum + bytes, 0));
      loads.forEach((load, index) => {
        const last = Math.min(...load.map(({ bytes }) => bytes));
        if (load.length > 0)
          expect((sums[index] ?? 0) - last).toBeLessThanOrEqual(Math.min(...sums));
      });
    }),
  );
});

test('the largest disk is kept free for an output that fits nowhere else', () => {
  const spaces = [
    { peer: 'nas', bytes: 100 },
    { peer: 'laptop', bytes: 60 },
  ];
  const sizes = [{ bytes: 50 }, { bytes: 60 }, { bytes: 50 }];
  expect(placeOutputs(sizes, spaces)).toEqual(['nas', 'laptop', 'nas']);
});
