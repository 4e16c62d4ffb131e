/** Goal: the types that share a job get the errors that each gets alone, also if one of them overflows. */

import { afterAll, expect, test } from 'vitest';
import { loadKernels } from '../../daemon/adapters/native/kernels.ts';
import type { BlockTypeName } from '../../daemon/core/gguf/block-types.ts';
import type { ModelTensor } from '../../daemon/core/models/family.ts';
import type { Source } from '../../daemon/ports/index.ts';
import { sampleErrors } from '../../daemon/roles/quantize/sample-errors.ts';
import { addonPath } from '../support/built.ts';

const [COLUMNS, ROWS] = [256, 64];
const TYPES: BlockTypeName[] = ['Q8_0', 'IQ4_NL', 'Q4_0', 'Q6_K'];

const kernels = loadKernels({ addonPath, threads: 2 });
afterAll(() => kernels.close());

async function sampleTypes(largest: number, types: BlockTypeName[]) {
  const weights = Float32Array.from({ length: ROWS * COLUMNS }, (_, at) => largest * Math.sin(at));
  const bytes = new Uint8Array(weights.buffer);
  const name = 'blk.0.ffn_up.weight';
  const part = { name, dtype: 'F32', shape: [ROWS, COLUMNS], file: 'model', offset: 0 } as const;
  const tensor: ModelTensor = {
    name,
    shape: [COLUMNS, ROWS],
    keepF32: false,
    source: { kind: 'checkpoint', dtype: 'F32', parts: [{ ...part, bytes: bytes.length }] },
  };
  const read: Source['read'] = async (_, offset, into) =>
    into.set(bytes.subarray(offset, offset + into.length));
  const { signal } = new AbortController();
  const wanted = { tensor, importance: undefined, types };
  return (await sampleErrors(wanted, { source: { read }, kernels }, signal)).types;
}

test.each([
  { largest: 1, overflowing: [] },
  // The scale of Q4_0 is an eighth of the largest weight, which exceeds binary16.
  { largest: 1e6, overflowing: ['Q4_0'] },
])('weights up to $largest overflow $overflowing', async ({ largest, overflowing }) => {
  const together = await sampleTypes(largest, TYPES);
  expect(TYPES.filter((type) => together.get(type) === Infinity)).toEqual(overflowing);
  for (const type of TYPES) {
    expect(together.get(type)).toBeGreaterThan(0);
    expect(together.get(type)).toBe((await sampleTypes(largest, [type])).get(type));
  }
});
