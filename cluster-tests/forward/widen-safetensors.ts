/**
 * Widen safetensors: the same tensors in F32, which holds every number of BF16 and F16.
 *
 *   bytes of a *.safetensors ──▶ widenSafetensors ──▶ bytes of a *.safetensors
 */

import { rewriteSafetensors } from '../support/checkpoints/rewrite-safetensors.ts';

/** Tensors keep their names, shapes and order; integers and the bytes of MXFP4 stay. */
export function widenSafetensors(bytes: Buffer): Buffer {
  return rewriteSafetensors(bytes, (tensors) =>
    tensors.map((tensor) =>
      ['U8', 'I64'].includes(tensor.dtype)
        ? tensor
        : {
            ...tensor,
            dtype: 'F32',
            bytes: widen(tensor.bytes, tensor.dtype),
          },
    ),
  );
}

function widen(bytes: Buffer, dtype: string): Buffer {
  if (dtype === 'F32') return bytes;
  if (dtype !== 'BF16' && dtype !== 'F16') throw new Error(`no tensor of these tests is ${dtype}`);
  const wide = Buffer.alloc(bytes.length * 2);
  for (let at = 0; at < bytes.length; at += 2) {
    const code = bytes.readUInt16LE(at);
    if (dtype === 'BF16') wide.writeUInt32LE(code * 0x10000, at * 2);
    else wide.writeFloatLE(decodeF16(code), at * 2);
  }
  return wide;
}

function decodeF16(code: number): number {
  const exponent = (code >>> 10) & 0x1f;
  const fraction = (code & 0x3ff) / 1024;
  const size = exponent === 0 ? fraction * 2 ** -14 : (1 + fraction) * 2 ** (exponent - 15);
  return code & 0x8000 ? -size : size;
}
