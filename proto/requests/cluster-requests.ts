/** The schemas of cluster requests. Read next: reports/cluster.ts. */

import * as z from 'zod';

// Longer than any name, fingerprint or id.
const text = z.string().min(1).max(256);
// The limit of the text that contains a token.
const TOKEN_CHARACTERS_MAX = 65_536;
// Ten years, which is as good as forever.
const TTL_SECONDS_MAX = 10 * 366 * 86_400;

// Addresses of a coordinator from the user; a few ways to one machine.
const at = z.array(text).max(4).optional();

export const INVITE_LABEL: RegExp = /^(?! )[^\p{C}\p{Zl}\p{Zp}]{1,64}$/u;

export const inviteRequest = z.strictObject({
  uses: z.number().int().min(1).max(1000),
  ttlSeconds: z.number().int().min(1).max(TTL_SECONDS_MAX),
  role: z.enum(['worker', 'coordinator', 'guest']),
  /** The model that guests are to help with, which must be public. */
  model: text.optional(),
  /** Whom it is for. */
  label: z.string().regex(INVITE_LABEL).optional(),
  /** More addresses of this machine, for joiners. */
  announce: at,
});
export const joinRequest = z.strictObject({ token: z.string().max(TOKEN_CHARACTERS_MAX), at });
export const resumeRequest = z.strictObject({ at });
/** With the words of another machine, the two find each other over the internet. */
export const nearbyRequest = z.strictObject({ words: z.string().max(256).optional() });
/** Name, fingerprint, or the id or label of an invite. */
export const whichRequest = z.strictObject({ which: text });

export const agreeRequest = z.strictObject({
  hubUrl: z.string().max(512),
  repository: text,
  commit: text,
  bytes: z.number().int().min(0),
});

export const leaveRequest = z.strictObject({
  /** Whether the cluster owner ends the cluster for all its members. */
  end: z.boolean(),
  /** Whether the machine first finishes the tasks that it has. */
  afterTask: z.boolean().optional(),
});

export type InviteRequest = z.infer<typeof inviteRequest>;
