/**
 * Reads a recipe of any version as one of today's. No other code knows the earlier versions.
 *
 *   plain values ──▶ storedRecipe ──▶ upgradeRecipe ──▶ RecipeFile
 */

import * as z from 'zod';
import { RECIPE_SCHEMA, type RecipeFile, recipeFile } from './recipe-file.ts';

export const RECIPE_SCHEMAS = [1, 2, 3, 4, 5, RECIPE_SCHEMA] as const;

/** Today's keys and the retired ones, which `upgradeRecipe` removes. */
export const storedRecipe = recipeFile.extend({ recipe: z.literal(RECIPE_SCHEMAS) });

export type StoredRecipe = z.infer<typeof storedRecipe>;

export function upgradeRecipe(stored: StoredRecipe): RecipeFile {
  return { ...stored, recipe: RECIPE_SCHEMA };
}
