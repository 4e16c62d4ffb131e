/**
 * Unpack experts: gpt-oss as transformers saves it after training.
 *
 *   directory with experts in MXFP4 ──▶ unpackExperts ──▶ directory with transposed matrices in BF16
 *
 * The numbers are the same, and computed here one by one, not by the kernels.
 */

import { cp, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import {
  rewriteSafetensors,
  type StoredTensor,
} from '../support/checkpoints/rewrite-safetensors.ts';
import { encodeWeights } from '../support/checkpoints/safetensors.ts';

/** By code; like llama.cpp without a negative zero. */
export const levels = [0, 0.5, 1, 1.5, 2, 3, 4, 6, 0, -0.5, -1, -1.5, -2, -3, -4, -6];

export async function unpackExperts(from: string, to: string): Promise<void> {
  await cp(from, to, { recursive: true });
  const file = join(to, 'model.safetensors');
  const changed = rewriteSafetensors(await readFile(file), (tensors) =>
    tensors.flatMap((tensor) => {
      if (tensor.dtype !== 'U8') return [tensor];
      const scales = tensors.find(({ name }) => name === tensor.name.replace('_blocks', '_scales'));
      return scales === undefined || scales === tensor ? [] : [unpacked(tensor, scales.bytes)];
    }),
  );
  await writeFile(file, changed);
}

function unpacked({ name, shape, bytes }: StoredTensor, scales: Buffer): StoredTensor {
  const [experts = 0, rows = 0, blocks = 0] = shape;
  const columns = 32 * blocks;
  const numbers = new Float32Array(experts * columns * rows).map((_, at) => {
    const place = at % (columns * rows);
    const element = at - place + (place % rows) * columns + Math.floor(place / rows);
    const code = (bytes.readUInt8(element >> 1) >> (4 * (element % 2))) & 15;
    return (levels[code] ?? 0) * 2 ** (scales.readUInt8(element >> 5) - 127);
  });
  return {
    name: name.replace('_blocks', ''),
    dtype: 'BF16',
    shape: [experts, columns, rows],
    bytes: Buffer.from(encodeWeights(numbers, 'BF16')),
  };
}
