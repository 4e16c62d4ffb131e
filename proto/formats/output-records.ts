/** The record of what the files in an output directory were begun with (daemon/roles/runs/output-records.ts). */

import * as z from 'zod';

export const OUTPUT_RECORDS_FILE = '.quantd/outputs.json';
export const OUTPUT_RECORDS_VERSION = 2;

const outputRecord = z.object({
  file: z.string(),
  /** The version of quantd that began the file. */
  version: z.string(),
  /** The digest of the command that began the file. Format 1 has none. */
  command: z.string().optional(),
  /** The size that the search for a mix aims at. */
  mixBytes: z.number().optional(),
});

export const outputRecords = z.object({
  v: z.literal([1, OUTPUT_RECORDS_VERSION]),
  files: z.array(outputRecord),
});

export type OutputRecord = z.infer<typeof outputRecord>;
