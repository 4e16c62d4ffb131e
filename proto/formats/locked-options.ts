/**
 * The options that a lockfile records: with the inputs, they determine every byte of a release.
 *
 * They mirror the request (requests/requests.ts), but are a schema of their own, so that no change of the request
 * makes a stored release unreadable. To retire a field, move it to upgrade-lockfile.ts.
 */

import * as z from 'zod';
import { cacheType } from '../requests/cache-types.ts';
import { measuredKeys } from '../requests/measured-keys.ts';
import { recipeFile } from './recipe-file.ts';

const text = z.string().min(1).max(4096);
const count = z.number().int().min(1);
const index = z.number().int().min(0);
const texts = z.array(text).max(4096).default([]);
const flag = z.boolean().default(false);
const mark = z.literal(true).optional();
const scalar = z.union([z.string(), z.number(), z.boolean(), z.null()]);

export const lockedGpu = z.strictObject({
  vramBytes: count,
  ramBytes: count.optional(),
  context: count.optional(),
  cacheType: cacheType.optional(),
});

export const lockedOptions = z.strictObject({
  name: text,
  called: z
    .strictObject({ id: text, from: z.enum(['option', 'repository', 'card', 'folder', 'config']) })
    .optional(),
  metadata: z.record(text, z.union([scalar, z.array(scalar)])).optional(),
  types: texts,
  gpu: lockedGpu.optional(),
  /** The outputs in canonical form; the calibration has its own field. */
  recipe: z.strictObject({ plain: recipeFile }).optional(),
  file: z
    .string()
    .regex(/^[^/\\\p{Cc}]{1,230}\.gguf$/u)
    .optional(),
  tensorTypes: texts,
  outputTensorType: text.optional(),
  tokenEmbeddingType: text.optional(),
  leaveOutputTensor: flag,
  pure: flag,
  refine: mark,
  recipeChunks: count.optional(),
  shareCalibration: z.boolean().optional(),
  includeWeights: texts,
  excludeWeights: texts,
  overrideKv: texts,
  chatTemplate: z.string().min(1).optional(),
  by: text.optional(),
  /** The tokenizer keys that calibration and scores have used, where the headers have others by now. */
  measuredKeys: measuredKeys.optional(),
  /** The release whose sizes and tensor types this one has taken. */
  layoutsFrom: text.optional(),
  /** The types of the mmproj files that were made. */
  mmproj: z
    .array(z.enum(['F16', 'BF16', 'F32', 'Q8_0']))
    .max(64)
    .optional(),
  scoreChunks: count.optional(),
  compat: text.optional(),
  allowRequantize: flag,
  keepSplit: flag,
  splitMaxTensors: count.optional(),
  splitMaxBytes: count.optional(),
  splitAboveBytes: index.optional(),
  partFolders: z.boolean().optional(),
  pruneLayers: z.array(index).max(1024).default([]),
  noMtp: mark,
  /** The codes of the defects that the files have. */
  allow: z.array(text).max(64).optional(),
});

const tokenCount = count.max(2 ** 31 - 1);

/** How the texts were chunked and measured. */
export const lockedCalibrationOptions = z.strictObject({
  /** Whether the text is that of `--calibration default`. */
  mixed: mark,
  chat: flag,
  parseSpecial: flag,
  ctx: count
    .min(16)
    .max(2 ** 20)
    .default(512),
  chunks: tokenCount.optional(),
  fromChunk: index.max(2 ** 31 - 1).default(0),
  processOutput: flag,
  tiedOutput: mark,
  moments: mark,
  quick: mark,
  ppl: flag,
  minExpertTokens: tokenCount.optional(),
});

export type ReleaseOptions = z.infer<typeof lockedOptions>;
