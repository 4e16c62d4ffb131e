/**
 * The canonical form of a recipe, in which equal recipes are equal strings, and its digest.
 *
 *   Recipe ──▶ plainRecipe ──▶ canonicalRecipe ──▶ recipeDigest
 *
 * It is itself a recipe file, as JSON: mixes are expanded, patterns are lower case, type names are normalized,
 * and defaults are omitted. So comments, key order and spelling do not matter, and a field added in a later
 * version does not change the digest of recipes that do not use it.
 */

import type {
  RecipeFile,
  RecipeFileCalibration,
  RecipeFileOutput,
} from '../../../proto/formats/recipe-file.ts';
import { canonicalJson } from '../ids/canonical.ts';
import { hex, type Sha256 } from '../ids/unit-id.ts';
import { newestMethod } from './methods.ts';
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
/** The first schema that has each method. */
const METHOD_SCHEMAS = { 2: 3, 3: 4, 4: 5 } as const;

/** The recipe as the plain values of its file; `readRecipe` turns them back into the same recipe. */
export function plainRecipe({ name, outputs, calibration }: Recipe): RecipeFile {
  // A recipe without the keys of a version keeps its digest, and an earlier quantd reads it.
  const isNewer =
    (calibration?.mixed ?? calibration?.tiedOutput) ||
    outputs.some(
      ({ refine, weighsEmbeddings, options }) =>
        refine || weighsEmbeddings || options.tensorTypes.some(({ why }) => why),
    );
  const method = newestMethod(outputs);
  const olderSchema = isNewer ? 2 : 1;
  return {
    recipe: method === undefined ? olderSchema : METHOD_SCHEMAS[method],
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
  return hex(sha256(encoder.encode(canonicalRecipe(recipe))));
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
    ...(output.refine ? { refine: true } : {}),
    ...(output.method && { method: output.method }),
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
