/** Orders the outputs of a release that several runs have made. */

import type { LockedOutput } from '../../../../proto/formats/lockfile.ts';
import { headFile, mmprojFile } from '../../plan/mmproj.ts';
import type { Recipe } from '../../recipe/recipe.ts';
import { PART_ENDING } from '../card/card-rows.ts';

/** Sorts outputs as a single run would have made them: by the recipe, then the mmproj files and the head. */
export function orderOutputs(
  outputs: readonly LockedOutput[],
  { outputs: stated }: Recipe,
  {
    name,
    encoders,
  }: { readonly name: string; readonly encoders?: { readonly types: readonly string[] } },
): LockedOutput[] {
  const files = [
    ...stated.map((output) => `${name}-${output.name}.gguf`),
    ...(encoders?.types ?? []).map((type) => mmprojFile(name, type)),
    headFile(name),
  ];
  const rank = ({ file }: LockedOutput): number =>
    files.indexOf(file.replace(/^.*\//, '').replace(PART_ENDING, '.gguf'));
  return outputs.toSorted((a, b) => rank(a) - rank(b));
}
