/** Goal: a GGUF gets its own mmproj under the names that publishers use, and never another model's. */

import { expect, test } from 'vitest';
import { findMmprojs } from './published-names.ts';

const MODEL = 'seer-4b-Q8_0.gguf';
const find = (others: readonly string[], isRepository: boolean) =>
  findMmprojs(MODEL, 'Seer-4B-it', { paths: [MODEL, ...others], isRepository });

test.each([
  [['mmproj-BF16.gguf', 'mmproj-F16.gguf', 'seer-4b-UD-Q4_K_XL.gguf'], 'mmproj-F16.gguf'],
  [['mmproj-model-f16.gguf'], 'mmproj-model-f16.gguf'],
  [['seer-4b.mmproj-Q8_0.gguf', 'other-Q8_0.gguf'], 'seer-4b.mmproj-Q8_0.gguf'],
  [['mmproj-other-F16.gguf', 'mmproj-Seer-4B-it-F32.gguf'], 'mmproj-Seer-4B-it-F32.gguf'],
])('finds it among %j', (others, expected) => {
  expect(find(others, false).own[0]).toBe(expected);
});

test('in a folder of several models, an mmproj must name its own', () => {
  const others = ['other-Q8_0.gguf', 'mmproj-other-F16.gguf', 'mmproj-F16.gguf'];
  expect(find(others, false)).toEqual({ own: [], unsure: ['mmproj-F16.gguf'] });
  expect(find(others, true).own).toEqual(['mmproj-F16.gguf']);
  expect(find(['mmproj-other-F16.gguf'], false).own).toEqual([]);
});
