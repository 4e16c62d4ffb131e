/** Goal: the jobs that relieve the main thread give the bytes of their definitions, at any size and alignment. */

import fc from 'fast-check';
import { afterAll, expect, test } from 'vitest';
import { finishGram } from '../../../cluster-tests/reference/finish-gram.ts';
import { addonPath } from '../../../cluster-tests/support/built.ts';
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
  },
);

test('a finished Gram matrix matches the reference', async () => {
  const usual = fc.integer().map((whole) => whole / 1000);
  const values = fc.array(fc.oneof({ weight: 20, arbitrary: usual }, fc.float()), { minLength: 1 });
  await fc.assert(
    fc.asyncProperty(fc.integer({ min: 1, max: 100 }), values, async (width, some) => {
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
