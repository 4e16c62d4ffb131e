/**
 * Eight bits: a checkpoint with its matrices in F8_E4M3, and the same numbers in BF16.
 *
 *   directory ──▶ writeEightBits ──▶ one directory of each
 *
 * Each block of 128 × 128 has a factor, as in Qwen's own files. The BF16 copy is computed here number by
 * number, and not by the kernels.
 */

import { cp, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import {
  rewriteSafetensors,
  type StoredTensor,
} from '../support/checkpoints/rewrite-safetensors.ts';
import { encodeWeights } from '../support/checkpoints/safetensors.ts';

const BLOCK = 128;
const LARGEST = 448;
/** Of each byte from 0 to 126; the others have a sign, or are no numbers. */
export const values = Array.from({ length: 127 }, (_, byte) => {
  const exponent = byte >> 3;
  const fraction = (byte & 7) / 8;
  return exponent === 0 ? fraction * 2 ** -6 : (1 + fraction) * 2 ** (exponent - 7);
});

export async function writeEightBits(
  from: string,
  to: { readonly eight: string; readonly wide: string },
): Promise<void> {
  const weights = await readFile(join(from, 'model.safetensors'));
  for (const form of ['eight', 'wide'] as const) {
    await cp(from, to[form], { recursive: true });
    const changed = rewriteSafetensors(weights, (tensors) =>
      tensors.flatMap((tensor) =>
        /_proj(?:_qkv|_z)?\.weight$/.test(tensor.name) ? stored(tensor)[form] : [tensor],
      ),
    );
    await writeFile(join(to[form], 'model.safetensors'), changed);
  }
}

function stored(tensor: StoredTensor): Record<'eight' | 'wide', readonly StoredTensor[]> {
  const [rows = 0, columns = 0] = tensor.shape;
  const grid = [rows, columns].map((size) => Math.ceil(size / BLOCK));
  const blockOf = (at: number): number =>
    Math.floor(at / columns / BLOCK) * (grid[1] ?? 0) + Math.floor((at % columns) / BLOCK);
  const numbers = Float32Array.from({ length: rows * columns }, (_, at) => bfloat16(tensor, at));
  const largest = new Float32Array((grid[0] ?? 0) * (grid[1] ?? 0));
  for (const [at, number] of numbers.entries()) {
    largest[blockOf(at)] = Math.max(largest[blockOf(at)] ?? 0, Math.abs(number));
  }
  const factorBytes = Buffer.from(
    encodeWeights(
      largest.map((most) => most / LARGEST),
      'BF16',
    ),
  );
  const factors = largest.map((_, at) => bfloat16({ bytes: factorBytes }, at));
  const bytes = Buffer.alloc(numbers.length);
  const wide = numbers.map((number, at) => {
    const factor = factors[blockOf(at)] ?? 0;
    const byte = nearest(Math.abs(number) / factor);
    bytes[at] = byte | (number < 0 ? 0x80 : 0);
    return Math.sign(number) * (values[byte] ?? 0) * factor;
  });
  const name = `${tensor.name}_scale_inv`;
  return {
    eight: [
      { ...tensor, dtype: 'F8_E4M3', bytes },
      { name, dtype: 'BF16', shape: grid, bytes: factorBytes },
    ],
    wide: [{ ...tensor, bytes: Buffer.from(encodeWeights(wide, 'BF16')) }],
  };
}

function bfloat16({ bytes }: Pick<StoredTensor, 'bytes'>, at: number): number {
  const wide = Buffer.alloc(4);
  wide.writeUInt16LE(bytes.readUInt16LE(2 * at), 2);
  return wide.readFloatLE();
}

/** The byte whose value is the largest that is not above the number. */
function nearest(number: number): number {
  let [low, high] = [0, values.length];
  while (high - low > 1) {
    const middle = (low + high) >> 1;
    if ((values[middle] ?? 0) <= number) low = middle;
    else high = middle;
  }
  return low;
}
