import { afterAll, expect, test } from 'vitest';
import { addonPath } from '../../../cluster-tests/support/built.ts';
import { loadKernels } from './kernels.ts';

const kernels = loadKernels({ addonPath, threads: 1 });
afterAll(() => kernels.close());

const F32 = 0;

// Goal: heads of a checkpoint become heads of a GGUF. Method: rows that are all one number each.
test.each([64, 40_000])(
  'interleaves the two halves of each head, with %i columns',
  async (columns) => {
    const rows = 12;
    const source = new Float32Array(rows * columns);
    for (let row = 0; row < rows; row++) source.fill(row, row * columns, (row + 1) * columns);
    const into = new Float32Array(source.length);
    const result = await kernels.quantize({
      source: new Uint8Array(source.buffer),
      element: 'F32',
      rows,
      columns,
      headRows: 6,
      targets: [{ type: F32, into: new Uint8Array(into.buffer) }],
    });
    expect(result.ok).toBe(true);
    const order = [0, 3, 1, 4, 2, 5, 6, 9, 7, 10, 8, 11];
    expect(Array.from({ length: rows }, (_, row) => into[row * columns])).toEqual(order);
    expect(into.every((value, at) => value === order[Math.floor(at / columns)])).toBe(true);
  },
);
