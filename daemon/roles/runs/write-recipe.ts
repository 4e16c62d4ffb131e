/** Writes the recipe of an output beside it, for outputs whose types the command line does not state. */

import type { QuantizeRequest } from '../../../proto/requests/requests.ts';
import { plainRecipe } from '../../core/recipe/canonical.ts';
import { type RecipeOutput, recipeCalibration } from '../../core/recipe/recipe.ts';
import { withRefined } from '../../core/recipe/refined.ts';
import { renderRecipe } from '../../core/recipe/render-recipe.ts';
import type { Run } from './open-run.ts';

/** @returns its path; undefined if another one, which its user may have edited, is in the way */
export async function writeRecipe(
  run: Pick<Run, 'spec' | 'described' | 'homes' | 'ports' | 'report'>,
  request: QuantizeRequest,
  output: RecipeOutput,
): Promise<string | undefined> {
  const { spec, described, homes, ports, report } = run;
  const { outDir } = spec;
  const { calibration, overwrite } = request;
  const recipe = {
    // A file that the user has named is the refined twin alone.
    outputs: request.file === undefined ? [output] : withRefined([output], request),
    calibration: calibration && recipeCalibration(calibration),
  };
  const text = renderRecipe(plainRecipe(recipe));
  const file = `${described.name}-${output.name}.toml`;
  const folder = ports.openFolder(outDir);
  const there = overwrite ? undefined : await folder.read(file);
  if (there !== undefined && new TextDecoder().decode(there) !== text) {
    report({
      type: 'notice',
      text: `${file} contains a different recipe and was kept; add --overwrite to replace it`,
    });
    return undefined;
  }
  const content = new TextEncoder().encode(text);
  if (there === undefined) await ports.undoLog?.noteFile(outDir, file, content);
  await folder.write(file, content);
  homes.provenance.noteResult(() => folder.remove(file));
  return `${outDir}/${file}`;
}

/** With it, the output of `--like` can be made again without the other file. */
export async function writeLayoutRecipe(run: Run): Promise<void> {
  const { request, stated } = run.spec.outputs;
  if (request.kind !== 'quantize' || request.like === undefined) return;
  for (const output of stated) {
    const path = await writeRecipe(run, request, output);
    if (path !== undefined) run.report({ type: 'notice', text: `its recipe is in ${path}` });
  }
}
