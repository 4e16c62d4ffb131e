/**
 * Names and checks refined outputs, whose blocks are re-optimized with the Gram matrices of their inputs
 * (docs/quantize.md).
 *
 *   RecipeOutput ──▶ refinedTwin ──▶ the same types under another name
 */

import { FaultError } from '../../../proto/fault.ts';
import { recipeFile } from '../../../proto/formats/recipe-file.ts';
import type { QuantizeRequest } from '../../../proto/requests/requests.ts';
import { isRefinable } from '../importance/gram.ts';
import { ESTIMATED_SUFFIX } from './ftypes.ts';
import type { Recipe, RecipeOutput } from './recipe.ts';
import { recipeFileFaults as faults } from './recipe-file-faults.ts';

/** Hubs list a file under its type if one suffix follows that, so `_MIX` becomes `_MIXR`. */
export function refinedName(name: string): string {
  return name.endsWith('_MIX') ? `${name}R` : `${name}_R`;
}

/** A name always means the same steps, so the twin of a mix is scaled too. */
function refinedTwin({ note: _, ...output }: RecipeOutput): RecipeOutput {
  const name = refinedName(output.name);
  return { ...output, name, refine: true, ...(name.endsWith('_MIXR') && { scale: true }) };
}

/** What `--best` makes of an output whose types are given: it is scaled and refined, if its types allow that. */
export function bestTwin(output: RecipeOutput): RecipeOutput {
  if (!hasRefinable(output)) return output;
  return { ...output, name: `${output.name}_MIXR`, scale: true, refine: true };
}

/** The inverse of `bestTwin`. */
export function plainTwin({ refine, scale, ...output }: RecipeOutput): RecipeOutput {
  return { ...output, name: output.name.replace(/_MIXR$/, '') };
}

/** The warning about a recipe that `--best` leaves as it is. */
export function unrefinedNotice(stated: readonly RecipeOutput[]): string[] {
  const names = stated
    .filter((output) => !output.refine && hasRefinable(output))
    .map(({ name }) => name);
  if (names.length === 0) return [];
  return [
    `--best does not refine the outputs of a recipe (${names.join(', ')}): run the same command with --refine to get refined files too`,
  ];
}

/** Whether an output is meant to have types that can be refined. */
function hasRefinable({ ftype, options }: RecipeOutput): boolean {
  return [ftype, ...options.tensorTypes].some(({ type }) => isRefinable(type));
}

/** The outputs with the twins that `--refine` adds; a file that the user has named is the twin alone. */
export function withRefined(
  outputs: readonly RecipeOutput[],
  { refine, file }: Pick<QuantizeRequest, 'refine' | 'file'>,
): readonly RecipeOutput[] {
  if (refine !== true) return outputs;
  const names = new Set(outputs.map(({ name }) => name));
  return outputs.flatMap((output) => {
    const twin = refinedTwin(output);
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
  // What `--best` asks for depends on the model, and is checked once it is in the sizes.
  if (!refine && refined.length === 0 && !sizes?.some((size) => size.refine)) return;
  const needsGram = refine || sizes?.some((size) => size.refine) || !refined.every(takesMeans);
  if (imatrix !== undefined && needsGram)
    throw new FaultError(faults.gramMissing, { file: imatrix.given });
  // The types of a mix are not known yet.
  if (isWhole && !best && sizes === undefined)
    checkRefinable(refined.length > 0 ? refined : outputs);
}

/** The other names promise measured Gram matrices. */
function takesMeans({ name, scale }: RecipeOutput): boolean {
  return name.endsWith(ESTIMATED_SUFFIX) && !scale;
}

/** Whether some output is refined with the means of the given imatrix. @param request complete */
export function refinesWithMeans({ sizes, recipe }: QuantizeRequest): boolean {
  const stated = recipe && 'plain' in recipe ? recipeFile.parse(recipe.plain).output : [];
  return sizes?.some(({ estimated }) => estimated) || stated.some(({ refine }) => refine);
}

/** @throws FaultError nothingToRefine */
export function checkRefinable(outputs: readonly RecipeOutput[]): void {
  if (outputs.some(hasRefinable)) return;
  throw new FaultError(faults.nothingToRefine, { why: outputs.map(({ name }) => name).join(', ') });
}
