/**
 * Decides which tensors of a GGUF source are copied, and which may be requantized.
 *
 *   assignments + stored types ──▶ leavePackedExperts ──▶ checkSources ──▶ those that change something
 */

import { FaultError } from '../../../../proto/fault.ts';
import { assert } from '../../../util/assert.ts';
import { type BlockTypeName, blockTypes } from '../../gguf/block-types.ts';
import type { RecipeTensor, TypeAssignment } from '../categories.ts';
import { isOfExperts } from '../categories.ts';
import { ggufModelFaults } from '../gguf-faults.ts';

// Integers are not weights, no model uses doubles, and Q8_1 and Q8_K are what activations become inside a
// matmul: no file has a reason to hold them.
const unreadable: readonly BlockTypeName[] = ['I8', 'I16', 'I32', 'I64', 'F64', 'Q8_1', 'Q8_K'];

/** Whether quantd can dequantize this type. */
export function isReadable(type: BlockTypeName): boolean {
  return !unreadable.includes(type);
}

/**
 * Experts that are MXFP4 already stay so, whatever the type of the output: that is how models such as gpt-oss
 * are trained and published, and there are no higher-precision weights. A type that was asked for by name is
 * left as it is.
 * @param tensors in the order of the assignments
 * @returns `kept`: what the user should know about it
 */
export function leavePackedExperts(
  assignments: readonly TypeAssignment[],
  tensors: readonly RecipeTensor[],
  isWanted: boolean,
): { readonly assignments: readonly TypeAssignment[]; readonly kept: readonly string[] } {
  let count = 0;
  if (!isWanted) return { assignments, kept: [] };
  const left = assignments.map((assignment, index): TypeAssignment => {
    const { name, sourceType } = tensors[index] ?? {};
    const isPacked = sourceType === 'MXFP4' && isOfExperts(name ?? '');
    if (!isPacked || assignment.type === 'MXFP4' || assignment.reason === 'override') {
      return assignment;
    }
    count++;
    return { type: 'MXFP4', reason: 'kept' };
  });
  const notice = `${count} expert tensors are already MXFP4 and are kept; use --allow-requantize to change them`;
  return { assignments: left, kept: count === 0 ? [] : [notice] };
}

/** Which quantized tensors of a source may change their type. */
export type Requantizing = 'none' | 'Q8_0' | 'all';

/**
 * The assignments, with `kept` as the reason of those that leave a tensor as it is stored: its
 * bytes are copied, so that no kernel and no importance is needed for it.
 * @param tensors in the order of the assignments
 * @throws FaultError QD-3303 where a quantized tensor would change and may not, QD-3304 where it
 * would and cannot
 */
export function checkSources(
  assignments: readonly TypeAssignment[],
  tensors: readonly RecipeTensor[],
  requantizing: Requantizing,
): readonly TypeAssignment[] {
  return assignments.map((assignment, index) => {
    const tensor = tensors[index];
    assert(tensor !== undefined, 'every tensor has one assignment');
    const { name, sourceType } = tensor;
    if (assignment.type === sourceType) return { type: sourceType, reason: 'kept' };
    const why = `it is ${sourceType}, and ${assignment.type} was requested`;
    if (!isReadable(sourceType)) {
      throw new FaultError(ggufModelFaults.noNumbers, { tensor: name, why });
    }
    const isAllowed = requantizing === 'all' || requantizing === sourceType;
    if (blockTypes[sourceType].quantized && !isAllowed) {
      throw new FaultError(ggufModelFaults.alreadyQuantized, { tensor: name, why });
    }
    return assignment;
  });
}
