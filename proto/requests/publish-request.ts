/** The schema of a request to upload a folder to a repository on a hub. Read next: docs/hub.md. */

import * as z from 'zod';
import { hubAccess } from './hub-access.ts';

// Longer than any path or name a person types.
const text = z.string().min(1).max(4096);

// As many as a folder may list.
const ADDED_FILES_MAX = 10_000;

/** A path from the top of the folder, which it cannot leave. */
const innerPath = text.refine((path) => path.split('/').every((name) => !/^\.{0,2}$/.test(name)));

export const commitMessage = text.regex(/^\P{Cc}+$/u, 'must be one line');

export const publishRequest = z.strictObject({
  kind: z.literal('publish'),
  /** Absolute path of the folder. */
  folder: text,
  /** `org/name`; by default the one to which the folder was last published. */
  repository: text.optional(),
  /** The commit's title; by default it says what has changed. */
  message: commitMessage.optional(),
  /** Whether to delete the local outputs once the repository has them. */
  deleteUploaded: z.literal(true).optional(),
  /** Without it, nothing is sent. */
  confirmed: z.boolean().default(false),
  /** Whether to list the files, and send nothing. */
  dryRun: z.boolean().default(false),
  /** Whether the list is for a confirmation prompt: it trusts SHA256SUMS, since sending will read the files anyway. */
  preview: z.boolean().optional(),
  /** Files of the folder to upload besides those of the release. */
  add: z.array(innerPath).max(ADDED_FILES_MAX).optional(),
  /** Whether files that quantd did not upload may be replaced. */
  overwrite: z.boolean().optional(),
  /** Whether to delete the files that quantd has uploaded before, and that the release no longer has. */
  prune: z.boolean().optional(),
  /** The visibility that the repository must have. With neither, a new one is as visible as the release's sources. */
  private: z.boolean().default(false),
  public: z.boolean().optional(),
  /** Whether calibration texts of the user may be sent, and files that name them. */
  shareCalibration: z.boolean().optional(),
  hub: hubAccess.optional(),
});

export type PublishRequest = z.infer<typeof publishRequest>;
