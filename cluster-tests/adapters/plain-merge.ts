/** Merges plain LoRA by docs/internals/adapters.md in the simplest way, and writes the merged checkpoint. */

import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import {
  readSafetensors,
  rewriteSafetensors,
  type StoredTensor,
} from '../support/checkpoints/rewrite-safetensors.ts';

const { fround } = Math;

export function readValues({ dtype, bytes }: Pick<StoredTensor, 'dtype' | 'bytes'>): Float32Array {
  const copy = Uint8Array.from(bytes).buffer;
  if (dtype === 'F32') return new Float32Array(copy);
  return new Float32Array(Uint32Array.from(new Uint16Array(copy), (half) => half << 16).buffer);
}

export function toBf16(values: Float32Array): Buffer {
  const round = (bits: number): number => (bits + 0x7fff + ((bits >>> 16) & 1)) >>> 16;
  return Buffer.from(Uint16Array.from(new Uint32Array(values.buffer), round).buffer);
}

/** w + scale · left · right, with left as [rows, rank] and right as [rank, columns]. */
export function addUpdate(
  w: Float32Array,
  left: Float32Array,
  right: Float32Array,
  { rank, scale }: Record<'rank' | 'scale', number>,
): Float32Array {
  const columns = right.length / rank;
  return w.map((value, at) => {
    const [row, column] = [Math.floor(at / columns), at % columns];
    let sum = 0;
    for (let j = 0; j < rank; j++) {
      sum = fround(sum + fround((left[row * rank + j] ?? 0) * (right[j * columns + column] ?? 0)));
    }
    return value + fround(fround(scale) * sum);
  });
}

/** For an adapter of PEFT, with the paths of the base model, which is in BF16. */
export function writeMerged(adapter: string, base: string, folder: string): string {
  const { r: rank, lora_alpha: alpha } = JSON.parse(
    readFileSync(join(adapter, 'adapter_config.json'), 'utf8'),
  );
  const { tensors } = readSafetensors(readFileSync(join(adapter, 'adapter_model.safetensors')));
  const merge = (tensor: StoredTensor): StoredTensor => {
    const path = `base_model.model.${tensor.name.replace(/\.weight$/, '')}`;
    const find = (suffix: string) => tensors.find(({ name }) => name === `${path}.${suffix}`);
    const [left, right] = [find('lora_B.weight'), find('lora_A.weight')].map(
      (each) => each && readValues(each),
    );
    const [ofRows, ofColumns] = [find('lora_embedding_A'), find('lora_embedding_B')].map(
      (each) => each && transpose(each),
    );
    const [first, second] = [left ?? ofRows, right ?? ofColumns];
    if (first === undefined || second === undefined) return tensor;
    return {
      ...tensor,
      dtype: 'F32',
      bytes: Buffer.from(
        addUpdate(readValues(tensor), first, second, { rank, scale: alpha / rank }).buffer,
      ),
    };
  };
  cpSync(base, folder, { recursive: true });
  const weights = join(folder, 'model.safetensors');
  writeFileSync(
    weights,
    rewriteSafetensors(readFileSync(weights), (all) => all.map(merge)),
  );
  return folder;
}

function transpose(tensor: StoredTensor): Float32Array {
  const [rows = 0, columns = 0] = tensor.shape;
  const values = readValues(tensor);
  return values.map((_, at) => values[(at % rows) * columns + Math.floor(at / rows)] ?? 0);
}
