/** Goal: docs/recipe.schema.json, which editors read, is the schema that recipes are checked by. `--update` writes it. */

import { expect, test } from 'vitest';
import * as z from 'zod';
import { storedRecipe } from './upgrade-recipe.ts';

test('the published JSON Schema matches the recipe schema in the code', async () => {
  const file = '../../docs/recipe.schema.json';
  const made = JSON.stringify(z.toJSONSchema(storedRecipe, { io: 'input' }), undefined, 2);
  await expect(`${made}\n`).toMatchFileSnapshot(file);
});
