import { expect, test } from 'vitest';
import type { BlockTypeName } from '../gguf/block-types.ts';
import type { Forward, Layer } from '../models/forward.ts';
import { roundingInput, withLowBitPrecision } from './precision.ts';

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

function forwardWith(blocks: BlockTypeName, joinedBlocks?: BlockTypeName): Forward {
  const layer: Layer = {
    weights: [
      { tensor: 'w', type: 'F32', blocks, joinedBlocks, isKeptF32: false, shape: [256, 2] },
    ],
    ...{ operations: [], statistics: [], registers: new Map(), multiplications: 0 },
    ...{ reads: [], leaves: [], inputs: [] },
  };
  const parts = { embedding: { lookups: [], layer }, layers: [layer], head: layer };
  return { ...parts, hiddenWidth: 256, vocabulary: 2, tables: [], boundaries: [] };
}

test.each([
  ['Q4_K', undefined, 'F16', 'I8'],
  ['IQ2_S', 'Q3_K', 'F16', 'I8'],
  ['Q4_K', 'Q6_K', 'F16', undefined],
  ['Q5_K', undefined, 'F16', undefined],
  ['Q4_0', undefined, 'F16', undefined],
  ['MXFP4', undefined, 'MXFP4', undefined],
  ['Q4_K', undefined, 'Q4_K', undefined],
] as const)('%s joined with %s, from %s, is scored in %s', (type, joined, source, expected) => {
  const { layers, head } = withLowBitPrecision(
    'I8',
    forwardWith(type, joined),
    forwardWith(source),
  );
  expect(layers[0]?.weights[0]?.precision).toBe(expected);
  expect(head.weights[0]?.precision).toBeUndefined();
});
