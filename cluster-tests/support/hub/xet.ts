/**
 * The loopback hub's Xet storage: it answers what @huggingface/hub and hf_xet ask for.
 *
 *   a file from LFS ──▶ chunks in xorbs ──▶ reconstructions, hashes for an edit, shards for deduplication
 *   uploaded xorbs + shard ──▶ a file, if it has the Xet hash and the SHA-256 that the shard claims
 */

import { createHash } from 'node:crypto';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { buffer } from 'node:stream/consumers';
import { __internal_XetBlob as XetBlob } from '@huggingface/hub';
import {
  type Chunk,
  fileHash,
  getChunks,
  hashToHex,
  hmac,
  MerkleHashSubtree,
  verificationHash,
  xorbHash,
} from '@huggingface/xetchunk-wasm';
import { send, sendJson } from './answers.ts';

interface Xorb {
  readonly bytes: Buffer;
  /** The chunks without their headers and their compression. */
  readonly content: Uint8Array;
  readonly chunks: readonly Chunk[];
  /** Where each chunk begins in `bytes`, and where the last one ends. */
  readonly offsets: readonly number[];
}

/** Consecutive chunks of one xorb. */
interface Term {
  readonly xorb: string;
  readonly start: number;
  readonly end: number;
}

// The real hub's have about a thousand; small ones give a small file several terms.
const XORB_CHUNKS = 16;
const CHUNK_HEADER_BYTES = 8;
const ENTRY_BYTES = 48;
const FOOTER_BYTES = 200;
const SHARD_TAG = '48465265706f4d6574614461746100556967456a7b815783a5bdd95ccdd14aa9';
const HMAC_KEY = Buffer.alloc(32, 7);
const BOOKEND = Buffer.concat([Buffer.alloc(32, 0xff)], ENTRY_BYTES);

const lengthOf = (chunks: readonly Chunk[]): number =>
  chunks.reduce((sum, { length }) => sum + length, 0);

export class XetStorage {
  /** The bytes of all uploaded xorbs and shards. */
  uploadedBytes = 0;
  /** The only valid token. A test changes it to let the earlier one expire. */
  token = 'xet-token';
  readonly #url: () => string;
  readonly #objects: Map<string, Uint8Array>;
  readonly #xorbs = new Map<string, Xorb>();
  /** The xorbs that each upload has brought. */
  readonly #shards: (readonly string[])[] = [];
  readonly #files = new Map<string, readonly Term[]>();
  readonly #hashes = new Map<string, string>();

  /** @param objects the hub's files by SHA-256, which gets the uploaded ones */
  constructor(url: () => string, objects: Map<string, Uint8Array>) {
    this.#url = url;
    this.#objects = objects;
  }

  /**
   * Adds the headers about an uploaded file, which is moved from LFS if necessary.
   * @returns whether the request has asked for nothing else, and is answered
   */
  describe(sha256: string, hubUrl: string, response: ServerResponse): boolean {
    const content = this.#objects.get(sha256);
    if (content === undefined) return false;
    const hash = this.#hashes.get(sha256) ?? this.#import(content);
    this.#hashes.set(sha256, hash);
    const reconstruction = `${this.#url()}/v1/reconstructions/${hash}`;
    const link = `<${hubUrl}/xet-token>; rel="xet-auth", <${reconstruction}>; rel="xet-reconstruction-info"`;
    response.setHeader('x-xet-hash', hash).setHeader('link', link);
    const type = 'application/vnd.xet-fileinfo+json';
    if (!response.req.headers.accept?.includes(type)) return false;
    send(response, 200, '{}', { 'content-type': type });
    return true;
  }

  /** @returns false for a request that is not about Xet */
  async answer(request: IncomingMessage, response: ServerResponse): Promise<boolean> {
    const [, route, hash = ''] =
      /^\/(v[12]\/[\w-]+|xorb)(?:\/default[\w-]*)?(?:\/(\w+))?(?:\/\d+)?$/.exec(
        request.url ?? '',
      ) ?? [];
    if (route === undefined) return false;
    const { authorization, range, 'x-range-dirty': dirty } = request.headers;
    const terms = this.#files.get(hash);
    if (route === 'xorb') this.#sendXorb(hash, range, response);
    else if (authorization !== `Bearer ${this.token}`) send(response, 401, '');
    else if (request.method === 'POST') {
      const body = await buffer(request);
      this.uploadedBytes += body.length;
      await (route === 'v1/xorbs' ? this.#putXorb(hash, body) : this.#putShard(body));
      sendJson(response, {});
    } else if (route === 'v1/chunks') this.#sendShard(hash, response);
    else if (terms === undefined) send(response, 404, '');
    else if (route === 'v2/file-chunk-hashes') sendJson(response, this.#edit(terms, String(dirty)));
    else if (rangeOf(range)[0] >= lengthOf(this.#chunksOf(terms))) send(response, 416, '');
    else sendJson(response, this.#reconstruct(terms, ...rangeOf(range)));
    return true;
  }

  #import(content: Uint8Array): string {
    const chunks = getChunks(content);
    const terms: Term[] = [];
    let at = 0;
    for (let first = 0; first < chunks.length; first += XORB_CHUNKS) {
      const own = chunks.slice(first, first + XORB_CHUNKS);
      const plain = content.subarray(at, at + lengthOf(own));
      const parts = own.flatMap(({ length }) => {
        // Scheme 0 is no compression, so both lengths are the same.
        const header = Buffer.alloc(CHUNK_HEADER_BYTES);
        header.writeUIntLE(length, 1, 3);
        header.writeUIntLE(length, 5, 3);
        at += length;
        return [header, content.subarray(at - length, at)];
      });
      const [bytes, xorb] = [Buffer.concat(parts), hashToHex(xorbHash(own))];
      this.#xorbs.set(xorb, { bytes, content: plain, chunks: own, offsets: offsetsIn(bytes) });
      terms.push({ xorb, start: 0, end: own.length });
    }
    const hash = hashToHex(fileHash(chunks));
    this.#files.set(hash, terms);
    this.#shards.push(terms.map(({ xorb }) => xorb));
    return hash;
  }

  #xorb(hash: string): Xorb {
    const xorb = this.#xorbs.get(hash);
    if (xorb === undefined) throw new Error(`there is no xorb ${hash}`);
    return xorb;
  }

  #chunksOf(terms: readonly Term[]): Chunk[] {
    return terms.flatMap(({ xorb, start, end }) => this.#xorb(xorb).chunks.slice(start, end));
  }

  async #putXorb(hash: string, bytes: Buffer): Promise<void> {
    const offsets = offsetsIn(bytes);
    const lengths = offsets.slice(0, -1).map((at) => bytes.readUIntLE(at + 5, 3));
    const content = await unpack(bytes, lengths);
    let at = 0;
    const chunks = lengths.flatMap((length) => {
      at += length;
      return getChunks(content.subarray(at - length, at));
    });
    if (hashToHex(xorbHash(chunks)) !== hash) throw new Error('the xorb has another hash');
    this.#xorbs.set(hash, { bytes, content, chunks, offsets });
  }

  #putShard(shard: Buffer): void {
    let at = 0;
    const next = (): Buffer => {
      at += ENTRY_BYTES;
      return shard.subarray(at, at + ENTRY_BYTES);
    };
    const entries = (count: number): Buffer[] => Array.from({ length: count }, next);
    const files: { hash: string; terms: Term[]; sha256: string }[] = [];
    for (let file = next(); !file.equals(BOOKEND); file = next()) {
      const count = file.readUInt32LE(36);
      const terms = entries(count).map((entry) => {
        return { xorb: hashIn(entry), start: entry.readUInt32LE(40), end: entry.readUInt32LE(44) };
      });
      // These prove that the sender knows the chunks of each term.
      if (String(entries(count).map(hashIn)) !== String(terms.map((term) => this.#proofOf(term))))
        throw new Error('a term has another verification hash');
      files.push({ hash: hashIn(file), terms, sha256: hashIn(next()) });
    }
    const xorbs: string[] = [];
    for (let xorb = next(); !xorb.equals(BOOKEND); xorb = next()) {
      xorbs.push(hashIn(xorb));
      entries(xorb.readUInt32LE(36));
    }
    for (const { hash, terms, sha256 } of files) this.#register(hash, terms, sha256);
    this.#shards.push(xorbs);
  }

  #proofOf(term: Term): string {
    return hashToHex(verificationHash(this.#chunksOf([term]).map(({ hash }) => hash)));
  }

  #register(hash: string, terms: readonly Term[], sha256: string): void {
    const chunks = this.#chunksOf(terms);
    if (hashToHex(fileHash(chunks)) !== hash) throw new Error('the terms have another Xet hash');
    this.#files.set(hash, terms);
    const content = Buffer.concat(
      terms.map(({ xorb, start, end }) => {
        const { content, chunks } = this.#xorb(xorb);
        return content.subarray(lengthOf(chunks.slice(0, start)), lengthOf(chunks.slice(0, end)));
      }),
    );
    if (createHash('sha256').update(content).digest('hex') !== sha256)
      throw new Error('the terms have another SHA-256');
    this.#objects.set(sha256, content);
    this.#hashes.set(sha256, hash);
  }

  #sendXorb(hash: string, range: string | undefined, response: ServerResponse): void {
    const { bytes } = this.#xorb(hash);
    const [first, last] = rangeOf(range);
    response.writeHead(206, { 'content-range': `bytes ${first}-${last}/${bytes.length}` });
    response.end(bytes.subarray(first, last + 1));
  }

  #reconstruct(all: readonly Term[], first: number, last: number): object {
    const wanted: Term[] = [];
    let [at, offset] = [0, 0];
    for (const term of all) {
      const length = lengthOf(this.#chunksOf([term]));
      at += length;
      if (at <= first || at - length > last) continue;
      if (wanted.length === 0) offset = first - (at - length);
      wanted.push(term);
    }
    const terms = wanted.map(({ xorb, start, end }) => {
      const length = lengthOf(this.#chunksOf([{ xorb, start, end }]));
      return { hash: xorb, unpacked_length: length, range: { start, end } };
    });
    const xorbs: Record<string, object[]> = {};
    for (const { xorb, start, end } of joinOverlaps(wanted)) {
      const { offsets } = this.#xorb(xorb);
      const bytes = { start: offsets[start], end: (offsets[end] ?? 0) - 1 };
      // The real hub signs an address for its range, and the library takes equal addresses for one request.
      const url = `${this.#url()}/xorb/${xorb}/${start}`;
      xorbs[xorb] = [...(xorbs[xorb] ?? []), { url, ranges: [{ chunks: { start, end }, bytes }] }];
    }
    return { offset_into_first_range: offset, terms, xorbs };
  }

  /** Only for an edit at the start. Its window goes on until the chunker is sure to find its old cuts again. */
  #edit(terms: readonly Term[], dirty: string): object {
    const [, last] = rangeOf(dirty);
    const chunks = this.#chunksOf(terms);
    const dirtyCount = chunks.findIndex((_, at) => lengthOf(chunks.slice(0, at + 1)) > last) + 1;
    const steady = chunks.findIndex(
      (chunk, at) => at >= dirtyCount && isSteady(chunk) && isSteady(chunks[at + 1]),
    );
    const count = steady < 0 ? chunks.length : steady + 2;
    const gap = MerkleHashSubtree.fromChunks(false, chunks.slice(count), true);
    const stable = terms.filter((_, at) => this.#chunksOf(terms.slice(0, at)).length >= count);
    return {
      totalChunks: chunks.length,
      fileSize: lengthOf(chunks),
      windows: [{ dirtyByteRange: [0, lengthOf(chunks.slice(0, count))] }],
      hashRanges: [null, count === chunks.length ? null : gap.toJSON()],
      gapVerification: stable.map((term) => this.#proofOf(term)),
    };
  }

  /** Only the xorbs of the first upload that has brought the chunk, with keyed hashes, as the real hub gives them. */
  #sendShard(chunk: string, response: ServerResponse): void {
    const hasChunk = (xorb: string): boolean =>
      this.#xorb(xorb).chunks.some(({ hash }) => hashToHex(hash) === chunk);
    const xorbs = this.#shards.find((shard) => shard.some(hasChunk)) ?? [];
    if (xorbs.length === 0) response.statusCode = 404;
    const entries = xorbs.flatMap((name) => {
      const { chunks } = this.#xorb(name);
      const keyed = chunks.map(({ hash, length }) => entryOf(hmac(hash, HMAC_KEY), length));
      return [entryOf(xorbHash([...chunks]), chunks.length), ...keyed];
    });
    const header = Buffer.concat([Buffer.from(SHARD_TAG, 'hex')], ENTRY_BYTES);
    header.writeBigUInt64LE(2n, 32);
    header.writeBigUInt64LE(BigInt(FOOTER_BYTES), 40);
    const body = Buffer.concat([header, BOOKEND, ...entries, BOOKEND]);
    const footer = Buffer.alloc(FOOTER_BYTES);
    for (const [index, value] of [1, ENTRY_BYTES, 2 * ENTRY_BYTES, body.length].entries())
      footer.writeBigUInt64LE(BigInt(value), 8 * index);
    HMAC_KEY.copy(footer, 72);
    response.end(Buffer.concat([body, footer]));
  }
}

/** Whether a chunk is so far from the smallest and the largest size that its cut does not depend on where it began. */
function isSteady(chunk: Chunk | undefined): boolean {
  return chunk !== undefined && chunk.length >= 16 * 1024 && chunk.length < 120 * 1024;
}

/** The library's reader assumes that the ranges of a xorb do not overlap. */
function joinOverlaps(terms: readonly Term[]): Term[] {
  const joined: Term[] = [];
  for (const term of terms.toSorted((a, b) => a.xorb.localeCompare(b.xorb) || a.start - b.start)) {
    const before = joined.at(-1);
    if (before?.xorb !== term.xorb || before.end < term.start) joined.push(term);
    else joined[joined.length - 1] = { ...before, end: Math.max(before.end, term.end) };
  }
  return joined;
}

/** The library's reader decompresses the chunks, as those of a file with one term. */
async function unpack(xorb: Buffer, lengths: readonly number[]): Promise<Uint8Array> {
  const size = lengths.reduce((sum, length) => sum + length, 0);
  const fetch = async () => new Response(Uint8Array.from(xorb));
  const blob = new XetBlob({ hash: '', refreshUrl: '', size, fetch, parallelDownloads: false });
  const chunks = { start: 0, end: lengths.length };
  blob.reconstructionInfo = {
    offset_into_first_range: 0,
    terms: [{ hash: 'only', unpacked_length: size, range: chunks }],
    xorbs: { only: [{ url: '', ranges: [{ chunks, bytes: { start: 0, end: xorb.length - 1 } }] }] },
  };
  return new Uint8Array(await blob.arrayBuffer());
}

function entryOf(hash: Uint8Array, count: number): Buffer {
  const entry = Buffer.concat([hash], ENTRY_BYTES);
  entry.writeUInt32LE(count, 36);
  return entry;
}

function hashIn(entry: Buffer): string {
  return hashToHex(Uint8Array.from(entry.subarray(0, 32)));
}

function offsetsIn(xorb: Buffer): number[] {
  const offsets = [0];
  for (let at = 0; at < xorb.length; offsets.push(at))
    at += CHUNK_HEADER_BYTES + xorb.readUIntLE(at + 1, 3);
  return offsets;
}

function rangeOf(range: string | undefined): [first: number, last: number] {
  const [, first = 0, last = Number.POSITIVE_INFINITY] = /(\d+)-(\d+)?/.exec(range ?? '') ?? [];
  return [Number(first), Number(last)];
}
