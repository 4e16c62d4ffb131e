/**
 * The schema of quantd.left.json, which lists the remote outputs of a release and the machines that hold them.
 * It is about this cluster alone, and is never published.
 *
 * daemon/core/release/remote-outputs.ts writes and reads it.
 */

import * as z from 'zod';

export const REMOTE_OUTPUTS_FILE = 'quantd.left.json';
/** More than sixty-four types in a hundred parts each take. */
export const REMOTE_OUTPUTS_BYTES_MAX: number = 16 * 1024 * 1024;

export const REMOTE_OUTPUTS_SCHEMA = 1;
// Longer than any path, name or id of a machine; no control characters.
const text = z
  .string()
  .max(1024)
  .regex(/^\P{Cc}+$/u, 'is not a line of text');

const leftOutput = z.strictObject({
  /** Its path in the release. */
  file: z
    .string()
    .max(255)
    .regex(/^[A-Za-z0-9][A-Za-z0-9._-]*(\/[A-Za-z0-9][A-Za-z0-9._-]*)?$/, 'is not an output name'),
  bytes: z.number().int().min(1),
  sha256: z.string().regex(/^[0-9a-f]{64}$/, 'is not a SHA-256 in lower-case hex'),
  /** The id in the plan, by which the machine knows the file. */
  id: z.string().regex(/^[0-9a-f]{64}$/, 'is not an output id'),
  /** The machine's name, for the user. */
  machine: text,
  /** Its peer id. */
  peer: text,
  /** The path on that machine. */
  path: text,
});

export const remoteOutputsRecord = z.strictObject({
  schema: z.literal(REMOTE_OUTPUTS_SCHEMA),
  /** The folder of the outputs on their machines. */
  release: z.string().regex(/^[0-9a-f]{32}$/, 'is not a release name'),
  outputs: z.array(leftOutput).min(1),
});

export type RemoteOutputsRecord = z.infer<typeof remoteOutputsRecord>;
export type RemoteOutput = RemoteOutputsRecord['outputs'][number];
