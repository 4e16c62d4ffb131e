/**
 * The schema of .quantd-published.json, in which a repository lists the files that quantd has uploaded to it.
 *
 * daemon/roles/publish/ writes and reads it.
 */

import * as z from 'zod';

export const PUBLISHED_FILE = '.quantd-published.json';
export const PUBLISHED_SCHEMA = 1;

export const publishedRecord = z.strictObject({
  schema: z.literal(PUBLISHED_SCHEMA),
  files: z.array(z.strictObject({ file: z.string(), sha256: z.string() })),
});
