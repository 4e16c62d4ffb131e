import { expect, test } from 'vitest';
import { parseFtype } from '../recipe/ftypes.ts';
import { avoidOverflow } from './avoid-overflow.ts';
import { chooseMix, type Measurements } from './choose-mix.ts';
import type { Mixing, Target } from './targets.ts';

const name = 'blk.0.ffn_down.weight';

test.each([
  [1e5, 'Q4_0'],
  [1e7, 'Q6_K'],
])('a tensor on a 4-bit grid with activations of %d gets %s', (peak, type) => {
  const tensor = { name, shape: [256, 256] };
  const target = {
    ftype: parseFtype('Q6_K'),
    bytes: 1e6,
    timeMax: Infinity,
    free: [{ tensor, importance: { peak }, types: ['Q4_K', 'Q6_K'], active: 1 }],
    fixed: new Map(),
  } as unknown as Target;
  const measured = {
    probes: [{ label: 'ffn_down', tensors: [name], divergence: 0.1 }],
    errors: new Map([[name, { probe: 0.01, grid: 1e-6, types: new Map([['Q6_K', 1e-3]]) }]]),
  } as unknown as Measurements;
  const safe = avoidOverflow(target, { tensors: new Map() });
  const { output } = chooseMix(safe, measured, { plan: () => [] } as unknown as Mixing);
  expect(output.options.tensorTypes[0]?.type).toBe(type);
});

test('a mix that keeps Q4_1 gives Q4_0 to a tensor that overflows it', () => {
  const free = [{ tensor: { name }, importance: { peak: 1e5 }, types: ['Q4_1'] }];
  const target = { free, fixed: new Map() } as unknown as Target;
  expect(avoidOverflow(target, { tensors: new Map() }).free[0]?.types).toEqual(['Q4_0']);
});
