/** The schema of a request to upload a folder to a repository on a hub. Read next: docs/hub.md. */

import * as z from 'zod';
import { hubAccess } from './hub-access.ts';

// Longer than any path or name a person types.
const text = z.string().min(1).max(4096);

export const publishRequest = z.strictObject({
  kind: z.literal('publish'),
  /** Absolute path of the folder. */
  folder: text,
  /** `org/name`. */
  repository: text,
  /** Without it, nothing is sent. */
  confirmed: z.boolean().default(false),
  /** Whether to list the files, and send nothing. */
  dryRun: z.boolean().default(false),
  /** Whether the list is for a confirmation prompt: it trusts SHA256SUMS, since sending will read the files anyway. */
  preview: z.boolean().optional(),
  /** Whether to delete the repository's files that the folder does not have. */
  prune: z.boolean().optional(),
  /** Whether a new repository is visible to its owner alone. */
  private: z.boolean().default(false),
  /** Whether calibration texts of the user may be sent, and files that name them. */
  shareCalibration: z.boolean().optional(),
  hub: hubAccess.optional(),
});

export type PublishRequest = z.infer<typeof publishRequest>;
