/** Goal: the speed of a link is right after a probe, and neither pauses nor other peers distort it later. */

import { expect, test } from 'vitest';
import { LinkMeter } from './link-meters.ts';
import { rateOf } from './link-probe.ts';

test.each([3e6, 15e6, 200e6, 1e9, 1e10])('a probe finds %d bit/s behind a shaper', async (bits) => {
  const [bytesPerMs, burst, idleMs] = [bits / 8000, 65_536, 20];
  let [tokens, totalMs] = [burst, 0];
  const rate = await rateOf(async (bytes) => {
    const milliseconds = idleMs + Math.max(0, bytes - tokens) / bytesPerMs;
    tokens = Math.min(burst, Math.max(0, tokens - bytes) + idleMs * bytesPerMs);
    totalMs += milliseconds;
    return milliseconds;
  }, idleMs);
  expect(Math.abs(rate / (bits / 8) - 1)).toBeLessThan(0.1);
  expect(totalMs).toBeLessThan(2000);
});

test('real transfers lower an estimate only if the peer had the link to itself', async () => {
  let nowMs = 0;
  const meter = new LinkMeter(() => nowMs);
  const busy = (milliseconds: number, bytesPerSecond: number, ...peers: string[]): void => {
    for (const peer of peers) meter.begin(peer);
    for (const end = nowMs + milliseconds; nowMs < end; nowMs += 10) {
      for (const peer of peers) meter.add(peer, bytesPerSecond / 100);
    }
    for (const peer of peers) meter.end(peer);
  };
  expect(await meter.probe('a', async () => 60e6)).toBe(true);
  busy(30_000, 20e6, 'a', 'b', 'c');
  // A worker that pulls a little now and then.
  for (let pull = 0; pull < 100; pull++, nowMs += 200) busy(100, 60e6, 'a');
  expect(meter.rate('a')).toBe(60e6);
  busy(3000, 80e6, 'a', 'b');
  expect(meter.rate('a')).toBeCloseTo(80e6, -6);
  busy(12_000, 10e6, 'a');
  expect(meter.rate('a')).toBeCloseTo(10e6, -6);
  const duringRun = async (): Promise<number> => {
    busy(500, 5e6, 'b');
    return 5e6;
  };
  expect(await meter.probe('a', duringRun)).toBe(false);
  expect(meter.rate('a')).toBeCloseTo(10e6, -6);
});
