/**
 * The types of the messages between daemons. peer.proto explains every message and field. Read next:
 * PROTOCOL.md (what they are for), peer-codec.ts (their bytes).
 */

import type { Done, Request, Result } from '../../build/proto/peer.js';

export type * from '../../build/proto/peer.js';

export type RequestOf<Kind extends Request['kind']> = Extract<Request, { kind: Kind }>;
export type ResultOf<Asked extends Request> = Asked['kind'] extends Result['kind']
  ? Extract<Result, { kind: Asked['kind'] }>
  : Done;

/** A libp2p peer id as text: it contains a public key, so nobody else can use it. */
export type PeerId = string;

/** The role of a member: a worker takes leases, a coordinator also gives them, a guest is not trusted. */
export type MemberRole = 'coordinator' | 'worker' | 'guest';

/** The epoch of the guests' network key, which never changes; those of trusted members count from 1. */
export const GUEST_EPOCH = 0;

/** 32 hexadecimal digits: the start of the digest of the run's outputs. Equal runs have equal ids. */
export type RunId = string;

/** Loopback has no wire to measure. Daemons on one computer are there to be used, so it counts as nearly free. */
export const LOOPBACK_BYTES_PER_SECOND = 1e11;

/** The size of a block in a pull, and of a fragment. */
export const FRAGMENT_BYTES: number = 1024 * 1024;

export const DIGEST_BYTES = 32;
/** An unfinished SHA-256: eight words, the number of bytes, one block's buffer; numbers big-endian. */
export const SHA256_STATE_BYTES: number = 32 + 8 + 64;
