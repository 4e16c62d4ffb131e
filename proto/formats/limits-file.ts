/** The schema of `limits` in the data directory, in which a machine remembers its limits and pauses as JSON. */

import * as z from 'zod';
import { clusterOptions, limitOptions } from '../requests/limit-options.ts';

export const LIMITS_FILE = 'limits';
export const LIMITS_FILE_VERSION = 2 as const;

// The last time that a Date can hold.
const DATE_MS_MAX = 8.64e15;

const storedPause = z.strictObject({
  /** The coordinator that has set it; absent for the machine's owner. */
  by: z.strictObject({ peer: z.string(), name: z.string() }).optional(),
  /** Milliseconds since 1970; absent if it lasts until it is lifted. */
  untilMs: z.number().optional(),
});

export const limitsFile = z.strictObject({
  version: z.literal(LIMITS_FILE_VERSION),
  options: limitOptions,
  /** The limits that coordinators have added, and the name of the last one to change them. */
  cluster: z.strictObject({ by: z.string(), options: clusterOptions }).optional(),
  pauses: z.array(storedPause),
  /** Until these times, in milliseconds since 1970, the owner or a coordinator has set the hours aside. */
  overtime: z
    .strictObject({ owner: z.number().optional(), cluster: z.number().optional() })
    .optional(),
  /** What a guest has downloaded on one day, which is written as 2027-01-31. */
  downloaded: z.strictObject({ day: z.string(), bytes: z.number() }).optional(),
  /** The graphics card has given another result than the CPU. It stays off until the owner turns it on again. */
  gpuMismatch: z
    .strictObject({ why: z.string(), atMs: z.number().min(0).max(DATE_MS_MAX) })
    .optional(),
});

/** Reads every version. Version 1 lacks only `options.gpu`, `cluster`, `overtime` and `gpuMismatch`. */
export const anyLimitsFile = limitsFile.extend({
  version: z.literal([1, LIMITS_FILE_VERSION]).transform(() => LIMITS_FILE_VERSION),
});

export type StoredPause = z.infer<typeof storedPause>;
export type LimitsFile = z.infer<typeof limitsFile>;
