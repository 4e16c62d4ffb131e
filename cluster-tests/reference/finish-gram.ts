/** The reference for Kernels.finishGram, as docs/internals/refine.md defines it. */

import { triangle as triangleSize } from '../../daemon/core/models/forward/with-gram.ts';
import type { GramJob } from '../../daemon/ports/index.ts';
import { checksum } from '../../daemon/util/checksum.ts';

export function finishGram({ triangle, width, damping, square }: GramJob): void {
  const lower = new DataView(triangle.buffer, triangle.byteOffset);
  const into = new DataView(square.buffer, square.byteOffset);
  const at = (row: number, column: number): number =>
    lower.getFloat32(4 * (triangleSize(row) + column), true);
  let trace = 0;
  for (let row = 0; row < width; row++) trace += at(row, row);
  const factor = width / trace;
  for (let row = 0; row < width; row++) {
    for (let column = 0; column <= row; column++) {
      const half = toBfloat16(at(row, column) * factor + (row === column ? damping : 0));
      into.setUint16(2 * (row * width + column), half, true);
      into.setUint16(2 * (column * width + row), half, true);
    }
  }
}

const single = new Float32Array(1);
const bits = new Uint32Array(single.buffer);

/** Rounds to nearest even. Values that a matmul does not accept become +0 (kernels/contract/DET-1.md §6). */
function toBfloat16(value: number): number {
  const size = Math.abs(value);
  if (!(size >= 2 ** -55 && size < 2 ** 32)) return 0;
  single[0] = value;
  const word = bits[0] ?? 0;
  return (word + 0x7fff + ((word >>> 16) & 1)) >>> 16;
}

export function addGram(into: Uint8Array, added: Uint8Array): void {
  const copyFloats = (bytes: Uint8Array) => new Float32Array(new Uint8Array(bytes).buffer);
  const terms = copyFloats(added);
  into.set(new Uint8Array(copyFloats(into).map((sum, at) => sum + (terms[at] ?? 0)).buffer));
}

/** The kernels that stored sums need, without the addon. */
export const sumsKernels = {
  addGram: async (into: Uint8Array, added: Uint8Array) => addGram(into, added),
  checksum: async (...parts: Uint8Array[]) => checksum(Buffer.concat(parts)),
};
