/** Goal: the jobs that relieve the main thread give the bytes of their definitions, at any size and alignment. */

import * as fc from 'fast-check';
import { afterAll, expect, test } from 'vitest';
import { addGram, finishGram } from '../../../cluster-tests/reference/finish-gram.ts';
import { sumErrors } from '../../../cluster-tests/reference/sum-errors.ts';
import { addonPath } from '../../../cluster-tests/support/built.ts';
import { blockTypes, rowBytes } from '../../core/gguf/block-types.ts';
import { checksum } from '../../util/checksum.ts';
import { loadKernels } from './kernels.ts';

const kernels = loadKernels({ addonPath, threads: 2 });
afterAll(() => kernels.close());

const misalign = (bytes: Uint8Array): Uint8Array =>
  Buffer.concat([new Uint8Array(1), bytes]).subarray(1);

test.each([0, 1, 4096, 4097, 4096 + 17, 4096 + 65_536, 300_001])(
  "the checksum of %i bytes matches the one from zlib's CRC-32",
  async (length) => {
    const bytes = misalign(
      Uint8Array.from({ length }, (_, at) => Math.imul(at, 2654435761) >>> 24),
    );
    expect(await kernels.checksum(bytes)).toEqual(checksum(bytes));
    const parts = [0, 7, 7, 5000].map((from, at, cuts) => bytes.subarray(from, cuts[at + 1]));
    expect(await kernels.checksum(...parts)).toEqual(checksum(bytes));
  },
);

test.each([0, 1, 300_001])('copies %i bytes', async (length) => {
  const from = misalign(Uint8Array.from({ length }, (_, at) => at % 251));
  const into = new Uint8Array(length);
  await kernels.copy(into, from);
  expect(Buffer.compare(into, from)).toBe(0);
});

test('refuses to copy between buffers that overlap or differ in length', async () => {
  const bytes = new Uint8Array(8);
  await expect(kernels.copy(bytes, new Uint8Array(9))).rejects.toThrow('differ in length');
  await expect(kernels.copy(bytes.subarray(1), bytes.subarray(0, 7))).rejects.toThrow('overlap');
});

test('Gram sums match the reference, subnormals included', async () => {
  const floats = fc.float32Array({
    minLength: 37,
    maxLength: 37,
    noNaN: true,
    noDefaultInfinity: true,
  });
  await fc.assert(
    fc.property(floats, floats, async (one, other) => {
      const [expected, added] = [new Uint8Array(one.slice().buffer), new Uint8Array(other.buffer)];
      const into = misalign(expected);
      await kernels.addGram(into, misalign(added));
      addGram(expected, added);
      expect(new Uint8Array(into)).toEqual(expected);
    }),
  );
  await expect(kernels.addGram(new Uint8Array(8), new Uint8Array(4))).rejects.toThrow('do not fit');
});

test('a finished Gram matrix matches the reference', async () => {
  const usual = fc.integer().map((whole) => whole / 1000);
  const values = fc.array(fc.oneof({ weight: 20, arbitrary: usual }, fc.float()), { minLength: 1 });
  await fc.assert(
    fc.property(fc.integer({ min: 1, max: 100 }), values, async (width, some) => {
      const length = (width * (width + 1)) / 2;
      const numbers = Float32Array.from({ length }, (_, at) => some[at % some.length] ?? 0);
      const span = { triangle: misalign(new Uint8Array(numbers.buffer)), width, damping: 0.3 };
      const [native, reference] = [Buffer.alloc(2 * width ** 2, 255), Buffer.alloc(2 * width ** 2)];
      await kernels.finishGram({ ...span, square: native });
      finishGram({ ...span, square: reference });
      expect(native.equals(reference)).toBe(true);
    }),
  );
});

test('buffers of the wrong size are refused', async () => {
  const job = { triangle: new Uint8Array(12), square: new Uint8Array(8), width: 2, damping: 1 };
  await expect(kernels.finishGram({ ...job, width: 3 })).rejects.toThrow('triangle');
  await expect(kernels.finishGram({ ...job, square: new Uint8Array(6) })).rejects.toThrow('square');
});

test.each(['Q4_0', 'IQ4_XS', 'Q6_K'] as const)(
  'the errors and the checksum of %s blocks are exact',
  async (element) => {
    const [rows, columns, type] = [3, 512, blockTypes[element].id];
    const draw = (length: number, step: number) =>
      Float32Array.from({ length }, (_, at) => 0.1 + ((at * step) % 1));
    const source = draw(rows * columns, Math.SQRT2);
    const blocks = new Uint8Array(rows * rowBytes(element, columns));
    const made = await kernels.quantize({
      source: new Uint8Array(source.buffer),
      element: 'F32',
      rows,
      columns,
      targets: [{ type, into: blocks }],
    });
    expect(made).toMatchObject({ sums: [await kernels.sumExtent?.(blocks)] });
    const rounded = new Float32Array(source.length);
    const targets = [{ type: blockTypes.F32.id, into: new Uint8Array(rounded.buffer) }];
    await kernels.quantize({ source: blocks, element, rows, columns, targets });
    const [found, expected] = [new Uint8Array(32), new Uint8Array(32)];
    const job = {
      type,
      blocks,
      rows,
      columns,
      source,
      whole: draw(columns, Math.E),
      clipped: draw(columns, Math.PI),
    };
    for (const scales of [undefined, draw(columns, Math.LN2)]) {
      await kernels.sumErrors([{ ...job, scales, sums: found }]);
      sumErrors({ ...job, scales, sums: expected }, rounded);
      expect(found).toEqual(expected);
    }
    await expect(kernels.sumErrors([{ ...job, rows: 4, sums: found }])).rejects.toThrow(
      'does not fit',
    );
  },
);
