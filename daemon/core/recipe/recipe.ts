/**
 * A recipe holds every choice about a release: its outputs, and how the imatrix is computed.
 *
 *   command line (complete-request.ts) or file (read-recipe.ts) ──▶ Recipe ──▶ core/plan/outputs.ts
 *                                                                  └──▶ canonical.ts, its digest
 */

import type { RecipeFileCalibration } from '../../../proto/formats/recipe-file.ts';
import { type CalibrationRequest, calibrationRequest } from '../../../proto/requests/requests.ts';
import { usesImportance } from '../importance/importance.ts';
import type { Ftype } from './ftypes.ts';
import type { Steps } from './steps.ts';
import type { RecipeOptions } from './type-rules.ts';

/** One output, and the tensor types that it sets explicitly. */
export interface RecipeOutput extends Steps {
  /** The end of the file's name: `<model>-<name>.gguf`. */
  readonly name: string;
  /** Its rules decide where no pattern matches; it becomes `general.file_type`. */
  readonly ftype: Ftype;
  readonly options: RecipeOptions;
  /** Whether tied embeddings take the importance of the output matrix. */
  readonly weighsEmbeddings?: boolean;
  /** The line about it in a model card. */
  readonly note?: string;
}

/** Whether an imatrix changes the blocks of any type that the output names. */
export function usesImatrix({ ftype, options }: Pick<RecipeOutput, 'ftype' | 'options'>): boolean {
  return [ftype, ...options.tensorTypes].some(({ type }) => usesImportance(type));
}

/**
 * The calibration settings, without the texts, their format detection and the distribution of work.
 */
export type RecipeCalibration = Omit<
  CalibrationRequest,
  'files' | 'recognize' | 'ppl' | 'moments' | 'quick' | 'signed' | 'replicas' | 'waveChunks'
>;

export interface Recipe {
  /** The recipe's name for people. */
  readonly name?: string;
  /** In the order they are made and listed; their names differ by more than case. */
  readonly outputs: readonly RecipeOutput[];
  /** Undefined if nothing is measured. */
  readonly calibration?: RecipeCalibration;
}

/** The recipe file's keys for the fields of a calibration. */
export const calibrationKeys = {
  default: 'default',
  chat: 'chat',
  parseSpecial: 'parse-special',
  ctx: 'ctx',
  chunks: 'chunks',
  fromChunk: 'from-chunk',
  processOutput: 'process-output',
  tiedOutput: 'tied-output',
  minExpertTokens: 'min-expert-tokens',
} as const satisfies Record<keyof RecipeCalibration, keyof RecipeFileCalibration>;

// `Object.keys` widens the keys it has just been given.
export const calibrationFields = Object.keys(
  calibrationKeys,
) as readonly (keyof RecipeCalibration)[];

/** The part of a calibration that a recipe contains. */
export function recipeCalibration(request: CalibrationRequest): RecipeCalibration {
  const { files, recognize, ppl, replicas, waveChunks, ...options } = request;
  // These follow from the outputs.
  const { moments, quick, ...calibration } = options;
  return calibration;
}

/** The default calibration settings. */
export const defaultCalibration: RecipeCalibration = recipeCalibration(
  calibrationRequest.parse({}),
);
