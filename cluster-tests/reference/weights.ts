/**
 * Weights: a small checkpoint, whole in memory, in binary32.
 *
 *   directory ──▶ loadModel ──▶ Model: its lists of operations and its weights by name
 */

import { openSourceDirectory } from '../../daemon/adapters/disk/source/source-directory.ts';
import { isSourceDtype, type SourceDtype } from '../../daemon/core/checkpoint/checkpoint.ts';
import { describeModel, forwardOf } from '../../daemon/core/models/families.ts';
import type { ModelTensor } from '../../daemon/core/models/family.ts';
import type { Forward, TensorName } from '../../daemon/core/models/forward.ts';
import type { Source } from '../../daemon/ports/index.ts';
import { openCheckpoint } from '../../daemon/roles/inputs/open-checkpoint.ts';
import { assert } from '../../daemon/util/assert.ts';

export interface Model {
  readonly forward: Forward;
  /** Every weight, widened. */
  readonly values: ReadonlyMap<TensorName, Float32Array>;
}

/** @param directory a checkpoint that fits into memory some times over */
export async function loadModel(directory: string): Promise<Model> {
  const hashFile = () => Promise.reject(new Error('nothing is hashed to read weights'));
  const source = await openSourceDirectory(directory, { hashFile });
  try {
    const { checkpoint } = await openCheckpoint(source);
    const values = new Map<TensorName, Float32Array>();
    for (const tensor of describeModel(checkpoint, directory).tensors) {
      values.set(tensor.name, await readTensor(source, tensor));
    }
    const forward = forwardOf(checkpoint);
    return { forward, values: new Map([...values, ...joinedValues(forward, values)]) };
  } finally {
    await source.close();
  }
}

/** Two tensors that are one weight, matrix by matrix, under the name of the first. */
function joinedValues(
  { layers }: Forward,
  values: ReadonlyMap<TensorName, Float32Array>,
): [TensorName, Float32Array][] {
  return layers.flatMap(({ weights }) =>
    weights.flatMap(({ tensor, joined, shape }): [TensorName, Float32Array][] => {
      const [first, second] = [values.get(tensor), values.get(joined ?? '')];
      if (first === undefined || second === undefined) return [];
      const [columns = 1, bothRows = 2, matrices = 1] = shape;
      const numbers = (columns * bothRows) / 2;
      const both = new Float32Array(2 * first.length);
      for (let matrix = 0; matrix < matrices; matrix++) {
        const own = [matrix * numbers, (matrix + 1) * numbers] as const;
        both.set(first.subarray(...own), 2 * own[0]);
        both.set(second.subarray(...own), 2 * own[0] + numbers);
      }
      return [[tensor, both]];
    }),
  );
}

async function readTensor(source: Source, { name, source: from }: ModelTensor) {
  if (from.kind === 'generated') return from.values;
  assert(from.kind === 'checkpoint', `${name} is of a GGUF`);
  assert(isSourceDtype(from.dtype) && from.form === undefined, `${name} is stored plainly`);
  const parts: Float32Array[] = [];
  for (const { file, offset, bytes } of from.parts) {
    const part = new Uint8Array(bytes);
    await source.read(file, offset, part);
    parts.push(widen(part, from.dtype));
  }
  const whole = new Float32Array(parts.reduce((sum, { length }) => sum + length, 0));
  let start = 0;
  for (const part of parts) {
    whole.set(part, start);
    start += part.length;
  }
  return whole;
}

function widen(bytes: Uint8Array, dtype: SourceDtype): Float32Array {
  if (dtype === 'F32') return new Float32Array(bytes.buffer);
  const codes = new Uint16Array(bytes.buffer);
  if (dtype === 'F16') return Float32Array.from(codes, widenF16);
  return new Float32Array(new Uint32Array(codes).map((code) => code << 16).buffer);
}

function widenF16(code: number): number {
  const exponent = (code >>> 10) & 0x1f;
  const fraction = (code & 0x3ff) / 1024;
  const size = exponent === 0 ? fraction * 2 ** -14 : (1 + fraction) * 2 ** (exponent - 15);
  return code & 0x8000 ? -size : size;
}
