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

export const XET_TOKEN = 'xet-token';

interface Xorb {
  readonly bytes: Buffer;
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
  readonly #url: () => string;
  readonly #objects: Map<string, Uint8Array>;
  readonly #xorbs = new Map<string, Xorb>();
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
      /^\/(v[12]\/[\w-]+|xorb)(?:\/default[\w-]*)?(?:\/(\w+))?$/.exec(request.url ?? '') ?? [];
    if (route === undefined) return false;
    const { authorization, range, 'x-range-dirty': dirty } = request.headers;
    const terms = this.#files.get(hash);
    if (route === 'xorb') this.#sendXorb(hash, range, response);
    else if (authorization !== `Bearer ${XET_TOKEN}`) send(response, 401, '');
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
      const parts = own.flatMap(({ length }) => {
        // Scheme 0 is no compression, so both lengths are the same.
        const header = Buffer.alloc(CHUNK_HEADER_BYTES);
        header.writeUIntLE(length, 1, 3);
        header.writeUIntLE(length, 5, 3);
        at += length;
        return [header, content.subarray(at - length, at)];
      });
      const [bytes, xorb] = [Buffer.concat(parts), hashToHex(xorbHash(own))];
      this.#xorbs.set(xorb, { bytes, chunks: own, offsets: offsetsIn(bytes) });
      terms.push({ xorb, start: 0, end: own.length });
    }
    const hash = hashToHex(fileHash(chunks));
    this.#files.set(hash, terms);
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

  /** The chunks get their hashes from the shard. */
  #putXorb(hash: string, bytes: Buffer): void {
    const offsets = offsetsIn(bytes);
    const chunks = offsets
      .slice(0, -1)
      .map((at) => ({ hash: new Uint8Array(32), length: bytes.readUIntLE(at + 5, 3) }));
    this.#xorbs.set(hash, { bytes, chunks, offsets });
  }

  async #putShard(shard: Buffer): Promise<void> {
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
      entries(count);
      files.push({ hash: hashIn(file), terms, sha256: hashIn(next()) });
    }
    for (let xorb = next(); !xorb.equals(BOOKEND); xorb = next()) {
      const chunks = entries(xorb.readUInt32LE(36)).map((entry) => {
        return { hash: entry.subarray(0, 32), length: entry.readUInt32LE(36) };
      });
      this.#xorbs.set(hashIn(xorb), { ...this.#xorb(hashIn(xorb)), chunks });
    }
    for (const { hash, terms, sha256 } of files) await this.#register(hash, terms, sha256);
  }

  async #register(hash: string, terms: readonly Term[], sha256: string): Promise<void> {
    const chunks = this.#chunksOf(terms);
    if (hashToHex(fileHash(chunks)) !== hash) throw new Error('the terms have another Xet hash');
    this.#files.set(hash, terms);
    // The library's reader decompresses the chunks.
    const readToken = { accessToken: XET_TOKEN, casUrl: this.#url(), exp: Date.now() };
    const refreshUrl = `${this.#url()}/refresh`;
    const blob = new XetBlob({ hash, size: lengthOf(chunks), refreshUrl, readToken });
    const content = new Uint8Array(await blob.arrayBuffer());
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
    const terms: object[] = [];
    const xorbs: Record<string, object[]> = {};
    let [at, offset] = [0, 0];
    for (const term of all) {
      const { xorb, start, end } = term;
      const length = lengthOf(this.#chunksOf([term]));
      at += length;
      if (at <= first || at - length > last) continue;
      if (terms.length === 0) offset = first - (at - length);
      terms.push({ hash: xorb, unpacked_length: length, range: { start, end } });
      const { offsets } = this.#xorb(xorb);
      const bytes = { start: offsets[start], end: (offsets[end] ?? 0) - 1 };
      const ranges = [{ chunks: { start, end }, bytes }];
      xorbs[xorb] = [...(xorbs[xorb] ?? []), { url: `${this.#url()}/xorb/${xorb}`, ranges }];
    }
    return { offset_into_first_range: offset, terms, xorbs };
  }

  /** Only for an edit at the start. Its window gets one more term, in which the chunker finds its old cuts again. */
  #edit(terms: readonly Term[], dirty: string): object {
    const [, last] = rangeOf(dirty);
    const bytesOf = (count: number): number => lengthOf(this.#chunksOf(terms.slice(0, count)));
    const count = terms.findIndex((_, index) => bytesOf(index + 1) > last) + 2;
    const stable = terms.slice(count);
    const gap = MerkleHashSubtree.fromChunks(false, this.#chunksOf(stable), true);
    return {
      totalChunks: this.#chunksOf(terms).length,
      fileSize: bytesOf(terms.length),
      windows: [{ dirtyByteRange: [0, bytesOf(count)] }],
      hashRanges: [null, stable.length === 0 ? null : gap.toJSON()],
      gapVerification: stable.map((term) =>
        hashToHex(verificationHash(this.#chunksOf([term]).map(({ hash }) => hash))),
      ),
    };
  }

  /** The xorbs of all files that have the chunk, with keyed hashes as the real hub gives them. */
  #sendShard(chunk: string, response: ServerResponse): void {
    const hasChunk = (terms: readonly Term[]): boolean =>
      this.#chunksOf(terms).some(({ hash }) => hashToHex(hash) === chunk);
    const terms = [...this.#files.values()].filter(hasChunk).flat();
    if (terms.length === 0) response.statusCode = 404;
    const entries = [...new Set(terms.map(({ xorb }) => xorb))].flatMap((name) => {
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
