import { expect, test } from 'vitest';
import { u32 } from '../models/key-values.ts';
import { adapterNotices, givenMatrixNotices } from './scaling-notices.ts';

test('one notice about adapters names each scaled output once', () => {
  expect(adapterNotices([])).toEqual([]);
  expect(adapterNotices(['Q4_K_M_MIXR', 'Q4_K_M_MIXR', 'Q4_0_R'])).toEqual([
    expect.stringMatching(/^LoRA .* do not fit Q4_K_M_MIXR, Q4_0_R, .*-MR/),
  ]);
});

test('--imatrix gets a notice only if the source has scaled channels', () => {
  expect(givenMatrixNotices({ general: [u32('quantd.method', 2)] })).toHaveLength(1);
  expect(givenMatrixNotices({ general: [u32('general.quantization_version', 2)] })).toEqual([]);
});
