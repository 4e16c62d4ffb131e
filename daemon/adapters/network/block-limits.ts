/** Limits of pulling, the same at both ends of a stream. */

/** Requested blocks in flight: enough to keep the connection busy while one is hashed. */
export const BLOCKS_ASKED_MAX = 4;

/** Streams to one peer: with four blocks each, at most 32 MiB are in flight. */
export const BLOCK_STREAMS_MAX = 8;

/** Streams to all peers: at most 256 MiB are in flight. */
export const BLOCK_STREAMS_TOTAL_MAX = 64;

export const BLOCK_PROTOCOL = '/quantd/blk/1';
