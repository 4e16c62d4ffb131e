/** The record in a release's folder of where it is published. It is never uploaded. */

import * as z from 'zod';

export const REPOSITORY_FILE = '.quantd/repository.json';
export const REPOSITORY_SCHEMA = 2;

export const repositoryRecord = z.strictObject({
  schema: z.literal([1, REPOSITORY_SCHEMA]),
  hubUrl: z.string().max(4096),
  /** `org/name`. */
  repository: z.string().max(256),
  /** The SHA-256 of the lockfile that the folder last uploaded or downloaded; absent before the first commit. */
  lock: z.string().max(64).optional(),
  /** The same for the card and other files that no lockfile lists. Format 1 lacks it. */
  files: z.record(z.string(), z.string().max(64)).optional(),
  /** The SHA-256 of each output that waits in the hub's storage for the last batch. */
  staged: z.array(z.string().max(64)).optional(),
});

export type RepositoryRecord = z.infer<typeof repositoryRecord>;
