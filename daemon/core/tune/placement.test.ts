import { expect, test } from 'vitest';
import { placeLayers } from './placement.ts';

/** Twelve layers of one byte, on machines given as [speed, bytes]. */
function place(...offers: [number, number][]): string {
  const machines = offers.map(([speed, bytes], at) => ({
    peer: `${at}`,
    name: 'abc'[at] ?? '',
    speed,
    bytes,
  }));
  const stages = placeLayers(new Array<number>(12).fill(1), machines);
  return stages.map(({ machine, from, to }) => machine.name.repeat(to - from)).join('');
}

test('equal machines share equally', () => {
  expect(place([1, 99], [1, 99], [1, 99])).toBe('aaaabbbbcccc');
});

test('a slow machine gets only what the fast one has no memory for', () => {
  expect(place([1, 99], [10, 99])).toBe('bbbbbbbbbbbb');
  expect(place([1, 99], [10, 8])).toBe('bbbbbbbbaaaa');
});

test('a file larger than the total memory is divided in proportion to memory', () => {
  expect(place([1, 2], [10, 1])).toBe('bbbbaaaaaaaa');
});
