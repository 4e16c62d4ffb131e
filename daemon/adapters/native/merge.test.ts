/** Goal: every instruction set merges in the documented order, at any size and with any strides. */

import { afterAll, expect, test } from 'vitest';
import { addUpdate, readValues, toBf16 } from '../../../cluster-tests/adapters/plain-merge.ts';
import { addonPath } from '../../../cluster-tests/support/built.ts';
import { seededRandom } from '../../../cluster-tests/support/checkpoints/random.ts';
import { loadKernels } from './kernels.ts';

const fastest = loadKernels({ addonPath, threads: 1 });
const all = fastest.info.isas.map((isa) => loadKernels({ addonPath, threads: 1, isa }));
afterAll(() => {
  for (const kernels of [fastest, ...all]) kernels.close();
});

const random = seededRandom(7);
const draw = (length: number) => Float32Array.from({ length }, () => random.normal());

function drawJob(rows: number, columns: number, rank: number) {
  const left = { values: draw(rows * rank), step: rank, rankStep: 1 };
  const right = { values: draw(rank * columns), step: 1, rankStep: columns };
  return { rows, columns, rank, scale: 0.3, left, right };
}

function rescale(row: Float32Array, magnitude: number): void {
  const [a = 0, b = 0, c = 0, d = 0] = [0, 1, 2, 3].map((lane) =>
    row.reduce((sum, value, at) => (at % 4 === lane ? sum + value * value : sum), 0),
  );
  const factor = Math.fround(magnitude / Math.sqrt(a + b + (c + d)));
  row.set(row.map((value) => factor * value));
}

test.each([
  [1, 1, 1],
  [5, 33, 3],
  [8, 64, 16],
  [7, 131, 40],
])('merges an adapter into %i rows of %i columns at rank %i', async (rows, columns, rank) => {
  const job = drawJob(rows, columns, rank);
  const stored = toBf16(draw(rows * columns));
  const before = readValues({ dtype: 'BF16', bytes: stored });
  for (const magnitudes of [undefined, draw(rows)]) {
    const expected = addUpdate(before, job.left.values, job.right.values, job);
    for (const [row, magnitude] of magnitudes?.entries() ?? []) {
      rescale(expected.subarray(row * columns, (row + 1) * columns), magnitude);
    }
    for (const kernels of all) {
      const [wide, narrow] = [before.slice(), Uint8Array.from(stored)];
      const bytes = new Uint8Array(wide.buffer);
      await kernels.merge({ ...job, magnitudes, element: 'F32', bytes });
      await kernels.merge({ ...job, magnitudes, element: 'BF16', bytes: narrow });
      expect(wide).toEqual(expected);
      expect(Buffer.from(narrow)).toEqual(toBf16(expected));
    }
  }
});

test('rejects a job that would read or write outside its arrays', async () => {
  const job = { ...drawJob(4, 8, 2), element: 'F32', bytes: new Uint8Array(4 * 8 * 4) };
  await fastest.merge(job);
  for (const wrong of [
    { rows: 5 },
    { rank: 3 },
    { element: 'Q8_0' },
    { left: { ...job.left, step: 3 } },
    { right: { ...job.right, rankStep: 9 } },
    { magnitudes: new Float32Array(3) },
  ]) {
    await expect(fastest.merge({ ...job, ...wrong })).rejects.toThrow(TypeError);
  }
});
