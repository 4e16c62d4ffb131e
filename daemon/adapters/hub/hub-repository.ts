/**
 * Reads byte ranges of a repository's files at one commit.
 *
 *   commit, files (open-repository.ts) ──▶ HubRepository.read ──▶ the requested bytes
 *
 * This class requests ranges itself, because the library would lose everything when a connection breaks, and
 * does not compare the responses with the request. It stores nothing, so another machine that knows the commit
 * and the file's entry can read ranges too. Read next: hub-source.ts, docs/internals/downloads.md.
 */

import { FaultError } from '../../../proto/fault.ts';
import { letGo, orAborted, partsOf } from './hub-body.ts';
import { hubFaults } from './hub-faults.ts';
import { bareEtag, firstHeader, type HubFile } from './hub-file.ts';
import type { Outage } from './hub-outage.ts';
import { isPassing, Passing } from './hub-replies.ts';
import { type HubReply, type HubTransport, Silence } from './hub-transport.ts';

export interface HubRange {
  readonly offset: number;
  readonly bytes: number;
}

/** Takes the bytes of the range in order; afterwards their buffer is used again. */
type Sink = (bytes: Uint8Array) => Promise<void> | void;

/** Resolves when this many more bytes may be downloaded, and rejects if they may not. */
export type Pace = (bytes: number, signal?: AbortSignal) => Promise<void>;

// Addresses of the hub's storage are valid for an hour.
const LOCATION_MS_MAX = 1_200_000;

/** The address of a file's bytes. */
interface Location {
  readonly url: string;
  untilMs: number;
}

export class HubRepository {
  readonly commit: string;
  readonly files: ReadonlyMap<string, HubFile>;
  /** Notices for the user about how the files were found. */
  readonly notices: readonly string[];
  readonly #transport: HubTransport;
  readonly #places = new Map<string, Promise<Location>>();
  #pace: Pace | undefined;

  constructor(
    transport: HubTransport,
    commit: string,
    files: ReadonlyMap<string, HubFile>,
    notices: readonly string[] = [],
  ) {
    this.notices = notices;
    this.#transport = transport;
    this.commit = commit;
    this.files = files;
  }

  get repository(): string {
    return this.#transport.repository;
  }

  get hubUrl(): string {
    return this.#transport.hubUrl;
  }

  /** From now on, reads wait for a hub that is down instead of failing. */
  waitOut(outage: Outage): void {
    this.#transport.waitOut(outage);
  }

  /** From now on, reads keep to this limit. */
  limit(pace: Pace | undefined): void {
    this.#pace = pace;
  }

  /** @throws FaultError QD-2515 */
  file(file: string): HubFile {
    const found = this.files.get(file);
    if (found === undefined) throw new FaultError(hubFaults.fileMissing, { file });
    return found;
  }

  /**
   * Passes the range to `sink`, over as many connections as necessary.
   * @throws FaultError if the hub sends something else, or nothing for too long
   */
  async read(
    file: HubFile,
    { offset, bytes }: HubRange,
    sink: Sink,
    signal?: AbortSignal,
  ): Promise<void> {
    let done = 0;
    if (bytes === 0) return;
    await this.#transport.persist(async (furthered) => {
      const left = { offset: offset + done, bytes: bytes - done };
      await this.#readOnce(file, left, signal, async (part) => {
        await this.#pace?.(part.length, signal);
        await sink(part);
        done += part.length;
        furthered();
      });
    }, signal);
  }

  async #readOnce(
    file: HubFile,
    range: HubRange,
    signal: AbortSignal | undefined,
    sink: Sink,
  ): Promise<void> {
    const silence = new Silence(signal);
    try {
      const body = await this.#open(file, range, silence.signal);
      let left = range.bytes;
      for await (const part of body) {
        silence.broken();
        if (part.length > left) throw wrongLength(file, range, `more than ${range.bytes}`);
        await sink(part);
        left -= part.length;
      }
      if (left > 0) {
        const fault = wrongLength(file, range, `${range.bytes - left}`);
        throw new Passing(fault);
      }
    } finally {
      silence.end();
    }
  }

  /** The body of a response, once the response matches the request. */
  async #open(
    file: HubFile,
    range: HubRange,
    signal: AbortSignal,
  ): Promise<AsyncIterable<Uint8Array>> {
    const place = await orAborted(this.#locationOf(file, signal), signal);
    const last = range.offset + range.bytes - 1;
    const headers = { range: `bytes=${range.offset}-${last}`, 'accept-encoding': 'identity' };
    try {
      const reply = await this.#transport.request(place.url, { headers, signal, file: file.file });
      try {
        this.#checkVersion(file, reply);
        checkRange(file, range, reply.response);
      } catch (error) {
        await letGo(reply.response, signal);
        throw error;
      }
      return partsOf(reply.response, signal);
    } catch (error) {
      // The address may have expired, so the next attempt asks again.
      if (isPassing(error)) place.untilMs = 0;
      throw error;
    }
  }

  /** All readers of a file share one lookup; after a failure the next reader asks again. */
  #locationOf(file: HubFile, signal: AbortSignal): Promise<Location> {
    const locate = (): Promise<Location> => this.#locate(file, signal);
    const isGood = ({ untilMs }: Location): boolean => performance.now() < untilMs;
    const before = this.#places.get(file.file);
    const place = before?.then((known) => (isGood(known) ? known : locate()), locate) ?? locate();
    this.#places.set(file.file, place);
    return place;
  }

  /** Asks without a range, because the hub signs the address for one kind of request. */
  async #locate(file: HubFile, signal: AbortSignal): Promise<Location> {
    const reply = await this.#transport.locate(this.commit, file.file, signal);
    this.#checkVersion(file, reply);
    return { url: reply.url, untilMs: performance.now() + LOCATION_MS_MAX };
  }

  /** Only the hub's own headers count; its storages have different etags for the same bytes. */
  #checkVersion(file: HubFile, { headers }: HubReply): void {
    const commit = firstHeader(headers, 'x-repo-commit');
    if (commit !== undefined && commit !== this.commit) {
      const why = `commit ${commit}, expected ${this.commit}`;
      throw new FaultError(hubFaults.changed, { file: file.file, why });
    }
    const digest = bareEtag(firstHeader(headers, 'x-linked-etag'));
    if (digest !== undefined && file.sha256 !== undefined && digest !== file.sha256) {
      const why = `SHA-256 ${digest}, but the file list says ${file.sha256}`;
      throw new FaultError(hubFaults.changed, { file: file.file, why });
    }
  }
}

/** Fills `into` with bytes of a file. */
export async function readInto(
  repository: HubRepository,
  file: HubFile,
  offset: number,
  into: Uint8Array,
  signal?: AbortSignal,
): Promise<void> {
  let at = 0;
  const take = (part: Uint8Array): void => {
    into.set(part, at);
    at += part.length;
  };
  await repository.read(file, { offset, bytes: into.length }, take, signal);
}

function checkRange(file: HubFile, range: HubRange, response: Response): void {
  const encoding = response.headers.get('content-encoding') ?? 'identity';
  const isWhole = range.offset === 0 && range.bytes === file.bytes;
  // For a range that covers the whole file, a response without a range is right too.
  if (response.status === 200 && isWhole) return;
  if (encoding !== 'identity') {
    throw new FaultError(hubFaults.encoded, { file: file.file, why: encoding.slice(0, 40) });
  }
  const last = range.offset + range.bytes - 1;
  const wanted = `bytes ${range.offset}-${last}/${file.bytes}`;
  const sent = response.headers.get('content-range') ?? 'no range';
  if (response.status !== 206 || sent !== wanted) {
    const why = `requested ${wanted}, got status ${response.status} with ${sent.slice(0, 100)}`;
    throw new FaultError(hubFaults.wrongRange, { file: file.file, why });
  }
  const length = response.headers.get('content-length');
  if (length !== null && length !== String(range.bytes)) {
    throw wrongLength(file, range, length.slice(0, 40));
  }
}

function wrongLength({ file }: HubFile, { offset, bytes }: HubRange, came: string): FaultError {
  const why = `expected ${bytes} bytes, got ${came}`;
  return new FaultError(hubFaults.wrongLength, { file, byte: offset, why });
}
