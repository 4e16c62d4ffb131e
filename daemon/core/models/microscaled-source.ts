/** The source of a tensor that a checkpoint stores in NVFP4 or MXFP8 (checkpoint/microscaled.ts). */

import { FaultError } from '../../../proto/fault.ts';
import { assert } from '../../util/assert.ts';
import type { BlockScales, SourceRange, UnusableTensor } from '../checkpoint/checkpoint.ts';
import { isMicroscaled } from '../checkpoint/microscaled.ts';
import type { ModelTensor } from './family.ts';
import { modelFaults } from './faults.ts';
import { cutEvenly } from './stored-form.ts';

/** Undefined for any other dtype, and for tensors that are not the weights of a quantized matmul. */
export function microscaledSource(
  { name, keepF32 }: Pick<ModelTensor, 'name' | 'keepF32'>,
  held: readonly { readonly tensor: UnusableTensor }[],
): ModelTensor['source'] | undefined {
  const parts = held.map(({ tensor }) => tensor);
  const [first] = parts;
  if (first === undefined || !isMicroscaled(first.dtype)) return undefined;
  if (keepF32 || name.endsWith('token_embd.weight')) return undefined;
  const other = parts.find((part) => packingOf(part) !== packingOf(first));
  if (other !== undefined) {
    const why = `it is not stored like ${first.name}, which is ${first.dtype}`;
    throw new FaultError(modelFaults.mixedDtypes, { file: other.file, tensor: other.name, why });
  }
  const { multiplier, divisor } = first.saved?.scales ?? {};
  return {
    kind: 'checkpoint',
    dtype: 'BF16',
    parts: parts.flatMap((part) => cutEvenly(part, countMatrices(part))),
    scales: parts.flatMap(scalesByMatrix),
    form: {
      hasScalesApart: true,
      microscaled: first.dtype,
      ...(multiplier && { hasMultiplier: true }),
      ...(divisor && { hasDivisor: true }),
    },
  };
}

const packingOf = ({ dtype, saved }: UnusableTensor): string =>
  [dtype, !saved?.scales?.multiplier, !saved?.scales?.divisor].join();

const countMatrices = ({ shape }: UnusableTensor): number =>
  shape.slice(0, -2).reduce((product, size) => product * size, 1);

function scalesByMatrix(tensor: UnusableTensor): BlockScales[] {
  const all = tensor.saved?.scales;
  assert(all !== undefined, `${tensor.name} has no scales`);
  const bytes = Float32Array.BYTES_PER_ELEMENT;
  const numberOf = (range: SourceRange | undefined, matrix: number): SourceRange | undefined =>
    range && range.bytes > bytes
      ? { ...range, offset: range.offset + matrix * bytes, bytes }
      : range;
  return cutEvenly(all, countMatrices(tensor)).map((scales, matrix) => ({
    ...scales,
    multiplier: numberOf(all.multiplier, matrix),
    divisor: numberOf(all.divisor, matrix),
  }));
}
