/**
 * Combines a recipe file with the command-line options.
 *
 *   QuantizeRequest + Recipe of the file ──▶ completeRequest ──▶ a request that needs no file, Recipe
 *
 * A setting given in both must agree, except that `--chunks` wins. An option is never silently ignored.
 */

import { FaultError } from '../../../proto/fault.ts';
import { handledFaults } from '../../../proto/handled-faults.ts';
import {
  type CalibrationRequest,
  calibrationRequest,
  type QuantizeRequest,
} from '../../../proto/requests/requests.ts';
import { withMixSizes } from './best.ts';
import { plainRecipe } from './canonical.ts';
import { parseBlockType, parseTypeName } from './ftypes.ts';
import { parseTensorTypeOption } from './overrides.ts';
import {
  calibrationFields,
  calibrationKeys,
  defaultCalibration,
  type Recipe,
  type RecipeCalibration,
  type RecipeOutput,
  recipeCalibration,
} from './recipe.ts';
import { recipeFileFaults as faults } from './recipe-file-faults.ts';
import { withRefined } from './refined.ts';
import { isImproved } from './steps.ts';
import type { RecipeOptions } from './type-rules.ts';

const defaultText = calibrationRequest.parse({ default: true });

export interface CompleteRequest {
  /** It has the complete calibration, and the recipe itself in place of a file. */
  readonly request: QuantizeRequest;
  /** All outputs: those of the file, then one for each type, and their twins. A release's digest covers this. */
  readonly recipe: Recipe;
  /** The outputs of the recipe file. */
  readonly stated: readonly RecipeOutput[];
}

/**
 * @param file the recipe in the request's file; undefined if it names none
 * @throws FaultError optionsWithoutType, nothingAsked, calibrationTwice, textMissing, and what is
 *   wrong with the options
 */
export function completeRequest(asked: QuantizeRequest, file: Recipe | undefined): CompleteRequest {
  const { recipe: _, recipeChunks, ...request } = withMixSizes(asked);
  if (request.types.length === 0) {
    if (file === undefined && (request.sizes ?? request.gpu ?? request.best) === undefined)
      throw new FaultError(faults.nothingAsked);
    checkNoOptions(request, file);
  }
  const stated = file?.outputs ?? [];
  const outputs = withRefined([...stated, ...outputsOfOptions(request)], request);
  const chunks = recipeChunks ?? request.calibration?.chunks;
  const calibration = withChunks(calibrationFor(request, outputs, file?.calibration), chunks);
  return {
    stated,
    request: { ...request, calibration, ...(file === undefined ? {} : { recipe: inline(file) }) },
    recipe: {
      outputs,
      name: file?.name,
      ...(calibration === undefined ? {} : { calibration: recipeCalibration(calibration) }),
    },
  };
}

function withChunks(
  calibration: CalibrationRequest | undefined,
  chunks: number | undefined,
): CalibrationRequest | undefined {
  if (chunks === undefined) return calibration;
  if (calibration === undefined)
    throw new FaultError(handledFaults.badUsage, { why: '--chunks needs --calibration' });
  return calibrationRequest.parse({ ...calibration, chunks });
}

/** With what mixes and refined outputs need of it; they take the default text if none is named. */
function calibrationFor(
  request: Options,
  outputs: readonly RecipeOutput[],
  stated: RecipeCalibration | undefined,
): CalibrationRequest | undefined {
  const isSearched = request.sizes !== undefined;
  const isRefined =
    request.refine ?? [...outputs, ...(request.sizes ?? [])].some(({ refine }) => refine);
  const isQuick = isSearched || isRefined || outputs.some(isImproved);
  const needsText = isQuick && request.imatrix === undefined;
  const joined = joinCalibrations(request, stated) ?? (needsText ? defaultText : undefined);
  const needsTied = isSearched || outputs.some(({ weighsEmbeddings }) => weighsEmbeddings);
  if (joined === undefined) return undefined;
  const needs = { ...(needsTied && { tiedOutput: true }), ...(isRefined && { moments: true }) };
  return calibrationRequest.parse({ ...joined, ...needs, ...(isQuick && { quick: true }) });
}

/** The request with the mixes that were found for its sizes, in place of outputs with their names. */
export function withMixes(
  { request, recipe, stated }: CompleteRequest,
  mixes: readonly RecipeOutput[],
): CompleteRequest {
  const others = stated.filter(({ name }) => mixes.every((mix) => mix.name !== name));
  return completeRequest(
    { ...request, sizes: undefined },
    { name: recipe.name, outputs: [...others, ...mixes] },
  );
}

/** The calibration settings are already in the request. */
function inline({ calibration, ...outputs }: Recipe): NonNullable<QuantizeRequest['recipe']> {
  return { plain: plainRecipe(outputs) };
}

type Options = Omit<QuantizeRequest, 'recipe'>;

/** The first option that says how the outputs of `--type` are made. */
export function typeOption(request: Options): string | undefined {
  return [
    request.tensorTypes.length > 0 && '--tensor-type',
    request.outputTensorType !== undefined && '--output-tensor-type',
    request.tokenEmbeddingType !== undefined && '--token-embedding-type',
    request.leaveOutputTensor && '--leave-output-tensor',
    request.pure && '--pure',
  ].find((option) => option !== false);
}

function checkNoOptions(request: Options, file: Recipe | undefined): void {
  const why = typeOption(request);
  if (why === undefined) return;
  const hint = `the search for a mix ignores ${why}: leave it out, then edit the recipe that the search writes and use --recipe`;
  throw new FaultError(faults.optionsWithoutType, { why, ...(!file && { hint }) });
}

function joinCalibrations(
  { calibration: asked, imatrix }: Options,
  stated: RecipeCalibration | undefined,
): CalibrationRequest | undefined {
  // With an existing imatrix there is no calibration.
  if (stated === undefined || (imatrix !== undefined && asked === undefined)) return asked;
  if (asked === undefined) {
    if (stated.default) return calibrationRequest.parse(stated);
    throw new FaultError(faults.textMissing);
  }
  for (const field of calibrationFields) {
    if (isContradiction(field, asked, stated)) {
      const why = `the recipe says ${stated[field] ?? 'nothing'}, the option ${asked[field] ?? 'nothing'}`;
      throw new FaultError(faults.calibrationTwice, { key: calibrationKeys[field], why });
    }
  }
  // The schema sorts the keys, so that equal requests have equal texts.
  return calibrationRequest.parse({ ...asked, ...stated, default: asked.default });
}

function isContradiction(
  field: keyof RecipeCalibration,
  asked: CalibrationRequest,
  stated: RecipeCalibration,
): boolean {
  // The text comes from the command line, unless the recipe names it.
  if (field === 'default') return stated.default && !asked.default;
  if (field === 'chunks') return false;
  // It changes no other entry.
  if (field === 'tiedOutput') return false;
  // An option with its default value counts as not given.
  return asked[field] !== defaultCalibration[field] && asked[field] !== stated[field];
}

// Turns `--type` and its related options into a recipe.

type RecipeRequest = Pick<
  QuantizeRequest,
  'types' | 'tensorTypes' | 'outputTensorType' | 'tokenEmbeddingType' | 'leaveOutputTensor' | 'pure'
>;

/**
 * One output for each type, all with the same options.
 * @throws FaultError unknownFtype, unknownBlockType, badTensorTypeOption, badPattern
 */
export function outputsOfOptions(request: RecipeRequest): RecipeOutput[] {
  const options = optionsOf(request);
  return request.types.map(parseTypeName).map(({ name, ftype, refine }) => ({
    name,
    ftype,
    options,
    ...(refine && { refine }),
  }));
}

function optionsOf(request: RecipeRequest): RecipeOptions {
  const { outputTensorType, tokenEmbeddingType } = request;
  return {
    tensorTypes: request.tensorTypes.map(parseTensorTypeOption),
    leaveOutputTensor: request.leaveOutputTensor,
    pure: request.pure,
    ...(outputTensorType === undefined
      ? {}
      : { outputTensorType: parseBlockType(outputTensorType) }),
    ...(tokenEmbeddingType === undefined
      ? {}
      : { tokenEmbeddingType: parseBlockType(tokenEmbeddingType) }),
  };
}
