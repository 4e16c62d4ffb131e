/**
 * The schemas of recipe requests. Read next: recipe-report.ts, the answers.
 *
 *   POST /v1/recipes/check ──▶ RecipeReport
 *   POST /v1/recipes/show  ──▶ ShippedRecipe
 *   POST /v1/recipes/from  ──▶ ShippedRecipe
 *   POST /v1/recipes/choose ──▶ a ChoiceLine on each line (reports/choice.ts)
 *   GET /v1/recipes        ──▶ RecipeListing[]
 */

import * as z from 'zod';
import { hubAccess } from './hub-access.ts';
import { gpuMemory, namedFile, singleMemory } from './requests.ts';

// Longer than any path or name of a type that a person types.
const text = z.string().min(1).max(4096);

export const recipeCheckRequest = z.strictObject({
  recipe: namedFile,
  /** With a source, as a run names it, the report has the type of every tensor. */
  source: text.optional(),
  base: text.optional(),
  workingDirectory: text.optional(),
  hub: hubAccess.optional(),
});
export const recipeShowRequest = z.strictObject({
  /** Name, alias or number of an ftype. */
  ftype: text,
});
/** `source` is a GGUF. */
export const recipeFromRequest = z.strictObject({ source: text, hub: hubAccess.optional() });
const chooseFields = z.strictObject({
  source: text,
  base: text.optional(),
  workingDirectory: text.optional(),
  hub: hubAccess.optional(),
  /** For the times of the commands: their output directory, and the chunks that `--best` scores. */
  out: text.optional(),
  scoreChunks: z.number().int().min(1).optional(),
  /** Leaves out those times, which take longest to find. */
  skipsTimes: z.literal(true).optional(),
});
export const chooseRequest = z.union([
  chooseFields.extend(singleMemory.shape),
  chooseFields.extend(gpuMemory.shape),
]);

export type ChooseRequest = z.infer<typeof chooseRequest>;
export type RecipeFromRequest = z.infer<typeof recipeFromRequest>;
export type RecipeCheckRequest = z.infer<typeof recipeCheckRequest>;
