/** The schema of `limits` in the data directory, in which a machine remembers its limits and pauses as JSON. */

import * as z from 'zod';
import { limitOptions } from '../requests/limit-options.ts';

export const LIMITS_FILE = 'limits';
export const LIMITS_FILE_VERSION = 1;

const storedPause = z.strictObject({
  /** The coordinator that has set it; absent for the machine's owner. */
  by: z.strictObject({ peer: z.string(), name: z.string() }).optional(),
  /** Milliseconds since 1970; absent if it lasts until it is lifted. */
  untilMs: z.number().optional(),
});

export const limitsFile = z.strictObject({
  version: z.literal(LIMITS_FILE_VERSION),
  options: limitOptions,
  pauses: z.array(storedPause),
  /** What a guest has downloaded on one day, which is written as 2027-01-31. */
  downloaded: z.strictObject({ day: z.string(), bytes: z.number() }).optional(),
});

export type StoredPause = z.infer<typeof storedPause>;
export type LimitsFile = z.infer<typeof limitsFile>;
