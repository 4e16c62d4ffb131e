/** The reference for kernels/addon/errors-task.h. */

import type { ErrorsJob } from '../../daemon/ports/index.ts';

/** @param rounded the dequantized blocks */
export function sumErrors(
  {
    source,
    scales,
    whole,
    clipped,
    sums: bytes,
  }: Pick<ErrorsJob, 'source' | 'scales' | 'whole' | 'clipped' | 'sums'>,
  rounded: Float32Array,
): void {
  const sums = new Float64Array(bytes.buffer);
  for (const [index, weights] of [whole, clipped].entries()) {
    let [errors = 0, squares = 0] = sums.subarray(2 * index);
    source.forEach((value, at) => {
      const column = at % weights.length;
      const error = Math.fround((rounded[at] ?? 0) / (scales?.[column] ?? 1)) - value;
      errors += (weights[column] ?? 0) * error * error;
      squares += (weights[column] ?? 0) * value * value;
    });
    sums.set([errors, squares], 2 * index);
  }
}
