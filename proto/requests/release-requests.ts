/**
 * The schemas of requests that verify or reproduce a release. Read next: requests.ts, and lockfile.ts for the
 * content of a release.
 */

import * as z from 'zod';
import { hubAccess } from './hub-access.ts';

// Longer than any path or pattern a person types.
const text = z.string().min(1).max(4096);
// More row groups than any release has: a larger number means all of them.
const SPOT_MAX = 2 ** 31 - 1;
// As many as a calibration may have.
const TEXTS_MAX = 256;
const SEED_MAX = 2 ** 32 - 1;

/** The source as a run names it, if there is one. */
const source = {
  source: text.optional(),
  base: text.optional(),
  workingDirectory: text.optional(),
  hub: hubAccess.optional(),
  keepSource: z.boolean().optional(),
};

export const verifyRequest = z.strictObject({
  kind: z.literal('verify'),
  /** Absolute path of a release's folder, or of one file of it, or of any GGUF; or a repository after `hf:`. */
  release: text,
  /** Whether to read a repository's large files, instead of comparing the digests that the hub lists. */
  download: z.literal(true).optional(),
  /** With the source, the types are planned again, and some blocks are recomputed. */
  ...source,
  /** The number of row groups to recompute. */
  spot: z.number().int().min(0).max(SPOT_MAX).default(16),
  /** Determines which ones. */
  seed: z.number().int().min(0).max(SEED_MAX),
  /** The peer id that must have signed the release. */
  signer: text.optional(),
});

/** Rebuilds a release from its lockfile and compares every byte. */
export const reproduceRequest = z.strictObject({
  kind: z.literal('reproduce'),
  /** Absolute path of the lockfile, or of the folder it is in; or a repository after `hf:`. */
  release: text,
  /** By default `source` is the repository and commit that the lockfile names. */
  ...source,
  /** The source of the MTP head; by default the repository and commit that the lockfile names. */
  mtp: text.optional(),
  /** Absolute paths of the texts, in the order of the lockfile; by default those of the release. */
  calibration: z.array(text).max(TEXTS_MAX).default([]),
  /** Absolute path of the directory for the result; by default one beside the release's folder. */
  out: text.optional(),
  /** For a release on a hub: absolute path of the directory in which that one is made. */
  directory: text.optional(),
  /** Whether the result stays. */
  keep: z.boolean().default(false),
  /** Absolute path of the file in which this machine signs the result, if every byte is the same. */
  attest: text.optional(),
});

/** Lists the releases of one owner on a hub. */
export const listReleasesRequest = z.strictObject({
  /** `org/`, and a name with `*` or `?`. */
  pattern: text,
  hub: hubAccess,
});

export type ReproduceRequest = z.infer<typeof reproduceRequest>;
export type VerifyRequest = z.infer<typeof verifyRequest>;
