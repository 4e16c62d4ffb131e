/**
 * The imports that the dashboard has started, which survive restarts of the daemon and the machine.
 *
 *   <data>/imports      the last import of each result, replaced as a whole when one starts or ends
 */

import * as z from 'zod';
import type { FaultMessage } from '../fault.ts';
import { pageImport } from './requests.ts';

export const IMPORTS_FILE = 'imports';
export const IMPORTS_VERSION = 1;

const importRecord = z.object({
  request: pageImport,
  /** The next daemon repeats an import that is `running`. */
  state: z.enum(['running', 'done', 'failed', 'cancelled']),
  /** The variables that say where the program is. Only a running import has them. */
  variables: z.record(z.string(), z.string()).optional(),
  notices: z.array(z.string()),
  /** `changed` is false if the same model was there already. */
  imported: z.object({ name: z.string(), changed: z.boolean() }).optional(),
  fault: z
    .custom<FaultMessage>((fault) => z.object({ what: z.string() }).safeParse(fault).success)
    .optional(),
});

export const importRecords = z.object({
  v: z.literal(IMPORTS_VERSION),
  /** The oldest first. */
  imports: z.array(importRecord),
});

export type ImportRecord = z.infer<typeof importRecord>;
