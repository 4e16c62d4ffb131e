/**
 * Reads a recipe of any version as one of today's. No other code knows the earlier versions.
 *
 *   plain values ──▶ storedRecipe ──▶ upgradeRecipe ──▶ RecipeFile
 */

import * as z from 'zod';
import {
  OUTPUTS_MAX,
  RECIPE_SCHEMA,
  type RecipeFile,
  type RecipeFileOutput,
  recipeFile,
  recipeFileCalibration,
  recipeFileOutput,
} from './recipe-file.ts';

export const RECIPE_SCHEMAS = [1, 2, 3, 4, 5, RECIPE_SCHEMA] as const;

const storedOutput = recipeFileOutput.extend({
  /** Up to version 5. Method 1 had no number, and all others scaled channels. */
  method: z.literal([2, 3, 4]).optional(),
});

const storedCalibration = recipeFileCalibration.extend({
  /** Up to version 5. Without it, `default` meant a text that quantd no longer has. */
  mixed: z.literal(true).optional(),
});

/** Today's keys and the retired ones, which `upgradeRecipe` removes. */
export const storedRecipe = recipeFile.extend({
  recipe: z.literal(RECIPE_SCHEMAS),
  calibration: storedCalibration.optional(),
  output: z.array(storedOutput).min(1).max(OUTPUTS_MAX),
});

export type StoredOutput = z.infer<typeof storedOutput>;

export function upgradeRecipe(stored: z.infer<typeof storedRecipe>): RecipeFile {
  const isEarlier = stored.recipe < RECIPE_SCHEMA;
  const output = stored.output.map(({ method, ...own }) =>
    isEarlier || method ? { ...findSteps({ ...own, method }), ...own } : own,
  );
  const { mixed, ...calibration } = stored.calibration ?? {};
  return { ...stored, recipe: RECIPE_SCHEMA, output, ...(stored.calibration && { calibration }) };
}

/** A name always means the same steps, whichever method has made the output. */
export function findSteps(output: StoredOutput): Pick<RecipeFileOutput, 'searched' | 'scale'> {
  const { name = '', refine, method } = output;
  // `--like` copies the end of another file's name.
  const isMix = /_MIXR?$/.test(name) && !name.startsWith('like-');
  if (isMix) return { searched: true, ...(refine && { scale: true }) };
  return method && !name.endsWith('_R') ? { scale: true } : {};
}
