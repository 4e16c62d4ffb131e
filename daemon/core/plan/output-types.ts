/**
 * Decides the type of each tensor of an output.
 *
 *   the recipe's rules ──▶ packed experts stay ──▶ no type without its imatrix entry ──▶ no type that overflows
 */

import { detail, type Notice } from '../../../proto/events/notices.ts';
import { FaultError } from '../../../proto/fault.ts';
import { checkSizes, type Importance } from '../importance/importance.ts';
import { type RecipeTensor, type TypeAssignment, tokenEmbedding } from '../models/categories.ts';
import type { ModelShape } from '../models/family.ts';
import {
  checkSources,
  leavePackedExperts,
  type Requantizing,
} from '../models/from-gguf/gguf-source.ts';
import { scaleName } from '../models/gguf-forms.ts';
import { recipeFaults } from '../recipe/faults.ts';
import type { RecipeOutput } from '../recipe/recipe.ts';
import {
  checkImportance,
  checkMakeable,
  missingImportance,
  raiseUnmeasured,
} from '../recipe/requirements.ts';
import { type OverflowOptions, withSafeTypes } from '../recipe/safe-types.ts';
import { assignTypes } from '../recipe/type-rules.ts';

export interface TypeInputs extends OverflowOptions {
  readonly shape: ModelShape;
  readonly tensors: readonly RecipeTensor[];
  readonly importance: Importance | undefined;
  readonly leavesPackedExperts: boolean;
  readonly requantizing: Requantizing;
  /** Missing importance causes a notice, not a fault. */
  readonly dryRun: boolean;
}

interface OutputTypes {
  readonly assignments: readonly TypeAssignment[];
  /** The imatrix entry of tied embeddings, if the output uses it. */
  readonly tied: Importance['tied'];
  /** Whether some tensor lacks the importance that its type needs. */
  readonly lacksImportance: boolean;
  readonly notices: readonly Notice[];
}

/** llama.cpp loads an NVFP4 matrix only with its tensor NAME.scale, which quantd takes over but never makes. */
function checkScales(
  assignments: readonly TypeAssignment[],
  tensors: readonly RecipeTensor[],
): void {
  const names = new Set(tensors.map(({ name }) => name));
  const tensor = tensors.find(
    ({ name }, at) => assignments[at]?.type === 'NVFP4' && !names.has(scaleName(name)),
  )?.name;
  if (tensor !== undefined) throw new FaultError(recipeFaults.scaleMissing, { tensor });
}

/** @throws FaultError if a type cannot be made, or a rule cannot be applied */
export function chooseOutputTypes(output: RecipeOutput, inputs: TypeInputs): OutputTypes {
  const { name, ftype, options, weighsEmbeddings } = output;
  const { shape, tensors, importance } = inputs;
  const hasImportance = importance !== undefined;
  const wanted = assignTypes({ shape, tensors, ftype, options, hasImportance });
  const tied = weighsEmbeddings ? importance?.tied : undefined;
  const measured = new Set([
    ...(importance?.tensors.keys() ?? []),
    ...(tied ? [tokenEmbedding] : []),
  ]);
  const packed = leavePackedExperts(wanted, tensors, inputs.leavesPackedExperts);
  const unmeasured = raiseUnmeasured(packed.assignments, tensors, ftype, measured);
  const safe = withSafeTypes(name, unmeasured.assignments, tensors, inputs);
  const changes = checkSources(safe.assignments, tensors, inputs.requantizing);
  checkMakeable(changes, tensors, ftype);
  checkScales(safe.assignments, tensors);
  if (importance !== undefined) checkSizes(importance, tensors, changes);
  const missing = missingImportance(changes, tensors, ftype, measured);
  if (!inputs.dryRun) checkImportance(changes, tensors, ftype, measured);
  const notices = [
    ...(missing === undefined ? [] : [`${missing.why}, which need an importance matrix`]),
    ...packed.kept,
    ...unmeasured.raised.map(detail),
    ...safe.notices,
  ];
  // Only the recipe of a mix has `weighsEmbeddings`.
  if (weighsEmbeddings && !hasImportance) {
    notices.push(
      `${name} was found with an importance matrix: give --imatrix again for the same bytes`,
    );
  }
  return { assignments: safe.assignments, tied, lacksImportance: missing !== undefined, notices };
}
