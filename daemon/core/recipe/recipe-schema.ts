/**
 * Turns violations of the schema in proto/formats/recipe-file.ts into faults with a location.
 *
 *   plain values ──▶ checkSchema ──▶ RecipeFile | FaultError[], one for each thing that is wrong
 */

import { type FaultDetail, FaultError } from '../../../proto/fault.ts';
import {
  type RecipeFile,
  type RecipeIssue,
  recipeFile,
  recipeFileCalibration,
  recipeFileOutput,
  recipeMix,
} from '../../../proto/formats/recipe-file.ts';
import {
  RECIPE_SCHEMAS,
  storedRecipe,
  upgradeRecipe,
} from '../../../proto/formats/upgrade-recipe.ts';
import { quoted } from '../models/quoted.ts';
import { explainUnknown } from './nearest-names.ts';
import { recipeFileFaults as faults } from './recipe-file-faults.ts';
import { linesOf, type Path } from './toml-lines.ts';

/** Finds the locations of values in a recipe's file. */
export interface Place {
  /** File and key of the value with this path and, if it can be found, its line. */
  of(path: Path): FaultDetail;
}

/**
 * @param file as the user named it; undefined for values that do not come from a file
 * @param text of the file, in which it finds the lines
 */
export function placeIn(file: string | undefined, text?: string): Place {
  let lineOf: ReturnType<typeof linesOf> | undefined;
  return {
    of: (path) => {
      // Line numbers are computed only if there is an error.
      lineOf ??= linesOf(text ?? '');
      const line = lineOf(path);
      return { file, ...(path.length === 0 ? {} : { key: keyText(path) }), line };
    },
  };
}

/** `output[0].tensors[2].type` */
function keyText(path: Path): string {
  return path
    .map((part, index) => {
      if (typeof part === 'number') return `[${part}]`;
      const text = /^[\w-]+$/.test(part) ? part : quoted(part);
      return index === 0 ? text : `.${text}`;
    })
    .join('');
}

export function checkSchema(
  document: unknown,
  place: Place,
): { readonly file: RecipeFile } | { readonly faults: readonly FaultError[] } {
  const stated = valueAt(document, ['recipe']);
  if (typeof stated === 'string' && /^\d{1,9}$/.test(stated)) {
    const why = `${shown(stated)} is in quotes, but the version must be a number`;
    const hint = `remove the quotes: recipe = ${stated}`;
    return { faults: [new FaultError(faults.otherSchema, { ...place.of(['recipe']), why, hint })] };
  }
  // In a recipe of another version, other faults would mean nothing.
  if (stated !== undefined && !RECIPE_SCHEMAS.some((known) => known === stated)) {
    const why = `it says ${shown(stated)}; supported: ${RECIPE_SCHEMAS.join(', ')}`;
    return { faults: [new FaultError(faults.otherSchema, { ...place.of(['recipe']), why })] };
  }
  const result = storedRecipe.safeParse(document);
  if (result.success) return { file: upgradeRecipe(result.data) };
  return { faults: result.error.issues.flatMap((issue) => faultsOf(issue, document, place)) };
}

function faultsOf(issue: RecipeIssue, document: unknown, place: Place): FaultError[] {
  const path = issue.path.map((part) => (typeof part === 'symbol' ? String(part) : part));
  if (issue.code === 'unrecognized_keys') {
    return issue.keys.map((key) => {
      const why = explainUnknown(key, keysAt(path));
      return new FaultError(faults.unknownKey, { ...place.of([...path, key]), why });
    });
  }
  if (valueAt(document, path) === undefined) {
    return [new FaultError(faults.keyMissing, place.of(path))];
  }
  if (
    issue.code === 'too_small' &&
    issue.minimum === 1 &&
    ['string', 'array'].includes(issue.origin)
  ) {
    return [new FaultError(faults.badValue, { ...place.of(path), why: 'it must not be empty' })];
  }
  // For an invalid key the reason is one level deeper.
  const inner = issue.code === 'invalid_key' ? issue.issues[0]?.message : undefined;
  const message = (inner ?? issue.message).replace(/^Invalid input: /, '');
  const why = `${message}; it is ${shown(valueAt(document, path))}`;
  return [new FaultError(faults.badValue, { ...place.of(path), why })];
}

/** The keys allowed in the table at a path. */
function keysAt(path: Path): string[] {
  if (path.at(-2) === 'tensors') return ['pattern', 'type'];
  const [table] = path;
  if (table === 'output') return Object.keys(recipeFileOutput.shape);
  if (table === 'calibration') return Object.keys(recipeFileCalibration.shape);
  if (table === 'mix') return Object.keys(recipeMix.shape);
  return Object.keys(recipeFile.shape);
}

function valueAt(document: unknown, path: Path): unknown {
  let value = document;
  for (const part of path) {
    if (typeof value !== 'object' || value === null || !Object.hasOwn(value, part)) {
      return undefined;
    }
    value = Object.getOwnPropertyDescriptor(value, part)?.value;
  }
  return value;
}

function shown(value: unknown): string {
  if (Array.isArray(value)) return `a list of ${value.length}`;
  if (typeof value === 'object' && value !== null) return 'a table';
  return typeof value === 'string' ? quoted(value) : String(value);
}
