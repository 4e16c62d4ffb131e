import { expect, test } from 'vitest';
import { Paces } from './paces.ts';

test('a trusted machine corrects the estimates of all, and a guest only its own', () => {
  const paces = new Paces();
  paces.record({ peer: 'guest', owner: 'invite' }, 0.01);
  expect([paces.of('guest'), paces.of('new')]).toEqual([0.01, 1]);
  paces.record({ peer: 'tower', owner: undefined }, 0.4);
  expect([paces.of('guest'), paces.of('tower'), paces.of('new')]).toEqual([0.01, 0.4, 0.4]);
});
