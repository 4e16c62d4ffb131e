/**
 * The routes of the recipe commands.
 *
 *   proto/requests/recipe-requests.ts ──▶ LocalRecipes ──▶ proto/reports/recipe-report.ts
 */

import { Hono } from 'hono';
import type { ChoiceReport } from '../../../proto/reports/choice.ts';
import type {
  RecipeListing,
  RecipeReport,
  ShippedRecipe,
} from '../../../proto/reports/recipe-report.ts';
import {
  type ChooseRequest,
  chooseRequest,
  type RecipeCheckRequest,
  type RecipeFromRequest,
  recipeCheckRequest,
  recipeFromRequest,
  recipeShowRequest,
} from '../../../proto/requests/recipe-requests.ts';
import { parseBody } from './api-faults.ts';

/** The daemon's answers about recipes. Every method may throw a FaultError. */
export interface LocalRecipes {
  list(): RecipeListing[];
  /** The built-in recipe of an ftype. */
  show(ftype: string): Promise<ShippedRecipe>;
  from(request: RecipeFromRequest): Promise<ShippedRecipe>;
  check(request: RecipeCheckRequest): Promise<RecipeReport>;
  choose(request: ChooseRequest): Promise<ChoiceReport>;
}

/** Routes below /v1/recipes. */
export function recipeRoutes(recipes: LocalRecipes): Hono {
  const app = new Hono();
  app.get('/', (context) => context.json(recipes.list()));
  app.post('/show', async (context) => {
    const { ftype } = await parseBody(recipeShowRequest, context);
    return context.json(await recipes.show(ftype));
  });
  app.post('/from', async (context) =>
    context.json(await recipes.from(await parseBody(recipeFromRequest, context))),
  );
  app.post('/check', async (context) =>
    context.json(await recipes.check(await parseBody(recipeCheckRequest, context))),
  );
  app.post('/choose', async (context) =>
    context.json(await recipes.choose(await parseBody(chooseRequest, context))),
  );
  return app;
}
