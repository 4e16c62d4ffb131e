/**
 * Checks what an output needs before its first byte is written.
 *
 *   assignments ──▶ checkMakeable, checkImportance ──▶ nothing, or a fault that names tensor and type
 *   ftype ──▶ requirementsOf ──▶ what it would need of a usual model, for lists and help
 */

import { FaultError } from '../../../proto/fault.ts';
import { assert } from '../../util/assert.ts';
import { type BlockTypeName, blockTypes } from '../gguf/block-types.ts';
import {
  categoryOf,
  layerOf,
  type RecipeTensor,
  type TypeAssignment,
} from '../models/categories.ts';
import type { ModelShape } from '../models/family.ts';
import { recipeFaults } from './faults.ts';
import type { Ftype } from './ftypes.ts';
import { assignTypes, defaultOptions } from './type-rules.ts';

/** Types so coarse that without an imatrix they produce noise, in any tensor. */
const coarseTypes: readonly BlockTypeName[] = [
  'IQ1_S',
  'IQ1_M',
  'IQ2_XXS',
  'IQ2_XS',
  'IQ2_S',
  'IQ3_XXS',
];
/** Types that cannot be made at all without an imatrix. */
const weightedTypes: readonly BlockTypeName[] = ['IQ1_S', 'IQ2_XXS', 'IQ2_XS'];

// Errors are for people, so they list only the first few tensors.
const TENSORS_NAMED_MAX = 5;

/**
 * Rejects, by name, types that this version has no kernel for.
 * @throws FaultError kernelMissing
 */
export function checkMakeable(
  assignments: readonly TypeAssignment[],
  tensors: readonly { readonly name: string }[],
  ftype: Ftype,
): void {
  const missing = pairs(assignments, tensors).filter(({ assignment }) => !isMakeable(assignment));
  const first = missing[0];
  if (first === undefined) return;
  const why = `ftype ${ftype.name} wants ${named(missing)}`;
  throw new FaultError(recipeFaults.kernelMissing, { tensor: first.name, why });
}

/**
 * Rejects types that need an importance matrix for tensors it does not cover.
 * @param measured names of the tensors that have importance; empty without a matrix
 * @throws FaultError importanceMissing
 */
export function checkImportance(
  assignments: readonly TypeAssignment[],
  tensors: readonly { readonly name: string }[],
  ftype: Ftype,
  measured: ReadonlySet<string>,
): void {
  const missing = missingImportance(assignments, tensors, ftype, measured);
  if (missing === undefined) return;
  throw new FaultError(recipeFaults.importanceMissing, missing);
}

/** Small matrices that no imatrix covers: the last mix of residual streams, and the position biases of compressors. */
const NEVER_MEASURED = /^output_hc_|_compressor_ape\.weight$/;

/**
 * An MTP layer has no part in a forward pass, so no imatrix covers it. Where `checkImportance` would reject the
 * rules' type for it, as llama-quantize does, it gets Q4_K. The few other matrices without an entry get Q8_0.
 * @returns `raised`: what the user should know about it
 */
export function raiseUnmeasured(
  wanted: readonly TypeAssignment[],
  tensors: readonly RecipeTensor[],
  ftype: Ftype,
  measured: ReadonlySet<string>,
): { readonly assignments: readonly TypeAssignment[]; readonly raised: readonly string[] } {
  const layers = new Set(
    tensors.flatMap(({ name }) => (name.includes('.nextn.') ? (layerOf(name) ?? []) : [])),
  );
  const assignments = pairs(wanted, tensors).map(({ name, assignment }, index): TypeAssignment => {
    if (assignment.type === tensors[index]?.sourceType) return assignment;
    const isMtp = layers.has(layerOf(name) ?? -1);
    const isRuled = (isMtp || NEVER_MEASURED.test(name)) && assignment.reason !== 'override';
    const isRaised = isRuled && needsImportance(name, assignment, ftype) && !measured.has(name);
    return isRaised ? { type: isMtp ? 'Q4_K' : 'Q8_0', reason: 'mixture' } : assignment;
  });
  const types = assignments.filter((each, index) => each !== wanted[index]).map(({ type }) => type);
  const notices = {
    Q4_K: 'no importance matrix covers the MTP layer: it gets Q4_K in place of types that need one',
    Q8_0: 'no importance matrix covers output_hc_* and *_ape: they get Q8_0 in place of types that need one',
  };
  const raised = (['Q4_K', 'Q8_0'] as const).filter((type) => types.includes(type));
  return { assignments, raised: raised.map((type) => notices[type]) };
}

/** The first tensor that `checkImportance` would reject, and a sentence that names some more. */
export function missingImportance(
  assignments: readonly TypeAssignment[],
  tensors: readonly { readonly name: string }[],
  ftype: Ftype,
  measured: ReadonlySet<string>,
): { readonly tensor: string; readonly why: string } | undefined {
  const missing = pairs(assignments, tensors).filter(
    ({ name, assignment }) => needsImportance(name, assignment, ftype) && !measured.has(name),
  );
  const first = missing[0];
  if (first === undefined) return undefined;
  return { tensor: first.name, why: `ftype ${ftype.name} wants ${named(missing)}` };
}

/** Whether a tensor cannot get its type without an importance matrix. */
export function needsImportance(
  name: string,
  { type, reason }: TypeAssignment,
  ftype: Ftype,
): boolean {
  // Bytes that are copied need nothing.
  if (reason === 'kept') return false;
  if (weightedTypes.includes(type)) return true;
  // The imatrix never covers these: their inputs are token ids, or the last layer's output.
  const category = categoryOf(name);
  if (category === 'embedding' || category === 'output') return false;
  return coarseTypes.includes(type) || (type === 'Q2_K' && ftype.name === 'Q2_K_S');
}

interface FtypeRequirements {
  /** Types of this ftype without a kernel in this version; empty if it can be made. */
  readonly missingTypes: readonly BlockTypeName[];
  readonly needsImportance: boolean;
}

/** The needs of an ftype for a usual model, which follow from the rules and the kernels. */
export function requirementsOf(ftype: Ftype): FtypeRequirements {
  if (ftype.experts !== undefined) {
    return { missingTypes: [], needsImportance: coarseTypes.includes(ftype.type) };
  }
  const assignments = assignTypes({
    shape: usualShape,
    tensors: usualTensors,
    ftype,
    options: defaultOptions,
    hasImportance: false,
  });
  // The default type belongs to the ftype even where, as with experts, no usual tensor gets it.
  const types = new Set([ftype.type, ...assignments.map(({ type }) => type)]);
  return {
    missingTypes: [...types].filter((type) => !blockTypes[type].makeable),
    needsImportance: pairs(assignments, usualTensors).some(({ name, assignment }) =>
      needsImportance(name, assignment, ftype),
    ),
  };
}

// Eight layers are the fewest in which every threshold of the ftype tables is inside the model.
const USUAL_LAYERS = 8;
// A multiple of every block size.
const USUAL_COLUMNS = 256;
const usualShape: ModelShape = {
  architecture: 'llama',
  layers: USUAL_LAYERS,
  heads: 8,
  kvHeads: 4,
  experts: 0,
};
const usualTensors: readonly RecipeTensor[] = [
  'output.weight',
  'token_embd.weight',
  ...Array.from({ length: USUAL_LAYERS }, (_, layer) =>
    ['attn_k', 'attn_output', 'attn_q', 'attn_v', 'ffn_down', 'ffn_gate', 'ffn_up'].map(
      (part) => `blk.${layer}.${part}.weight`,
    ),
  ).flat(),
].map((name) => ({ name, shape: [USUAL_COLUMNS, USUAL_COLUMNS], sourceType: 'BF16' }));

interface Pair {
  readonly name: string;
  readonly assignment: TypeAssignment;
}

function pairs(
  assignments: readonly TypeAssignment[],
  tensors: readonly { readonly name: string }[],
): readonly Pair[] {
  assert(assignments.length === tensors.length, 'every tensor has one assignment');
  return assignments.map((assignment, index) => {
    const tensor = tensors[index];
    assert(tensor !== undefined, 'the lists have the same length');
    return { name: tensor.name, assignment };
  });
}

/** Kept tensors are copied, whatever their type. */
function isMakeable({ type, reason }: TypeAssignment): boolean {
  return reason === 'kept' || blockTypes[type].makeable;
}

function named(missing: readonly Pair[]): string {
  const first = missing.slice(0, TENSORS_NAMED_MAX);
  const list = first.map(({ name, assignment }) => `${assignment.type} for ${name}`).join(', ');
  const more = missing.length - first.length;
  return more > 0 ? `${list} and ${more} more` : list;
}
