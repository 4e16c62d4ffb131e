/**
 * Names and checks refined outputs, whose blocks are re-optimized with the Gram matrices of their inputs
 * (docs/quantize.md).
 *
 *   RecipeOutput ──▶ refinedTwin ──▶ the same types under another name
 */

import { FaultError } from '../../../proto/fault.ts';
import type { Method, QuantizeRequest } from '../../../proto/requests/requests.ts';
import { isRefinable } from '../importance/gram.ts';
import type { Recipe, RecipeOutput } from './recipe.ts';
import { recipeFileFaults as faults } from './recipe-file-faults.ts';

/** Hubs list a file under its type if one suffix follows that, so `_MIX` becomes `_MIXR`. */
export function refinedName(name: string): string {
  return name.endsWith('_MIX') ? `${name}R` : `${name}_R`;
}

function refinedTwin({ note: _, ...output }: RecipeOutput): RecipeOutput {
  return { ...output, name: refinedName(output.name), refine: true };
}

/** The inverse of `refinedTwin`, for an output that is not a mix. */
export function unrefinedTwin({ refine, method, ...output }: RecipeOutput): RecipeOutput {
  return { ...output, name: output.name.replace(/_R$/, '') };
}

/** The warning about a recipe that `--best` leaves as it is. */
export function unrefinedNotice(stated: readonly RecipeOutput[], method: Method): string[] {
  const names = stated
    .filter((output) => !output.refine && hasRefinable({ ...output, method }))
    .map(({ name }) => name);
  if (names.length === 0) return [];
  return [
    `--best does not refine the outputs of a recipe (${names.join(', ')}): run the same command with --refine to get refined files too`,
  ];
}

/** Whether an output is meant to have types that can be refined. */
function hasRefinable({ ftype, options, method }: RecipeOutput): boolean {
  return [ftype, ...options.tensorTypes].some(({ type }) => isRefinable(type, method));
}

/** The refined twin in place of an output, if it has one. */
export function refinedIfAble(output: RecipeOutput): RecipeOutput {
  return hasRefinable(output) ? refinedTwin(output) : output;
}

/** The outputs with the twins that `--refine` adds; a file that the user has named is the twin alone. */
export function withRefined(
  outputs: readonly RecipeOutput[],
  { refine, method, file }: Pick<QuantizeRequest, 'refine' | 'method' | 'file'>,
): readonly RecipeOutput[] {
  if (refine !== true) return outputs;
  const names = new Set(outputs.map(({ name }) => name));
  return outputs.flatMap((output) => {
    const twin = refinedTwin({ ...output, ...(method && { method }) });
    if (output.refine || !hasRefinable(twin) || names.has(twin.name)) return output;
    return file === undefined ? [output, twin] : twin;
  });
}

/**
 * @param isWhole false while outputs may still be added: those of a release's folder
 * @throws FaultError nothingToRefine, gramMissing
 */
export function checkRefined(
  asked: { readonly request: QuantizeRequest; readonly recipe: Recipe },
  isWhole: boolean,
): void {
  const { refine, best, sizes, imatrix } = asked.request;
  const { outputs } = asked.recipe;
  const refined = outputs.filter((output) => output.refine);
  if (!refine && !best && refined.length === 0 && !sizes?.some((size) => size.refine)) return;
  if (imatrix !== undefined) throw new FaultError(faults.gramMissing, { file: imatrix.given });
  // The types of a mix are not known yet.
  if (isWhole && !best && sizes === undefined)
    checkRefinable(refined.length > 0 ? refined : outputs);
}

/** @throws FaultError nothingToRefine */
export function checkRefinable(outputs: readonly RecipeOutput[]): void {
  if (outputs.some(hasRefinable)) return;
  throw new FaultError(faults.nothingToRefine, { why: outputs.map(({ name }) => name).join(', ') });
}
