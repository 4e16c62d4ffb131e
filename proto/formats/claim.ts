/**
 * A claim is a line of rebuilt.ndjson, in the form of in-toto (the statement) and DSSE (the envelope).
 *
 * Read next: daemon/core/release/claims.ts.
 */

import * as z from 'zod';

// The limit of a statement in base64: its inputs are lists of files.
const PAYLOAD_CHARACTERS_MAX = 8 * 1024 * 1024;
// More outputs than a release has.
const SUBJECTS_MAX = 10_000;
const text = z.string().min(1).max(4096);

export const claimEnvelope = z.strictObject({
  payload: z.string().min(1).max(PAYLOAD_CHARACTERS_MAX),
  payloadType: z.literal('application/vnd.in-toto+json'),
  /** `keyid` is the signer's peer id, which contains its Ed25519 key; `sig` is base64. */
  signatures: z.tuple([z.strictObject({ keyid: text, sig: text })]),
});

export const claimStatement = z.strictObject({
  _type: z.literal('https://in-toto.io/Statement/v1'),
  subject: z
    .array(
      z.strictObject({
        name: text,
        digest: z.strictObject({ sha256: z.string().regex(/^[0-9a-f]{64}$/) }),
      }),
    )
    .min(1)
    .max(SUBJECTS_MAX),
  predicateType: z.literal('urn:quantd:release:1'),
  /** The inputs, for people; nothing here depends on them. */
  predicate: z.record(z.string(), z.unknown()),
});

export type Claim = z.infer<typeof claimEnvelope>;
