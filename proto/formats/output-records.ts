/** The record of what the files in an output directory were made from (daemon/roles/runs/output-records.ts). */

import * as z from 'zod';

export const OUTPUT_RECORDS_FILE = '.quantd/outputs.json';
export const OUTPUT_RECORDS_VERSION = 4;

/** Digests of what decides a file's tensors besides their types. A later run compares them before it computes anything. */
export const tensorInputs = z.object({
  /** The files with the weights. */
  weights: z.string(),
  /** How each tensor is made of them: its ranges, its permutation and its form. */
  layout: z.string().optional(),
  /** Only a release has the next four. The same as `layout`, for its mmproj files. */
  encoders: z.string().optional(),
  /** What the model computes, and how it tokenizes, if anything was calibrated or scored. */
  forward: z.string().optional(),
  vocabulary: z.string().optional(),
  /** The tokens of the score. */
  score: z.string().optional(),
  /** Absent if no tensor depends on a calibration of the run. */
  calibration: z.string().optional(),
  /** Absent if no tensor depends on an imatrix, or if that was still being computed. */
  importance: z.string().optional(),
});

/** Each number has only added optional fields. */
const outputRecord = z.object({
  file: z.string(),
  /** The version of quantd that began the file. */
  version: z.string(),
  /** The digest of the command that began the file. */
  command: z.string().optional(),
  /** The size that the search for a mix aims at. */
  mixBytes: z.number().optional(),
  /** The keys of the header whose values the user has given. */
  settings: z.array(z.string()).optional(),
  inputs: tensorInputs.optional(),
});

export const outputRecords = z.object({
  v: z.literal([1, 2, 3, OUTPUT_RECORDS_VERSION]),
  files: z.array(outputRecord),
});

export type TensorInputs = z.infer<typeof tensorInputs>;
export type OutputRecord = z.infer<typeof outputRecord>;
