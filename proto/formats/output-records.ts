/** The record of what the files in an output directory were begun with (daemon/roles/runs/output-records.ts). */

import * as z from 'zod';

export const OUTPUT_RECORDS_FILE = '.quantd/outputs.json';

const outputRecord = z.object({
  file: z.string(),
  /** The version whose results the file has: see proto/corrections.ts. */
  version: z.string(),
  /** The size that the search for a mix aims at. */
  mixBytes: z.number().optional(),
});

export const outputRecords = z.object({ v: z.literal(1), files: z.array(outputRecord) });

export type OutputRecord = z.infer<typeof outputRecord>;
