import { expect, test } from 'vitest';
import { cardOf } from '../../../cluster-tests/simulator/speeds.ts';
import { countLeases, type Devices, layerSpeed, refiningSpeed } from './devices.ts';
import { noLoad, peerSeconds } from './task-costs.ts';

const cpu = { threads: 4, bytesPerSecond: 100, multiplicationsPerSecond: 100 };
const withCards = (...times: number[]): Devices => ({
  cpu,
  cards: times.map((each) => cardOf(each, cpu)),
});

test.each([
  ['cards add up', [4, 6], { cardShare: 1 }, 1000],
  ['only one adds to a Gram matrix', [4, 6], { cardShare: 1, gramBytes: 1 }, 600],
  ['the CPU runs the layers that they cannot', [4], { cardShare: 0.5 }, 160],
  ['the CPU has to feed them', [1000], { cardShare: 1 }, 2000],
  ['a card that is not in use counts for nothing', [0], { cardShare: 1 }, 100],
])('layers: %s', (_, times, pass, speed) => {
  expect(layerSpeed(withCards(...times), pass)).toBeCloseTo(speed);
});

test('a machine whose CPU takes no layers takes none with a card either', () => {
  const idle = { ...withCards(10), cpu: { ...cpu, multiplicationsPerSecond: 0 } };
  expect(layerSpeed(idle, { cardShare: 1 })).toBe(0);
});

test('cards refine while the CPU makes the plain types', () => {
  const offer = { speed: 100, refiningSpeed: refiningSpeed(withCards(4, 6)) };
  const secondsOf = (plain: number, refining: number): number =>
    peerSeconds(offer, { ...noLoad(), tasks: 1, work: plain + refining, refining });
  expect(secondsOf(100, 10_000)).toBeCloseTo(10);
  expect(secondsOf(10_000, 0)).toBeCloseTo(100);
});

test('a worker gets enough tasks at once to fill its card', () => {
  expect(countLeases(withCards(), false)).toEqual({ leasesMax: 16, leaseBatch: 4 });
  expect(countLeases(withCards(10), false)).toEqual({ leasesMax: 160, leaseBatch: 16 });
});
