/**
 * Sends requests to a hub, with token, redirects, backoff and retries.
 *
 *   URL ──▶ HubTransport.request ──▶ HubReply, or a FaultError with the reason
 *
 * It follows redirects itself, not by `fetch`, for two reasons: the token goes to the hub's own origin and
 * nowhere else, and the headers about a file (its commit, its digest) are those of the redirect, not of the
 * storage. Read next: hub-replies.ts (the meaning of responses), hub-repository.ts (the requests).
 */

import { setTimeout as delay } from 'node:timers/promises';
import { FaultError } from '../../../proto/fault.ts';
import { bundledFetch } from './bundled-fetch.ts';
import { DiskBlob } from './disk-blob.ts';
import { letGo, orAborted, partsOf, sentenceIn } from './hub-body.ts';
import { hubFaults } from './hub-faults.ts';
import type { Outage } from './hub-outage.ts';
import { faultOfReply, isPassing, Passing, passingOf } from './hub-replies.ts';

interface HubTransportOptions {
  /** The hub's address, checked by `parseHubUrl`. */
  readonly url: URL;
  readonly token?: string;
  /** The file that the token is from, if nobody named one: then it is left out once the hub refuses it. */
  readonly login?: string;
  /** `org/name`, for faults. */
  readonly repository: string;
  /** Sends requests through a proxy, or refuses them; without it they are sent directly. */
  readonly send?: typeof fetch;
  /** Replaces the pauses in tests. */
  readonly wait?: (milliseconds: number, signal: AbortSignal | undefined) => Promise<void>;
}

type HubBody = NonNullable<RequestInit['body']> | null;

interface HubRequest {
  readonly method?: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: HubBody;
  readonly signal?: AbortSignal;
  /** The file of the request, for faults. */
  readonly file?: string;
  /** Whether a redirect to another host is itself the response, and is not followed. */
  readonly isForHub?: boolean;
}

type SentRequest = HubRequest & { readonly body: HubBody };

export interface HubReply {
  readonly response: Response;
  /** The headers of every response on the way, starting with the last. */
  readonly headers: readonly Headers[];
  /** The address that has answered, or to which the hub redirects. */
  readonly url: string;
}

// The hub redirects once for a file, twice in a renamed repository.
const REDIRECTS_MAX = 5;
// The waits between them add up to 32 to 62 s. A run that is downloading goes on for longer (hub-outage.ts).
const ATTEMPTS_MAX = 8;
// If a hub has never answered, its address is wrong or there is no network, and the user wants to know.
const FIRST_ATTEMPTS_MAX = 3;
const WAIT_MS_FIRST = 500;
const WAIT_MS_MAX = 30_000;
// The hub counts requests in periods of five minutes.
const ASKED_WAIT_MS_MAX = 600_000;
// A connection without a byte for this long is dead, even if TCP does not notice.
const SILENCE_MS_MAX = 60_000;
// The hub answers a commit of thousands of files when it has made it.
const COMMIT_MS_MAX = 15 * 60_000;
// The list of ten thousand files with their digests takes about 4 MB.
const API_REPLY_BYTES_MAX = 64 << 20;
const REDIRECTS = new Set([301, 302, 303, 307, 308]);

/** @throws FaultError QD-2517 if it cannot be a hub, or the token would be sent without encryption */
export function parseHubUrl(text: string, hasToken: boolean): URL {
  const url = URL.canParse(text) ? new URL(text) : undefined;
  if (url === undefined || !/^https?:$/.test(url.protocol) || url.search !== '') {
    // It may still contain a password.
    const shown = text.replace(/^(\w+:\/\/)?.*@/s, '$1…@').replace(/\?.*/s, '?…');
    throw new FaultError(hubFaults.badUrl, {
      why: `${JSON.stringify(shown)} is not a valid hub URL`,
    });
  }
  if (url.username !== '' || url.password !== '') {
    throw new FaultError(hubFaults.badUrl, { why: 'it contains a user name or a password' });
  }
  const isNear = /^(localhost|127\.\d+\.\d+\.\d+|\[::1\])$/.test(url.hostname);
  if (hasToken && url.protocol === 'http:' && !isNear) {
    throw new FaultError(hubFaults.badUrl, {
      why: 'the token would be sent without encryption',
      hint: 'use https, or leave the token out: unset HF_TOKEN',
    });
  }
  return url;
}

export class HubTransport {
  /** Without a trailing slash, as the library needs it. */
  readonly hubUrl: string;
  readonly #origin: string;
  #token: string | undefined;
  readonly #login: string | undefined;
  readonly #repository: string;
  readonly #send: typeof fetch;
  #hasAnswered = false;
  #outage: Outage | undefined;
  readonly #wait: NonNullable<HubTransportOptions['wait']>;

  constructor({
    url,
    token,
    login,
    repository,
    send = bundledFetch,
    wait = pause,
  }: HubTransportOptions) {
    // An invalid header value would appear in the error of fetch, token and all.
    if (token !== undefined && !/^[\x21-\x7e]{1,512}$/.test(token)) {
      throw new FaultError(hubFaults.badToken);
    }
    this.hubUrl = url.href.replace(/\/+$/, '');
    this.#origin = url.origin;
    this.#token = token;
    this.#login = login;
    this.#repository = repository;
    this.#send = send;
    this.#wait = wait;
  }

  get repository(): string {
    return this.#repository;
  }

  /** From now on, requests wait for a hub that is down instead of failing. */
  waitOut(outage: Outage): void {
    this.#outage = outage;
  }

  /**
   * `fetch` for the library, for the hub's API alone: answers arrive whole.
   * Throws a fault for everything but success.
   */
  readonly fetch: typeof fetch = async (input, init) => {
    const url = urlOf(input);
    if (!this.#isHub(url)) {
      throw new FaultError(hubFaults.unexpectedReply, {
        why: 'its file list continues at another address',
      });
    }
    return this.#whole(url, requestOf(init));
  };

  /**
   * The same for an upload, whose parts may go to the hub's storage.
   * @param onBytes called with the number of bytes that were sent, negative after a failed attempt
   */
  upload(
    input: Parameters<typeof fetch>[0],
    init: RequestInit | undefined,
    onBytes: (bytes: number) => void,
  ): Promise<Response> {
    const url = urlOf(input);
    const isCommit = url.startsWith(`${this.hubUrl}/api/`) && url.includes('/commit/');
    return this.#whole(url, requestOf(init), onBytes, isCommit);
  }

  async #whole(
    url: string,
    request: SentRequest,
    onBytes: (bytes: number) => void = () => undefined,
    isCommit = false,
  ): Promise<Response> {
    return this.persist(async () => {
      const silence = new Silence(request.signal, isCommit ? COMMIT_MS_MAX : SILENCE_MS_MAX);
      let sent = 0;
      const count = (bytes: number): void => {
        silence.broken();
        sent += bytes;
        onBytes(bytes);
      };
      const body = request.body instanceof DiskBlob ? request.body.watched(count) : request.body;
      try {
        const { response } = await this.request(url, { ...request, body, signal: silence.signal });
        return new Response(await readWhole(response, silence), {
          status: response.status,
          headers: plainHeaders(response.headers),
        });
      } catch (error) {
        onBytes(-sent);
        throw isCommit ? unlessSent(error, this.#repository) : error;
      } finally {
        silence.end();
      }
    }, request.signal);
  }

  /** The hub's address for a file, at a commit or another revision. */
  #fileUrl(revision: string, file: string): string {
    const path = file.split('/').map(encodeURIComponent).join('/');
    return `${this.hubUrl}/${this.#repository}/resolve/${encodeURIComponent(revision)}/${path}`;
  }

  /**
   * The hub's headers for a file, without its content.
   * @throws FaultError
   */
  async head(revision: string, file: string, signal: AbortSignal | undefined): Promise<HubReply> {
    return this.persist(async () => {
      const silence = new Silence(signal);
      try {
        return await this.locate(revision, file, silence.signal);
      } finally {
        silence.end();
      }
    }, signal);
  }

  /**
   * One attempt to do the same.
   * @throws FaultError, or Passing if another attempt may succeed
   */
  locate(revision: string, file: string, signal: AbortSignal): Promise<HubReply> {
    const headers = { 'accept-encoding': 'identity' };
    const url = this.#fileUrl(revision, file);
    return this.request(url, { method: 'HEAD', headers, signal, isForHub: true, file });
  }

  /**
   * One request with its redirects; the caller reads or cancels the body of the response.
   * @throws FaultError, or Passing if another attempt may succeed
   */
  async request(url: string, request: HubRequest): Promise<HubReply> {
    const headers: Headers[] = [];
    let at = url;
    let { method = 'GET', body = null } = request;
    for (let redirects = 0; redirects <= REDIRECTS_MAX; redirects++) {
      const response = await this.#once(at, { ...request, method, body });
      headers.unshift(response.headers);
      if (!REDIRECTS.has(response.status)) {
        if (!response.ok) throw await this.#refusal(response, at, request);
        return { response, headers, url: at };
      }
      await letGo(response, request.signal);
      const next = this.#next(at, response);
      if (request.isForHub === true && !this.#isHub(next)) return { response, headers, url: next };
      at = next;
      // As in browsers, only 307 and 308 keep a request's method and body.
      if (response.status < 307 && method !== 'HEAD') [method, body] = ['GET', null];
    }
    throw new FaultError(hubFaults.unexpectedReply, {
      why: `more than ${REDIRECTS_MAX} redirects`,
    });
  }

  /**
   * Retries work after temporary failures, with exponential backoff.
   * @param work gets a function that reports progress, after which the attempts count from the start
   */
  async persist<Result>(
    work: (furthered: () => void) => Promise<Result>,
    signal: AbortSignal | undefined,
  ): Promise<Result> {
    let failures = 0;
    let waitedMs = 0;
    const request = Symbol();
    const onProgress = (): void => {
      [failures, waitedMs] = [0, 0];
      this.#outage?.recover(request);
    };
    try {
      for (;;) {
        try {
          const result = await work(onProgress);
          onProgress();
          return result;
        } catch (error) {
          signal?.throwIfAborted();
          if (!isPassing(error)) throw error;
          waitedMs += await this.#backOff(request, passingOf(error), ++failures, waitedMs, signal);
        }
      }
    } finally {
      this.#outage?.leave(request);
    }
  }

  /** Waits before the next attempt and returns for how long, or throws the fault if there is to be none. */
  async #backOff(
    request: symbol,
    passing: Passing,
    failures: number,
    waitedMs: number,
    signal: AbortSignal | undefined,
  ): Promise<number> {
    const outage = this.#outage;
    if (outage?.covers(passing)) {
      // A hub that keeps asking for no wait at all must not be flooded for hours.
      const waitMs = Math.max(passing.waitMs ?? 0, backoffMs(failures));
      outage.beforeWait(request, passing.fault, waitedMs, waitMs);
      await this.#wait(waitMs, signal ? AbortSignal.any([signal, outage.signal]) : outage.signal);
      return waitMs;
    }
    if (failures >= (this.#hasAnswered ? ATTEMPTS_MAX : FIRST_ATTEMPTS_MAX)) throw passing.fault;
    const waitMs = waitBefore(failures, passing);
    await this.#wait(waitMs, signal);
    return waitMs;
  }

  async #once(
    url: string,
    { method = 'GET', body = null, ...rest }: HubRequest,
  ): Promise<Response> {
    const headers = new Headers(rest.headers);
    headers.delete('authorization');
    if (this.#token !== undefined && this.#isHub(url)) {
      headers.set('authorization', `Bearer ${this.#token}`);
    }
    const asked = this.#send(url, {
      method,
      headers,
      body,
      redirect: 'manual',
      signal: rest.signal ?? null,
    });
    const response = await orAborted(asked, rest.signal);
    this.#hasAnswered = true;
    const isExpired = response.status === 401 && this.#login !== undefined && this.#isHub(url);
    if (!isExpired || this.#token === undefined || body !== null) return response;
    // With an expired login the hub refuses public repositories, too.
    await letGo(response, rest.signal);
    this.#token = undefined;
    return this.#once(url, { method, ...rest });
  }

  #isHub(url: string): boolean {
    return new URL(url).origin === this.#origin;
  }

  #next(from: string, response: Response): string {
    const location = response.headers.get('location') ?? '';
    if (location === '' || !URL.canParse(location, from)) {
      throw new FaultError(hubFaults.unexpectedReply, {
        why: 'a redirect without a valid location',
      });
    }
    const next = new URL(location, from);
    const isWorse = next.protocol !== 'https:' && new URL(from).protocol === 'https:';
    if (isWorse || !/^https?:$/.test(next.protocol)) {
      throw new FaultError(hubFaults.unexpectedReply, {
        why: 'a redirect away from an encrypted connection',
      });
    }
    return next.href;
  }

  async #refusal(response: Response, url: string, { file, signal }: HubRequest): Promise<Error> {
    const text = await sentenceIn(response, signal);
    return faultOfReply(response, text, {
      isHub: this.#isHub(url),
      hasToken: this.#token !== undefined,
      expired: this.#token === undefined ? this.#login : undefined,
      page: `${this.hubUrl}/${this.#repository}`,
      repository: this.#repository,
      file,
    });
  }
}

/** Aborts when no data arrives for too long. */
export class Silence {
  readonly signal: AbortSignal;
  readonly #controller = new AbortController();
  readonly #outer: AbortSignal | undefined;
  readonly #onAbort = (): void => this.#controller.abort(this.#outer?.reason);
  #timer: NodeJS.Timeout;

  constructor(outer: AbortSignal | undefined, longestMs = SILENCE_MS_MAX) {
    this.signal = this.#controller.signal;
    this.#outer = outer;
    if (outer?.aborted) this.#onAbort();
    outer?.addEventListener('abort', this.#onAbort);
    this.#timer = this.#begin(longestMs);
  }

  /** Something has arrived. */
  broken(): void {
    this.#timer.refresh();
  }

  end(): void {
    clearTimeout(this.#timer);
    this.#outer?.removeEventListener('abort', this.#onAbort);
  }

  #begin(longestMs: number): NodeJS.Timeout {
    const why = `no data for ${longestMs / 1000} s`;
    const fault = new FaultError(hubFaults.unreachable, { why });
    return setTimeout(() => this.#controller.abort(new Passing(fault)), longestMs);
  }
}

/** A commit that may have been made is not sent again: the next run sees what is there. */
function unlessSent(error: unknown, repository: string): unknown {
  const { code } = ((error as Error | undefined)?.cause ?? {}) as { readonly code?: string };
  const isUnsent = code === 'ECONNREFUSED' || code === 'ENOTFOUND' || code === 'EAI_AGAIN';
  if (!isPassing(error) || isUnsent || (error instanceof Passing && error.isRefusal)) return error;
  const { fault } = passingOf(error);
  return new FaultError(hubFaults.commitUnknown, { file: repository, why: fault.detail.why });
}

async function readWhole(response: Response, silence: Silence): Promise<Uint8Array<ArrayBuffer>> {
  const parts: Uint8Array[] = [];
  let bytes = 0;
  for await (const part of partsOf(response, silence.signal)) {
    silence.broken();
    bytes += part.length;
    if (bytes > API_REPLY_BYTES_MAX) {
      throw new FaultError(hubFaults.unexpectedReply, {
        why: `more than ${API_REPLY_BYTES_MAX} bytes`,
      });
    }
    parts.push(part);
  }
  return Buffer.concat(parts);
}

function urlOf(input: Parameters<typeof fetch>[0]): string {
  return input instanceof Request ? input.url : String(input);
}

function requestOf(init: RequestInit | undefined): SentRequest {
  return {
    method: init?.method ?? 'GET',
    headers: Object.fromEntries(new Headers(init?.headers)),
    body: init?.body ?? null,
    signal: init?.signal ?? undefined,
  };
}

/** Drops the headers that are about the transfer only. */
function plainHeaders(headers: Headers): Headers {
  const plain = new Headers(headers);
  for (const name of ['content-encoding', 'content-length', 'transfer-encoding']) {
    plain.delete(name);
  }
  return plain;
}

function waitBefore(failures: number, { fault, waitMs }: Passing): number {
  if (waitMs !== undefined) {
    if (waitMs <= ASKED_WAIT_MS_MAX) return waitMs;
    const why = `it asks to wait for ${Math.round(waitMs / 1000)} s`;
    throw new FaultError(fault.kind, { ...fault.detail, why });
  }
  return backoffMs(failures);
}

function backoffMs(failures: number): number {
  const longest = Math.min(WAIT_MS_MAX, WAIT_MS_FIRST * 2 ** (failures - 1));
  // Jitter, so that clients which were refused together do not come back together.
  return longest * (0.5 + Math.random() / 2);
}

function pause(milliseconds: number, signal: AbortSignal | undefined): Promise<void> {
  return delay(milliseconds, undefined, { signal }).catch(() => signal?.throwIfAborted());
}
