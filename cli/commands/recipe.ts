/**
 * `quantd recipe` and its subcommands: check, show, from, list.
 *
 *   arguments ──▶ daemon ──▶ RecipeReport, text or list (recipe-view.ts), or one JSON object
 */

import type { Command } from 'commander';
import type {
  RecipeListing,
  RecipeReport,
  ShippedRecipe,
} from '../../proto/reports/recipe-report.ts';
import { connect } from '../client/daemon.ts';
import { print, printJson, writeLines } from '../format.ts';
import { givenFile } from '../options/option-values.ts';
import { withShared } from '../options/shared-options.ts';
import { sourceFields, withBaseOption, withHubOptions } from '../options/source-options.ts';
import { renderFault } from '../views/fault-view.ts';
import { renderRecipe, renderRecipes } from '../views/recipe-view.ts';

export function addRecipeCommands(program: Command): void {
  const recipe = program
    .command('recipe')
    .description('check a recipe, or show the recipe of a type or a GGUF');
  const checking = recipe
    .command('check')
    .description('check a recipe and print its outputs')
    .argument('<file>')
    .option(
      '--source <source>',
      'print the type of every tensor of this checkpoint, GGUF, or org/name[@revision] on a hub',
    );
  withShared(withBaseOption(withHubOptions(checking))).action(async (given, options) => {
    const request = {
      recipe: givenFile(given),
      ...(options.source === undefined ? {} : sourceFields(options.source, options)),
    };
    const { client } = await connect(options);
    const report = (await client.ask('POST', '/v1/recipes/check', request)) as RecipeReport;
    if (options.json === true) printJson({ type: 'recipe', ...report });
    else {
      print(renderRecipe(report));
      const lines = report.faults.flatMap((fault) => renderFault(fault));
      if (lines.length > 0) writeLines(process.stderr, lines);
    }
    process.exitCode = report.faults[0]?.exit ?? 0;
  });
  withShared(
    recipe
      .command('show')
      .description('print the recipe of a type, as a starting point for your own')
      .argument('<type>', 'Q4_K_M'),
  ).action(async (ftype, options) => {
    const { client } = await connect(options);
    printText((await client.ask('POST', '/v1/recipes/show', { ftype })) as ShippedRecipe, options);
  });
  const from = recipe
    .command('from')
    .description('print the recipe of a GGUF, from its header')
    .argument('<file>', 'path, or org/name/file.gguf on a hub');
  withShared(withHubOptions(from)).action(async (file, options) => {
    const { source, hub } = sourceFields(file, options);
    const { client } = await connect(options);
    const found = await client.ask('POST', '/v1/recipes/from', { source, hub });
    printText(found as ShippedRecipe, options);
  });
  withShared(recipe.command('list').description('list the built-in recipes')).action(
    async (options) => {
      const { client } = await connect(options);
      const recipes = (await client.ask('GET', '/v1/recipes')) as RecipeListing[];
      if (options.json === true) printJson({ type: 'recipes', recipes });
      else print(renderRecipes(recipes));
    },
  );
}

function printText(shipped: ShippedRecipe, { json }: { json?: true }): void {
  if (json === true) printJson({ type: 'recipe-text', ...shipped });
  // Exact bytes, since people save this as a file.
  else process.stdout.write(shipped.text);
}
