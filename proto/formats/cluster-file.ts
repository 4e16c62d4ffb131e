/**
 * The schema of the file in which a machine stores its cluster state.
 *
 * It is JSON in the data directory, which only its owner can read, since it has network keys. Bytes are
 * lower-case hexadecimal. Read next: daemon/core/membership/cluster-state.ts.
 */

import * as z from 'zod';

/** Version 2 has added the labels of invites. A later one is refused. */
export const CLUSTER_FILE_VERSION = 2;

// One for every member that there ever was; more than a cluster of homes will need.
const RECORDS_MAX = 8192;
const INVITES_MAX = 256;
/** Older keys, with which members that were offline may still connect. */
export const NETWORK_KEYS_MAX = 16;
export const MEMBER_ADDRESSES_MAX = 16;

const hexBytes = (bytes: number): z.ZodString =>
  z
    .string()
    .length(2 * bytes)
    .regex(/^[0-9a-f]*$/);
const time = z.number().int().min(0);
const peer = z.string().min(1).max(64);
const role = z.enum(['coordinator', 'worker', 'guest']);

export const clusterFile = z.strictObject({
  version: z.literal([1, CLUSTER_FILE_VERSION]),
  cluster: peer,
  networkKeys: z
    .array(z.strictObject({ epoch: time, key: hexBytes(32) }))
    .min(1)
    .max(NETWORK_KEYS_MAX),
  records: z.array(z.string().regex(/^([0-9a-f]{2}){1,1024}$/)).max(RECORDS_MAX),
  invites: z
    .array(
      z.strictObject({
        id: hexBytes(8),
        role,
        createdMs: time,
        expiresMs: time,
        uses: z.number().int().min(1).max(1000),
        verifier: hexBytes(32),
        epoch: time,
        spentBy: z.array(peer).max(1000),
        boundTo: peer.optional(),
        label: z.string().max(256).optional(),
      }),
    )
    .max(INVITES_MAX),
  /** The last known addresses of members. */
  addresses: z.record(peer, z.array(z.string().max(128)).max(MEMBER_ADDRESSES_MAX)),
});

export type ClusterFile = z.infer<typeof clusterFile>;
