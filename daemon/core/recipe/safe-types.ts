/**
 * Gives a larger type to the tensors whose activations overflow their own, with which llama.cpp would compute NaN.
 *
 *   assignments + peaks of an imatrix or of a probe ──▶ withSafeTypes ──▶ assignments + notices
 */

import { defects } from '../../../proto/defects.ts';
import { defect, type Notice } from '../../../proto/events/notices.ts';
import type { ProbedPeaks } from '../../../proto/formats/lockfile.ts';
import type { BlockTypeName } from '../gguf/block-types.ts';
import { sentence } from '../importance/importance.ts';
import { overflowDevice, type Peaks, Q8_0_MAX } from '../importance/overflow.ts';
import { layerOf, type TypeAssignment } from '../models/categories.ts';

/** The next larger type that does not keep activations or their sums in F16. */
const SAFE_TYPES: Readonly<Partial<Record<BlockTypeName, BlockTypeName>>> = {
  Q4_1: 'Q5_0',
  Q5_1: 'Q8_0',
  Q4_K: 'Q6_K',
  Q5_K: 'Q6_K',
};

export interface OverflowOptions {
  /** The peaks of the run's imatrix. */
  readonly importance: Peaks | undefined;
  /** The peaks of a probe, in a run without an imatrix. */
  readonly probed?: ProbedPeaks | undefined;
  /** `--allow`: the tensors keep the types that llama-quantize gives them. */
  readonly allowsOverflow?: boolean;
}

interface Tensor {
  readonly name: string;
  readonly sourceType: BlockTypeName;
}

/**
 * Whether a tensor is worth a probe. On a CPU only these types overflow with activations that real models have, and
 * a source in F16 has been computed in F16 before.
 */
export function mayOverflow({ name, sourceType }: Tensor, type: BlockTypeName): boolean {
  const isNarrow = overflowDevice(type, Q8_0_MAX) === 'cpu';
  return isNarrow && type !== sourceType && layerOf(name) !== undefined;
}

/** Whether `withSafeTypes` can have made `found` of `planned`. */
export function isSafeTypeOf(planned: BlockTypeName, found: BlockTypeName): boolean {
  const overflows = overflowDevice(planned, Number.POSITIVE_INFINITY) !== undefined;
  return overflows && (found === SAFE_TYPES[planned] || found === 'BF16');
}

/** @param output its name, for the notices */
export function withSafeTypes(
  output: string,
  wanted: readonly TypeAssignment[],
  tensors: readonly Tensor[],
  { importance, probed, allowsOverflow }: OverflowOptions,
): { readonly assignments: readonly TypeAssignment[]; readonly notices: readonly Notice[] } {
  // An output must not depend on whether another output of its run has caused a probe.
  const isProbed = tensors.some((tensor, at) => wanted[at] && mayOverflow(tensor, wanted[at].type));
  const names: string[] = [];
  const assignments = wanted.map((assignment, at): TypeAssignment => {
    const name = tensors[at]?.name ?? '';
    const peak = importance?.tensors.get(name)?.peak ?? (isProbed ? probed?.[name] : undefined);
    if (overflowDevice(assignment.type, peak) === undefined) return assignment;
    // Copied blocks are as the source has them, and no larger type would restore their precision.
    if (assignment.type === tensors[at]?.sourceType) return assignment;
    names.push(name);
    const larger = SAFE_TYPES[assignment.type];
    const isSafe = larger !== undefined && overflowDevice(larger, peak) === undefined;
    return { type: isSafe ? larger : 'BF16', reason: 'mixture' };
  });
  if (allowsOverflow) {
    const found = sentence(`${output} keeps the type of`, names);
    return { assignments: wanted, notices: found.map((why) => defect(defects.overflow, { why })) };
  }
  const what = `${output} has a larger type where llama.cpp would compute NaN with the usual one:`;
  return { assignments, notices: sentence(what, names) };
}
