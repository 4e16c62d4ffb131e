/**
 * Tells the Xet client where the storage keeps the chunks around a header.
 *
 *   the terms of the earlier form + the window of the edit ──▶ a shard, as the storage would send it
 *
 * A term is a run of chunks in one xorb, of up to 64 MiB. The client cuts all terms that touch the header into chunks
 * again, and sends those that it does not find by a query for the file's first chunk. But all types of a release begin
 * with the same chunk, and the storage answers with the shard of only one. So quantd answers that query itself.
 */

import * as z from 'zod';
import { findChunks } from '../xet-hash.ts';
import { parseReply } from './lfs-batch.ts';

const reconstructionReply = z.object({
  terms: z.array(
    z.object({
      hash: z.string(),
      unpacked_length: z.int(),
      range: z.object({ start: z.int().min(0).max(0xffff), end: z.int() }),
    }),
  ),
});
const editReply = z.object({
  windows: z.array(z.object({ dirtyByteRange: z.tuple([z.int(), z.int()]) })),
});

// The format is that of the hub's documentation, xet/shard.md.
const SHARD_TAG = '48465265706f4d6574614461746100556967456a7b815783a5bdd95ccdd14aa9';
const SHARD_VERSION = 2n;
const FOOTER_VERSION = 1;
const FOOTER_BYTES = 200;
const ENTRY_BYTES = 48;
const ENTRY_COUNT_OFFSET = 36;
const BOOKEND = Buffer.concat([Buffer.alloc(32, 0xff)], ENTRY_BYTES);

export class KnownChunks {
  readonly #content: Blob;
  #terms: z.infer<typeof reconstructionReply>['terms'] = [];
  #windowEnd = 0;
  #shard: Promise<Buffer<ArrayBuffer>> | undefined;

  /** @param content of the earlier form */
  constructor(content: Blob) {
    this.#content = content;
  }

  /** Notes what the client has learned from the storage, which it asks before it queries a chunk. */
  async learn(url: string, response: Response): Promise<void> {
    if (url.includes('/reconstructions/')) {
      const reply = await parseReply(response.clone(), reconstructionReply, 'reconstruction');
      this.#terms = reply.terms;
    } else if (url.includes('/file-chunk-hashes/')) {
      const { windows } = await parseReply(response.clone(), editReply, 'chunk hash');
      this.#windowEnd = windows.at(-1)?.dirtyByteRange[1] ?? 0;
    }
  }

  toShard(): Promise<Buffer<ArrayBuffer>> {
    this.#shard ??= this.#listEntries().then(encodeShard);
    return this.#shard;
  }

  async #listEntries(): Promise<Buffer[]> {
    const { hexToBytes } = await import('@huggingface/xetchunk-wasm');
    const entries: Buffer[] = [];
    let at = 0;
    for (const { hash, unpacked_length: bytes, range } of this.#terms) {
      if (at >= this.#windowEnd) break;
      const chunks = await findChunks(this.#content.slice(at, at + bytes).stream());
      at += bytes;
      // Another client may have cut the file elsewhere.
      if (chunks.length !== range.end - range.start) continue;
      // A chunk is known by its place in the xorb, so blank entries stand for those before the term.
      entries.push(
        encodeEntry(hexToBytes(hash), range.end),
        Buffer.alloc(range.start * ENTRY_BYTES),
      );
      for (const chunk of chunks) entries.push(encodeEntry(chunk.hash, chunk.length));
    }
    return entries;
  }
}

/** @param count the chunks of a xorb, or the bytes of a chunk */
function encodeEntry(hash: Uint8Array, count: number): Buffer {
  const entry = Buffer.concat([hash], ENTRY_BYTES);
  entry.writeUInt32LE(count, ENTRY_COUNT_OFFSET);
  return entry;
}

/** A shard without files. Its key is zero, which means that the hashes of the chunks are plain. */
function encodeShard(xorbEntries: readonly Buffer[]): Buffer<ArrayBuffer> {
  const header = Buffer.concat([Buffer.from(SHARD_TAG, 'hex')], ENTRY_BYTES);
  header.writeBigUInt64LE(SHARD_VERSION, 32);
  header.writeBigUInt64LE(BigInt(FOOTER_BYTES), 40);
  const body = Buffer.concat([header, BOOKEND, ...xorbEntries, BOOKEND]);
  const footer = Buffer.alloc(FOOTER_BYTES);
  const sectionStarts = [ENTRY_BYTES, 2 * ENTRY_BYTES, body.length];
  for (const [index, value] of [FOOTER_VERSION, ...sectionStarts].entries())
    footer.writeBigUInt64LE(BigInt(value), 8 * index);
  return Buffer.concat([body, footer]);
}
