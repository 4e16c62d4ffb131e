/**
 * The schema of a recipe. The file is TOML; docs/recipe.md explains the fields.
 *
 *   TOML ──▶ plain values ──▶ upgrade-recipe.ts ──▶ RecipeFile ──▶ daemon/core/recipe/read-recipe.ts
 */

import * as z from 'zod';
import { PATTERNS_MAX } from '../requests/requests.ts';

/** Raise it with a new field, or when a field or the rules behind the ftypes change. */
export const RECIPE_SCHEMA = 6;
/** Enough for several mixes of the largest models, with a line for each tensor. */
export const RECIPE_BYTES_MAX: number = 1024 * 1024;

// There are about forty ftypes, so more outputs are a mistake.
export const OUTPUTS_MAX = 64;
const MIXES_MAX = 64;
/** A pattern over names of at most 63 characters; longer ones are accidents or attacks. */
export const PATTERN_CHARACTERS_MAX = 512;
// Names of types have at most 9 characters.
const TYPE_CHARACTERS_MAX = 32;
const NAME_CHARACTERS_MAX = 64;
// A cell of a table in the model card.
const NOTE_CHARACTERS_MAX = 300;

// One line of text without control or bidi characters. Persian, Indic scripts and emoji need the two joiners.
const line = z
  .string()
  .min(1)
  .regex(
    /^(?:[^\p{Cc}\p{Cf}\p{Cs}\u2028\u2029]|\u200c|\u200d)*$/u,
    'contains an unprintable character',
  );
const type = z.string().min(1).max(TYPE_CHARACTERS_MAX);
const note = line.max(NOTE_CHARACTERS_MAX).optional();
// An output may have as many together with those of the mixes that it uses.
const tensors = z
  .array(
    z.strictObject({ pattern: z.string().min(1).max(PATTERN_CHARACTERS_MAX), type, why: note }),
  )
  .max(PATTERNS_MAX);
const mixName = z
  .string()
  .max(NAME_CHARACTERS_MAX)
  .regex(/^[A-Za-z0-9_-]+$/, 'may contain only letters, digits, - and _');

/** A list of types that several outputs can use. */
export const recipeMix = z.strictObject({ tensors });

export const recipeFileOutput = z.strictObject({
  /** The part of the file's name after the model's; by default the ftype. */
  name: z
    .string()
    .max(NAME_CHARACTERS_MAX)
    .regex(/^[A-Za-z0-9][A-Za-z0-9._-]*$/, 'may contain only letters, digits, -, _ and .')
    .optional(),
  ftype: type,
  /** The rules for tensors that no pattern matches. */
  rules: z.literal('llama.cpp').optional(),
  /** The first pattern that matches a tensor's name wins. */
  tensors: tensors.optional(),
  /** Mixes, whose tensors come after its own, in this order. */
  use: z.array(mixName).max(MIXES_MAX).optional(),
  'output-tensor': type.optional(),
  'token-embedding': type.optional(),
  'leave-output-tensor': z.boolean().optional(),
  pure: z.boolean().optional(),
  /** Whether a search has chosen its types, so that the run calibrates as that of the search did. */
  searched: z.boolean().optional(),
  /** Whether its channels are scaled. */
  scale: z.boolean().optional(),
  /** Whether its blocks are refined with the Gram matrices of their inputs. */
  refine: z.boolean().optional(),
  /** Whether tied embeddings take the importance of the output matrix. */
  'weigh-embeddings': z.boolean().optional(),
  note,
});

const count = z
  .number()
  .int()
  .max(2 ** 31 - 1);
/** How importance is measured; texts are named on the command line. */
export const recipeFileCalibration = z.strictObject({
  default: z.boolean().optional(),
  chat: z.boolean().optional(),
  'parse-special': z.boolean().optional(),
  ctx: z
    .number()
    .int()
    .min(16)
    .max(2 ** 20)
    .optional(),
  chunks: count.min(1).optional(),
  'from-chunk': count.min(0).optional(),
  'process-output': z.boolean().optional(),
  'tied-output': z.literal(true).optional(),
  'min-expert-tokens': count.min(1).optional(),
});

export const recipeFile = z.strictObject({
  recipe: z.literal(RECIPE_SCHEMA),
  name: line.max(NAME_CHARACTERS_MAX).optional(),
  mix: z.record(mixName, recipeMix).optional(),
  calibration: recipeFileCalibration.optional(),
  output: z.array(recipeFileOutput).min(1).max(OUTPUTS_MAX),
});

export type RecipeFile = z.infer<typeof recipeFile>;
export type RecipeFileOutput = z.infer<typeof recipeFileOutput>;
export type RecipeFileCalibration = z.infer<typeof recipeFileCalibration>;
/** One problem that the schema has found. */
export type RecipeIssue = z.core.$ZodIssue;
