import { expect, test } from 'vitest';
import { roundingInput } from './precision.ts';

test.each([
  ['Q6_K', 256],
  ['IQ4_XS', 256],
  ['IQ4_NL', 32],
  ['MXFP4', 32],
  ['F16', undefined],
] as const)('the input of %s is rounded in blocks of %s', (blocks, columns) => {
  const weight = { tensor: 'w', type: 'F32', blocks, isKeptF32: false, shape: [512, 8] } as const;
  expect(roundingInput(weight).inputBlock).toBe(columns);
});
