/**
 * Unpack weights: a large mixture of experts as its publisher has it, with every matrix in BF16.
 *
 *   directory with FP8, INT4 or MXFP4 ──▶ unpackWeights ──▶ directory with the same numbers
 *
 * They are computed here one by one, not by the kernels.
 */

import { cp, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import {
  rewriteSafetensors,
  type StoredTensor,
} from '../support/checkpoints/rewrite-safetensors.ts';
import { encodeWeights } from '../support/checkpoints/safetensors.ts';
import { values } from './fp8.ts';
import { levels } from './unpack-experts.ts';

export const packedNames: readonly string[] = [
  'minimax-m2',
  'deepseek3-fp8',
  'kimi-k2',
  'deepseek4',
];

const BESIDE = /\.(?:scale|weight_(?:scale|scale_inv|shape))$/;

export async function unpackWeights(from: string, to: string): Promise<void> {
  await cp(from, to, { recursive: true });
  const file = join(to, 'model.safetensors');
  const changed = rewriteSafetensors(await readFile(file), (tensors) =>
    tensors.flatMap((tensor) => {
      if (BESIDE.test(tensor.name)) return [];
      const stem = tensor.name.replace(/\.weight(?:_packed)?$/, '');
      const names = ['scale', 'weight_scale', 'weight_scale_inv'].map((end) => `${stem}.${end}`);
      const scales = tensors.find(({ name }) => names.includes(name));
      return scales === undefined
        ? tensor
        : { ...unpacked(tensor, scales), name: `${stem}.weight` };
    }),
  );
  await writeFile(file, changed);
}

function unpacked({ dtype, shape: [rows = 0], bytes }: StoredTensor, scales: StoredTensor) {
  const isEightBit = dtype === 'F8_E4M3';
  const columns = (bytes.length / rows) * (isEightBit ? 1 : 2);
  const [high, wide] = isEightBit ? [128, 128] : [1, 32];
  const numberAt = (at: number): number => {
    if (isEightBit)
      return (values[bytes.readUInt8(at) & 127] ?? 0) * (bytes.readInt8(at) < 0 ? -1 : 1);
    const code = (bytes.readUInt8(at >> 1) >> (4 * (at % 2))) & 15;
    return dtype === 'I32' ? code - 8 : (levels[code] ?? 0);
  };
  const numbers = Float32Array.from({ length: rows * columns }, (_, at) => {
    const block =
      Math.floor(at / columns / high) * Math.ceil(columns / wide) +
      Math.floor((at % columns) / wide);
    return numberAt(at) * scaleAt(scales, block);
  });
  return {
    dtype: 'BF16',
    shape: [rows, columns],
    bytes: Buffer.from(encodeWeights(numbers, 'BF16')),
  };
}

function scaleAt({ dtype, bytes }: StoredTensor, at: number): number {
  if (dtype === 'F8_E8M0') return 2 ** (bytes.readUInt8(at) - 127);
  if (dtype === 'F32') return bytes.readFloatLE(4 * at);
  return Buffer.from([0, 0, ...bytes.subarray(2 * at, 2 * at + 2)]).readFloatLE();
}
