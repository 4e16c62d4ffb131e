import { expect, test } from 'vitest';
import { TensorFit } from './fit-tensors.ts';

const fitted = (name: string, shape: number[], sums: number[]) =>
  new TensorFit('file', [{ name, shape }]).fit(name, Float32Array.from(sums), Float32Array.of(2));

test('an entry with one count gives each head its own weights', () => {
  const found = fitted('blk.0.attn_k_b.weight', [2, 5, 2], [2, 4, 6, 8]);
  expect(found).toMatchObject({ weights: Float32Array.of(1, 2, 3, 4), slices: 2 });
});

test('averages the segments of a llama-imatrix entry only for attn_output_a', () => {
  const name = 'blk.0.attn_output_a.weight';
  expect(fitted(name, [2, 6], [2, 4, 6, 8])?.weights).toEqual(Float32Array.of(2, 3));
  expect(fitted(name, [2, 6], [2, 4])?.weights).toEqual(Float32Array.of(1, 2));
  expect(fitted(name, [2, 6], [2, 4, 6])).toBeUndefined();
  expect(fitted('blk.0.attn_output_b.weight', [2, 6], [2, 4, 6, 8])).toBeUndefined();
});
