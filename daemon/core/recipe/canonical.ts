/**
 * The canonical form of a recipe, in which equal recipes are equal strings, and its digest.
 *
 *   Recipe ──▶ plainRecipe ──▶ canonicalRecipe ──▶ recipeDigest
 *
 * It is itself a recipe file, as JSON: mixes are expanded, patterns are lower case, type names are normalized,
 * and defaults are omitted. So comments, key order and spelling do not matter.
 */

import {
  RECIPE_SCHEMA,
  type RecipeFile,
  type RecipeFileCalibration,
  type RecipeFileOutput,
} from '../../../proto/formats/recipe-file.ts';
import { canonicalJson } from '../ids/canonical.ts';
import type { Sha256 } from '../ids/unit-id.ts';
import { lowerCase } from './overrides.ts';
import {
  calibrationFields,
  calibrationKeys,
  defaultCalibration,
  type Recipe,
  type RecipeCalibration,
  type RecipeOutput,
} from './recipe.ts';

const encoder = new TextEncoder();

/** The recipe as the plain values of its file; `readRecipe` turns them back into the same recipe. */
export function plainRecipe({ name, outputs, calibration }: Recipe): RecipeFile {
  return {
    recipe: RECIPE_SCHEMA,
    ...(name === undefined ? {} : { name }),
    ...(calibration === undefined ? {} : { calibration: plainCalibration(calibration) }),
    output: outputs.map(plainOutput),
  };
}

/** `plainRecipe` as JSON with sorted keys and without spaces. */
export function canonicalRecipe(recipe: Recipe): string {
  return canonicalJson(plainRecipe(recipe));
}

/** SHA-256 of the canonical form in UTF-8, in lower-case hex. */
export function recipeDigest(recipe: Recipe, sha256: Sha256): string {
  return sha256(encoder.encode(canonicalRecipe(recipe))).toHex();
}

function plainOutput(output: RecipeOutput): RecipeFileOutput {
  const { name, ftype, options, note, weighsEmbeddings } = output;
  const { tensorTypes, outputTensorType, tokenEmbeddingType, leaveOutputTensor, pure } = options;
  return {
    name,
    ftype: ftype.name,
    ...(tensorTypes.length === 0
      ? {}
      : {
          tensors: tensorTypes.map(({ pattern, type, why }) => ({
            pattern: lowerCase(pattern),
            type,
            ...(why && { why }),
          })),
        }),
    ...(outputTensorType === undefined ? {} : { 'output-tensor': outputTensorType }),
    ...(tokenEmbeddingType === undefined ? {} : { 'token-embedding': tokenEmbeddingType }),
    ...(leaveOutputTensor ? { 'leave-output-tensor': true } : {}),
    ...(pure ? { pure } : {}),
    ...(output.searched ? { searched: true } : {}),
    ...(output.scale ? { scale: true } : {}),
    ...(output.refine ? { refine: true } : {}),
    ...(weighsEmbeddings ? { 'weigh-embeddings': true } : {}),
    ...(note === undefined ? {} : { note }),
  };
}

function plainCalibration(calibration: RecipeCalibration): RecipeFileCalibration {
  const declared = calibrationFields.filter(
    (field) => calibration[field] !== defaultCalibration[field],
  );
  return Object.fromEntries(declared.map((field) => [calibrationKeys[field], calibration[field]]));
}
