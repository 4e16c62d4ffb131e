/**
 * The importance weights of a model's tensors, and the imatrix entries that go unused.
 *
 *   entries' weights + tensors ──▶ Importance ──▶ plan/outputs.ts (types, keys), plan/plan.ts (ids)
 *
 * Entries are used exactly as in llama-quantize; docs/internals/imatrix.md lists the cases. Reading the file:
 * roles/inputs/open-imatrix.ts.
 */

import { FaultError } from '../../../proto/fault.ts';
import { assert } from '../../util/assert.ts';
import { type BlockTypeName, blockTypes } from '../gguf/block-types.ts';
import type { TypeAssignment } from '../models/categories.ts';
import { categoryOf, outputTensor } from '../models/categories.ts';
import type { ModelTensor } from '../models/family.ts';
import { sourceType } from '../models/row-groups.ts';
import { importanceFaults } from './faults.ts';
import { isRefinable } from './gram.ts';

/** A number for each column of a tensor. */
export interface ColumnNumbers {
  /** (slices, columns). */
  readonly weights: Float32Array;
  /** SHA-256 of the binary32 bytes, little endian, of each slice. */
  readonly digests: readonly Uint8Array[];
}

/** The weights of one tensor. */
export interface TensorImportance extends ColumnNumbers {
  /** The mean of each column's input, if the run refines with a given imatrix that has them (means.ts). */
  readonly means?: ColumnNumbers | undefined;
  /** The lowest token count of any slice, if the imatrix records it. */
  readonly tokensMin?: number;
  /** The estimated size of its largest activations (overflow.ts). */
  readonly peak?: number;
}

export interface Importance {
  /** Its name without folders. */
  readonly file: string;
  /** The path as the user wrote it. */
  readonly given: string;
  /** What messages call it, if outputs state a name other than `given`. */
  readonly typed?: string;
  /** How many entries the filters have left. */
  readonly entries: number;
  readonly dataset: string | undefined;
  readonly chunks: number;
  /** By tensor name: the entries with the right size. */
  readonly tensors: ReadonlyMap<string, TensorImportance>;
  /** The entry of the output matrix in a model whose embeddings are that matrix too. */
  readonly tied?: TensorImportance;
  /** By tensor name: entries whose size differs from their tensor. */
  readonly misfits: ReadonlyMap<string, { readonly values: number; readonly wanted: number }>;
  /** Notices for the user about the file. */
  readonly notices: readonly string[];
}

// Unquantized types involve no choice. These quantized types just store a scale and round to it; the others fit
// scales, where weights matter. The lists match llama.cpp.
const ignoring: ReadonlySet<BlockTypeName> = new Set([
  'Q8_0',
  'Q8_1',
  'Q8_K',
  'Q1_0',
  'Q2_0',
  'MXFP4',
  'NVFP4',
  'TQ1_0',
  'TQ2_0',
]);

/** Whether the bytes of a block of this type depend on the weights of its columns. */
export function usesImportance(type: BlockTypeName): boolean {
  return blockTypes[type].quantized && !ignoring.has(type);
}

/** Stands for an imatrix where only its presence matters. */
export const NO_IMPORTANCE: Importance = {
  file: '',
  given: '',
  entries: 0,
  dataset: undefined,
  chunks: 0,
  notices: [],
  tensors: new Map(),
  misfits: new Map(),
};

export function hasMeans({ tensors }: Pick<Importance, 'tensors'>): boolean {
  return tensors.values().some(({ means }) => means !== undefined);
}

/** How many weights a tensor of this shape needs: one per column, for every slice. */
export function weightsWanted(shape: readonly number[]): number {
  const [columns = 1, , ...slices] = shape;
  return slices.reduce((product, size) => product * size, columns);
}

/** Weights of one slice, such as those of one expert; undefined if the tensor has none. */
export function sliceOf(
  importance: ColumnNumbers | undefined,
  slice: number,
): { readonly weights: Float32Array; readonly digest: Uint8Array } | undefined {
  if (importance === undefined) return undefined;
  const { weights, digests } = importance;
  const digest = digests[slice];
  assert(digest !== undefined, `importance of ${digests.length} slices has no slice ${slice}`);
  const columns = weights.length / digests.length;
  return { weights: weights.subarray(slice * columns, (slice + 1) * columns), digest };
}

interface Assigned {
  readonly name: string;
  readonly sourceType: BlockTypeName;
}

/**
 * Rejects an importance matrix whose entry for a tensor that is to be quantized has another size: it was made
 * with another model. Embeddings are excepted, their entry is not used.
 * @throws FaultError sizeDiffers
 */
export function checkSizes(
  { given, typed: file = given, misfits }: Importance,
  tensors: readonly Assigned[],
  assignments: readonly TypeAssignment[],
): void {
  assert(assignments.length === tensors.length, 'every tensor has one assignment');
  for (const [index, { name, sourceType }] of tensors.entries()) {
    const misfit = misfits.get(name);
    const assignment = assignments[index];
    if (misfit === undefined || assignment === undefined) continue;
    // Copied tensors need no entry.
    if (assignment.reason === 'kept' || assignment.type === sourceType) continue;
    if (categoryOf(name) === 'embedding') continue;
    const why = `${misfit.values} weights instead of ${misfit.wanted}`;
    throw new FaultError(importanceFaults.sizeDiffers, { file, tensor: name, why });
  }
}

interface OutputTypes {
  readonly types: ReadonlyMap<string, BlockTypeName>;
  readonly isRefined?: boolean;
}

/** Notices about uses of the matrix that the user may not expect. */
export function coverageNotices(
  { tensors: covered, misfits }: Importance,
  tensors: readonly ModelTensor[],
  outputs: readonly OutputTypes[],
): string[] {
  // A tensor that keeps its type is copied.
  const stored = new Map(tensors.map((tensor) => [tensor.name, sourceType(tensor)]));
  const weighted = new Set<string>();
  const hasMeasuredGram = !hasMeans({ tensors: covered });
  for (const { types, isRefined } of outputs) {
    for (const [name, type] of types) {
      // The output matrix has a Gram matrix even without an entry, and that calibrates it.
      if (name === outputTensor && isRefined && hasMeasuredGram && isRefinable(type)) continue;
      if (usesImportance(type) && stored.get(name) !== type) weighted.add(name);
    }
  }
  // Embeddings are looked up, not multiplied: no imatrix has them.
  const missing = [...weighted].filter((name) => {
    return !covered.has(name) && !misfits.has(name) && categoryOf(name) !== 'embedding';
  });
  const unused = [...misfits]
    .filter(([name]) => weighted.has(name) && categoryOf(name) === 'embedding')
    .map(([name, { values, wanted }]) => `${name} (${values} weights instead of ${wanted})`);
  return [
    ...sentence('the importance matrix has no entry for', missing, 'quantized without an imatrix'),
    ...sentence('ignoring an entry of the wrong size for', unused, 'quantized without an imatrix'),
  ];
}

// Notices are for people, so they list only the first few names.
const NAMED_MAX = 8;

/** `what: a, b and 3 more; then`, or nothing where there are no names. */
export function sentence(what: string, names: readonly string[], then?: string): string[] {
  if (names.length === 0) return [];
  const more = names.length - NAMED_MAX;
  const list = names.slice(0, NAMED_MAX).join(', ');
  const end = then === undefined ? '' : `; ${then}`;
  return [`${what} ${list}${more > 0 ? ` and ${more} more` : ''}${end}`];
}
