/** The tokenizer keys that a release was calibrated and scored with, in requests and in lockfiles. */

import * as z from 'zod';

/** By GGUF key; null for one that the model lacked. */
export const measuredKeys = z.record(
  z.string().max(64),
  z.union([z.string(), z.int().min(0), z.boolean(), z.null()]),
);

export type MeasuredKeys = z.infer<typeof measuredKeys>;
