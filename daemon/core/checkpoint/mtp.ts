/**
 * The MTP layer of a checkpoint only drafts tokens, and the model works without it. So a fault in it drops the
 * layer instead of failing the run.
 */

import { exitCodes, FaultError } from '../../../proto/fault.ts';
import type { Checkpoint, SourceTensor } from './checkpoint.ts';

export const MTP_TENSOR: RegExp = /(?:^|\.)mtp\./;

type Tensors = Pick<Checkpoint, 'tensors' | 'unusable'>;

export function countMtp({ tensors, unusable }: Tensors): number {
  return [...tensors.keys(), ...unusable.keys()].filter((name) => MTP_TENSOR.test(name)).length;
}

export function withoutMtp<Parts extends Tensors>(parts: Parts): Parts {
  const others = <Tensor>(all: ReadonlyMap<string, Tensor>) =>
    new Map([...all].filter(([name]) => !MTP_TENSOR.test(name)));
  return { ...parts, tensors: others(parts.tensors), unusable: others(parts.unusable) };
}

/** What is wrong with the input. @throws any other error, such as a network error */
export function inputProblem(error: unknown): string {
  if (!(error instanceof FaultError) || error.kind.exit !== exitCodes.input) throw error;
  const { tensor, file, why } = error.detail;
  return [error.kind.what, tensor ?? file, why].filter((part) => part !== undefined).join(': ');
}

/** Within the top 16 bits of a number; all set means NaN or infinity. */
const EXPONENT_BITS: Readonly<Record<string, number>> = { BF16: 0x7f80, F16: 0x7c00, F32: 0x7f80 };

export function hasNonFinite({ dtype }: SourceTensor, bytes: Uint8Array): boolean {
  const mask = EXPONENT_BITS[dtype];
  const width = dtype === 'F32' ? 4 : 2;
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  for (let end = width; mask !== undefined && end <= bytes.length; end += width) {
    if ((view.getUint16(end - 2, true) & mask) === mask) return true;
  }
  return false;
}
