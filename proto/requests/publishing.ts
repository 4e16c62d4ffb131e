/** The fields with which a release is published as it is made. Read next: docs/release.md. */

import * as z from 'zod';
import { commitMessage } from './publish-request.ts';

/** Stands for the model's name in the name of a repository. */
export const MODEL_PLACEHOLDER = '{model}';

export const publishing = z.strictObject({
  /** `org/name`. For an update it is by default the repository that the release is from. */
  repository: z.string().min(1).max(256).optional(),
  message: commitMessage.optional(),
  /** Whether each output is deleted once the hub has it. Outputs that exceed the disk are then made in batches. */
  deleteUploaded: z.literal(true).optional(),
  private: z.literal(true).optional(),
  public: z.literal(true).optional(),
});

export type Publishing = z.infer<typeof publishing>;
