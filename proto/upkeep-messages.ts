/** What a coordinator may ask of another machine outside of runs, and the answer. Both are JSON. */

import * as z from 'zod';
import { limitsFile } from './formats/limits-file.ts';
import { cleanRequest } from './reports/held-data.ts';
import { pauseSeconds } from './reports/upkeep.ts';
import { clusterOptions, limitOptions } from './requests/limit-options.ts';

export const UPKEEP_PROTOCOL = '/quantd/upkeep/1';

export const upkeepRequest = z.discriminatedUnion('kind', [
  z.strictObject({ kind: z.literal('pause'), seconds: pauseSeconds }),
  z.strictObject({ kind: z.literal('resume'), seconds: pauseSeconds }),
  z.strictObject({ kind: z.literal('limits'), change: clusterOptions }),
  cleanRequest
    .pick({ dryRun: true, all: true, olderThanSeconds: true })
    .extend({ kind: z.literal('clean') }),
]);

export const upkeepAnswer = z.strictObject({
  /** Why the machine has not done it. */
  refusal: z.string().optional(),
  /** Why it is paused now. */
  pause: z.string().optional(),
  /** The fields of `LimitsView`. */
  mayWorkOvertime: z.literal(true).optional(),
  overtimeEnd: z.string().optional(),
  limits: limitOptions.optional(),
  cluster: limitsFile.shape.cluster,
  restarts: z.boolean().optional(),
  cleaned: z
    .strictObject({ freedBytes: z.number().min(0), staysBytes: z.number().min(0) })
    .optional(),
});

export type UpkeepRequest = z.infer<typeof upkeepRequest>;
export type UpkeepAnswer = z.infer<typeof upkeepAnswer>;
