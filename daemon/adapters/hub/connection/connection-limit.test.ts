/** Goal: connections are added while they help. Method: a simulated line and clock. */

import { expect, test } from 'vitest';
import { ConnectionLimit } from './connection-limit.ts';

const { signal } = new AbortController();

/** @returns the limit in each second; speeds are in MB/s */
async function simulate(perConnection: number, line: (second: number) => number, seconds: number) {
  let nowMs = 0;
  const connections = new ConnectionLimit(() => nowMs);
  await connections.take(signal);
  return Array.from({ length: seconds }, (_, second) => {
    const { limit } = connections;
    nowMs += 1000;
    connections.add(1e6 * Math.min(line(second), limit * perConnection));
    return limit;
  });
}

test('fills a gigabit within three seconds at 8.7 MB/s for each connection', async () => {
  const limits = await simulate(8.7, () => 118, 60);
  expect(Math.min(...limits.slice(2))).toBeGreaterThanOrEqual(118 / 8.7);
  expect(Math.max(...limits)).toBe(32);
});

test('stays at six on a line that they fill, and notices when it gets faster', async () => {
  const limits = await simulate(8.7, (second) => (second < 60 ? 12 : 118), 80);
  expect(limits.slice(0, 60).filter((limit) => limit === 6).length).toBeGreaterThan(50);
  expect(limits.at(-1)).toBeGreaterThan(12);
});

test('a waiting request starts when the limit rises, and a refusal lowers it', async () => {
  let nowMs = 0;
  const connections = new ConnectionLimit(() => nowMs);
  for (let open = 0; open < 6; open++) await connections.take(signal);
  const seventh = connections.take(signal).then(() => nowMs);
  await new Promise(setImmediate);
  nowMs = 1000;
  connections.add(1);
  expect([await seventh, connections.limit]).toEqual([1000, 12]);
  connections.reduce();
  expect(connections.limit).toBe(6);
});
