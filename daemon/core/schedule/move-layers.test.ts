import { expect, test } from 'vitest';
import { moveLayers } from './move-layers.ts';
import type { Stage } from './stages.ts';

const layers = Array.from({ length: 12 }, () => ({ sourceBytes: 1, multiplications: 1 }));
const even = ['a', 'b', 'c'].map((peer, at) => ({ from: 4 * at, to: 4 * at + 4, peers: [peer] }));

/** The layers of each stage after the moves, if the slowest stage sets the time. */
function sharesOf(speeds: readonly number[], spaceBytes = 12, mayCut = (_: number) => true) {
  const peers = ['a', 'b', 'c'].map((peer, at) => {
    return { peer, speed: speeds[at] ?? 0, spaceBytes, isLocal: false, holds: () => false };
  });
  const secondsOf = ({ from, to, peers: [id] }: Stage): number =>
    (to - from) / (peers.find(({ peer }) => peer === id)?.speed ?? 0);
  const slowest = (stages: readonly Stage[]): number => Math.max(...stages.map(secondsOf));
  return moveLayers({ layers, mayCut, peers }, even, slowest).map(({ from, to }) => to - from);
}

test('layers move past other stages, and a stage that loses all is left out', () => {
  expect(sharesOf([1, 1, 1])).toEqual([4, 4, 4]);
  expect(sharesOf([6, 4, 2])).toEqual([6, 4, 2]);
  expect(sharesOf([8, 4, 0.1])).toEqual([8, 4]);
});

test('no move overfills a disk, or cuts where the model forbids it', () => {
  expect(Math.max(...sharesOf([8, 4, 0.1], 5))).toBe(5);
  expect(sharesOf([6, 4, 2], 12, (boundary) => boundary % 4 === 0)).toEqual([4, 4, 4]);
});
