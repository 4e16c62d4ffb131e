import { expect, test } from 'vitest';
import { divideWork } from './divide-work.ts';

const taking = (pieceSeconds: number, busySeconds = 0) => ({ pieceSeconds, busySeconds });

test.each([
  ['equal cards share', 8, [taking(1), taking(1)], [4, 4]],
  ['a faster card gets more', 8, [taking(3), taking(1)], [2, 6]],
  ['a card that would end last gets nothing', 4, [taking(1), taking(5)], [4, 0]],
  ['a busy card is passed over', 1, [taking(1, 10), taking(5)], [0, 1]],
])('%s', (_, pieces, takers, counts) => {
  expect(divideWork(pieces, takers)).toEqual(counts);
});
