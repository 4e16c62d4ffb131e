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
import { ConnectionLimit } from './connection/connection-limit.ts';
import { Silence } from './connection/silence.ts';
import { TrickleWatch } from './connection/trickle-watch.ts';
import { letGo, orAborted, partsOf } from './hub-body.ts';
import { hubFaults } from './hub-faults.ts';
import { bareEtag, firstHeader, type HubFile } from './hub-file.ts';
import type { Outage } from './hub-outage.ts';
import { isPassing, Passing } from './hub-replies.ts';
import type { HubReply, HubTransport } from './hub-transport.ts';

export interface HubRange {
  readonly offset: number;
  readonly bytes: number;
}

/** Takes the bytes of the range in order; afterwards their buffer is used again. */
type Sink = (bytes: Uint8Array) => Promise<void> | void;

/** Counts downloaded bytes against what the user of a guest has agreed to, and rejects beyond that. */
export type Allowance = (bytes: number) => Promise<void>;

// Addresses of the hub's storage are valid for an hour.
const LOCATION_MS_MAX = 1_200_000;

// A cache may ignore a range while it fetches the file. One that does so this often always will.
const IGNORED_RANGES_MAX = 3;

const WITHOUT_RANGES =
  'the hub ignores byte ranges, so files are downloaded whole: they cannot be streamed, and an interrupted file starts again';

interface RangeRead {
  readonly file: HubFile;
  /** The part that has not arrived yet. */
  readonly range: HubRange;
  /** The number of earlier attempts that got the whole file instead. */
  readonly ignored: { count: number };
}

/** The address of a file's bytes. */
interface Location {
  readonly url: string;
  untilMs: number;
}

export class HubRepository {
  readonly commit: string;
  readonly files: ReadonlyMap<string, HubFile>;
  readonly connections = new ConnectionLimit();
  /** The folder of the repository in which the paths of `files` start; undefined for its top. */
  readonly folder: string | undefined;
  readonly #notices: string[];
  readonly #trickles = new TrickleWatch();
  #ignoresRanges = false;
  readonly #transport: HubTransport;
  readonly #places = new Map<string, Promise<Location>>();
  #allowance: Allowance | undefined;

  constructor(
    transport: HubTransport,
    commit: string,
    files: ReadonlyMap<string, HubFile>,
    notices: readonly string[] = [],
    folder?: string,
  ) {
    this.#notices = [...notices];
    this.folder = folder;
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

  /** Notices for the user about how the files were found, and what the hub has done so far. */
  get notices(): readonly string[] {
    const { forwardsTo } = this.#transport;
    const forwarding = `${this.hubUrl} only forwards requests to ${forwardsTo}, which does not get your token`;
    return [
      ...this.#notices,
      ...(forwardsTo === undefined ? [] : [forwarding]),
      ...(this.#ignoresRanges ? [WITHOUT_RANGES] : []),
    ];
  }

  addNotice(text: string): void {
    this.#notices.push(text);
  }

  /**
   * The files in a folder, as if they were at the top.
   * @throws FaultError QD-2515
   */
  within(folder: string): HubRepository {
    const files = new Map<string, HubFile>();
    for (const [path, entry] of this.files) {
      const file = path.slice(folder.length + 1);
      if (path.startsWith(`${folder}/`)) files.set(file, { ...entry, file });
    }
    if (files.size === 0) throw new FaultError(hubFaults.fileMissing, { file: `${folder}/` });
    return new HubRepository(this.#transport, this.commit, files, this.#notices, folder);
  }

  /** The path of a file from the top of the repository. */
  pathOf({ file }: HubFile): string {
    return this.folder === undefined ? file : `${this.folder}/${file}`;
  }

  /** If so, each read downloads the file from its start. */
  get ignoresRanges(): boolean {
    return this.#ignoresRanges;
  }

  /** From now on, reads wait for a hub that is down instead of failing. */
  waitOut(outage: Outage): void {
    this.#transport.waitOut(outage);
  }

  /** From now on, reads count against this allowance. */
  limit(allowance: Allowance | undefined): void {
    this.#allowance = allowance;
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
    const ignored = { count: 0 };
    await this.#transport.persist(async (furthered) => {
      const range = { offset: offset + done, bytes: bytes - done };
      await this.#readOnce({ file, range, ignored }, signal, async (part) => {
        await this.#allowance?.(part.length);
        await sink(part);
        done += part.length;
        this.connections.add(part.length);
        furthered();
      });
    }, signal);
  }

  async #readOnce(read: RangeRead, signal: AbortSignal | undefined, sink: Sink): Promise<void> {
    const { file, range } = read;
    const end = range.offset + range.bytes;
    const silence = new Silence(signal);
    try {
      const response = await this.#open(read, silence.signal);
      const sent = response.status === 206 ? range : { offset: 0, bytes: file.bytes };
      const sentEnd = sent.offset + sent.bytes;
      const body = partsOf(response, silence.signal);
      let at = sent.offset;
      // Without ranges, a new connection would have to start again.
      const watched = this.#ignoresRanges ? body : this.#trickles.watch(body);
      for await (const part of this.#transport.paceDownload(watched, silence)) {
        if (at + part.length > sentEnd) throw wrongLength(file, sent, `more than ${sent.bytes}`);
        const wanted = part.subarray(Math.max(0, range.offset - at), end - at);
        if (wanted.length > 0) await sink(wanted);
        at += part.length;
        if (at >= end && end < sentEnd) return;
      }
      if (at < end) throw new Passing(wrongLength(file, sent, `${at - sent.offset}`));
    } finally {
      silence.end();
    }
  }

  /** A response with the requested range, or with the whole file. */
  async #open(read: RangeRead, signal: AbortSignal): Promise<Response> {
    const { file, range } = read;
    const place = await orAborted(this.#locationOf(file, signal), signal);
    const last = range.offset + range.bytes - 1;
    const headers = { range: `bytes=${range.offset}-${last}`, 'accept-encoding': 'identity' };
    try {
      const reply = await this.#transport.request(place.url, { headers, signal, file: file.file });
      try {
        this.#checkVersion(file, reply);
        this.#checkRange(read, reply.response);
      } catch (error) {
        await letGo(reply.response, signal);
        throw error;
      }
      return reply.response;
    } catch (error) {
      // The address may have expired, so the next attempt asks again.
      if (isPassing(error)) place.untilMs = 0;
      if (error instanceof Passing && error.isRefusal) this.connections.reduce();
      throw error;
    }
  }

  #checkRange({ file, range, ignored }: RangeRead, response: Response): void {
    const isWhole = range.bytes === file.bytes;
    if (response.status !== 200) {
      checkPartial(file, range, response);
      if (!isWhole) this.#ignoresRanges = false;
      return;
    }
    if (!mayBeFile(file, response)) throw new Passing(wrongRange(file, range, response));
    if (isWhole || this.#ignoresRanges) return;
    if (++ignored.count < IGNORED_RANGES_MAX) throw new Passing(wrongRange(file, range, response));
    this.#ignoresRanges = true;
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
    const reply = await this.#transport.locate(this.commit, this.pathOf(file), signal);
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

/** Whether a response with status 200 can be the file, and not a login page or the like. */
function mayBeFile({ file, bytes }: HubFile, { headers }: Response): boolean {
  const length = headers.has('content-encoding') ? null : headers.get('content-length');
  if (length !== null) return length === String(bytes);
  return !headers.get('content-type')?.startsWith('text/html') || /\.html?$/.test(file);
}

function contentRangeOf(file: HubFile, { offset, bytes }: HubRange): string {
  return `bytes ${offset}-${offset + bytes - 1}/${file.bytes}`;
}

function wrongRange(file: HubFile, range: HubRange, { status, headers }: Response): FaultError {
  const sent = headers.get('content-range')?.slice(0, 100) ?? 'no range';
  const why = `requested ${contentRangeOf(file, range)}, got status ${status} with ${sent}`;
  return new FaultError(hubFaults.wrongRange, { file: file.file, why });
}

function checkPartial(file: HubFile, range: HubRange, response: Response): void {
  const encoding = response.headers.get('content-encoding') ?? 'identity';
  if (encoding !== 'identity') {
    throw new FaultError(hubFaults.encoded, { file: file.file, why: encoding.slice(0, 40) });
  }
  const isRequested = response.headers.get('content-range') === contentRangeOf(file, range);
  if (response.status !== 206 || !isRequested) throw wrongRange(file, range, response);
  const length = response.headers.get('content-length');
  if (length !== null && length !== String(range.bytes)) {
    throw wrongLength(file, range, length.slice(0, 40));
  }
}

function wrongLength({ file }: HubFile, { offset, bytes }: HubRange, came: string): FaultError {
  const why = `expected ${bytes} bytes, got ${came}`;
  return new FaultError(hubFaults.wrongLength, { file, byte: offset, why });
}
