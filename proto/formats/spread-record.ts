/**
 * The schema of .quantd/spread.json, with which a coordinator resumes a run that another machine has taken
 * (`--spread`), or repeats a finished one. It stores the delivery as that machine has sent it.
 */

import * as z from 'zod';
import { checkedScore } from '../events/score.ts';
import { comparison } from './comparison.ts';
import { lockFile } from './lockfile.ts';
import { recipeFile } from './recipe-file.ts';
import { storedRecipe, upgradeRecipe } from './upgrade-recipe.ts';

/** In the folder of a release. */
export const SPREAD_STATE_FILE = '.quantd/spread.json';
/** In the `--out` of `quantize`, which several models share. */
export const modelStateFile = (model: string): string => `.quantd/spread-${model}.json`;
export const SPREAD_STATE_VERSION = 3;

const sha256 = z.string().regex(/^[0-9a-f]{64}$/);
const count = z.number().int().min(0);
export const baseName = z.string().regex(/^[^/\\\p{Cc}]{1,255}$/u);
// The matrices of the largest models take a few hundred megabytes.
export const smallFile = z.strictObject({ bytes: count.min(1).max(2 ** 31 - 1), sha256 });

const layerCoverage = z.strictObject({
  layer: count,
  experts: count,
  least: count,
  median: z.number(),
  belowFloor: count,
  below: z.array(count),
});

/** What a run has computed, and nothing that the coordinator can derive from the source. The same on every machine. */
export const delivery = z.strictObject({
  imatrix: smallFile.optional(),
  moments: lockFile.shape.lock.shape.moments,
  probed: lockFile.shape.lock.shape.probed,
  coverage: z.strictObject({ floor: count, layers: z.array(layerCoverage) }).optional(),
  perplexity: z.strictObject({ value: z.number(), error: z.number(), tokens: count }).optional(),
  /** With the mixes that were found. */
  recipe: recipeFile.optional(),
  outputs: z.array(
    z.strictObject({
      file: z.string().max(255),
      sha256,
      /** The SHA-256 of each extent, in the order of the file. */
      extents: z.array(sha256),
      score: checkedScore.optional(),
    }),
  ),
  /** Only from `quantize --best`: the plain types that it has scored for comparison. */
  plainTypes: z
    .array(z.strictObject({ name: baseName, bytes: count, kld: checkedScore.shape.all.shape.kld }))
    .optional(),
});

/** Who has made a delivery. */
const makers = z.strictObject({
  /** For the summary of the run. */
  names: z.array(z.string()),
  seconds: z.number(),
  comparisons: z.array(comparison),
});

/** What the coordinator needs to resume a spread run, or to repeat a finished one. */
export const spreadState = z.strictObject({
  v: z.literal(SPREAD_STATE_VERSION),
  /** The id of the assignment. */
  run: z.string(),
  /** By peer id: how far that machine has got, 0 to 1. */
  shares: z.record(z.string(), z.number().min(0).max(1)),
  /** Set once all outputs are in the folder. */
  collected: z.strictObject({ delivery, makers }).optional(),
});

/** Version 1 differs only in the version of its recipe, and neither it nor version 2 has `plainKld`. */
const storedState = spreadState.extend({
  v: z.literal([1, 2, SPREAD_STATE_VERSION]),
  collected: z
    .strictObject({
      delivery: delivery.extend({ recipe: storedRecipe.transform(upgradeRecipe).optional() }),
      makers,
    })
    .optional(),
});

/** Undefined if the text is not a record, or one of a later version. */
export function parseSpreadState(text: string): SpreadState | undefined {
  try {
    return { ...storedState.parse(JSON.parse(text)), v: SPREAD_STATE_VERSION };
  } catch {
    return undefined;
  }
}

export type Delivery = z.infer<typeof delivery>;
export type Makers = z.infer<typeof makers>;
export type SpreadState = z.infer<typeof spreadState>;
