/**
 * The outputs of a recipe, or all its problems.
 *
 *   daemon/roles/runs/recipes.ts ──▶ RecipeReport ──▶ cli/views/recipe-view.ts
 */

import type { FaultMessage } from '../fault.ts';
import type { RecipeFileCalibration } from '../formats/recipe-file.ts';
import type { InspectTypeTotal } from './inspect.ts';

/** The built-in recipe of an ftype. */
export interface RecipeListing {
  readonly name: string;
  /** `general.file_type`. */
  readonly id: number;
  readonly aliases: readonly string[];
  /** The type of tensors that no rule matches. */
  readonly type: string;
  readonly needsImportance: boolean;
  /** For a typical model; `quantd choose` has those of the user's. */
  readonly bitsPerWeight: number;
  readonly advice: string;
}

export interface ShippedRecipe {
  readonly ftype: string;
  /** TOML. */
  readonly text: string;
}

export interface RecipeReport {
  readonly file: string;
  readonly name?: string;
  /** SHA-256 of the canonical form; undefined if the recipe has a problem. */
  readonly digest?: string;
  /** The options in the recipe that differ from their defaults. */
  readonly calibration?: RecipeFileCalibration;
  readonly outputs: readonly RecipeOutputReport[];
  /** Notices for the user, who need not act on them. */
  readonly warnings: readonly string[];
  /** Every problem that prevents its use. */
  readonly faults: readonly FaultMessage[];
}

export interface RecipeOutputReport {
  readonly name: string;
  readonly ftype: string;
  readonly note?: string;
  readonly pure: boolean;
  readonly leaveOutputTensor: boolean;
  readonly outputTensor?: string;
  readonly tokenEmbedding?: string;
  /** The patterns, with those of the mixes. */
  readonly tensors: readonly { readonly pattern: string; readonly type: string }[];
  /** The output for the source, if the user has named one. */
  readonly planned?: PlannedOutput;
}

export interface PlannedOutput {
  readonly files: readonly string[];
  /** The size of all its files, headers included. */
  readonly bytes: number;
  readonly bitsPerWeight: number;
  /** Tensors whose rows are not whole blocks of the wanted type. */
  readonly fallbacks: number;
  /** Without padding; the type with the most bytes first. */
  readonly types: readonly InspectTypeTotal[];
  readonly groups: readonly TensorGroup[];
}

/** Tensors of the same type whose names differ only in the layer. */
export interface TensorGroup {
  /** With an asterisk for the number of the layer. */
  readonly name: string;
  readonly type: string;
  readonly tensors: number;
  /** `0-2,5,8`; undefined for a tensor outside of layers. */
  readonly layers?: string;
}
