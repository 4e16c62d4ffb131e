/**
 * Sends requests to a hub, with token, redirects, backoff and retries, within the limits on bandwidth.
 *
 *   URL ──▶ HubTransport.request ──▶ HubReply, or a FaultError with the reason
 *
 * It follows redirects itself, not by `fetch`, for two reasons: the token goes to the hub's own origin and
 * nowhere else, and the headers about a file (its commit, its digest) are those of the redirect, not of the
 * storage. Read next: hub-replies.ts (the meaning of responses), hub-repository.ts (the requests).
 */

import { setTimeout as delay } from 'node:timers/promises';
import type { Notify } from '../../../proto/events/notices.ts';
import { FaultError } from '../../../proto/fault.ts';
import { step } from '../../../proto/remedy.ts';
import { isPublicHub } from '../../../proto/requests/hub-access.ts';
import type { Bandwidth } from '../../ports/bandwidth.ts';
import { bundledFetch } from './connection/bundled-fetch.ts';
import { CHUNK_BYTES, DiskBlob } from './connection/disk-blob.ts';
import { isLoopback } from './connection/hub-proxy.ts';
import { HubWaits } from './connection/hub-waits.ts';
import { Silence } from './connection/silence.ts';
import { letGo, orAborted, partsOf, readShortText, sentenceIn } from './hub-body.ts';
import { hubFaults } from './hub-faults.ts';
import type { Outage } from './hub-outage.ts';
import { faultOfReply, isPassing, type Passing, passingOf } from './hub-replies.ts';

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
  /** Tells the user of a long wait. */
  readonly notify?: Notify | undefined;
  readonly bandwidth?: Bandwidth | undefined;
  /** Replaces the pauses in tests. */
  readonly wait?: (milliseconds: number, signal: AbortSignal | undefined) => Promise<void>;
}

type HubBody = NonNullable<RequestInit['body']> | null;

export interface HubRequest {
  readonly method?: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: HubBody;
  readonly signal?: AbortSignal;
  /** The file of the request, for faults. */
  readonly file?: string;
  /** Whether a redirect to another host is itself the response, and is not followed. */
  readonly isForHub?: boolean;
  /** Error statuses that the caller handles itself. */
  readonly expectedErrors?: readonly number[];
  /** What the hub has issued for its Xet storage. It does not follow a redirect. */
  readonly storageAuthorization?: string | undefined;
}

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
  if (hasToken && url.protocol === 'http:' && !isLoopback(url)) {
    throw new FaultError(hubFaults.badUrl, {
      why: 'the token would be sent without encryption',
      hint: 'use https, or leave the token out: unset HF_TOKEN',
      remedies: [step('use the https address of the hub, and start quantd again')],
    });
  }
  return url;
}

export class HubTransport {
  /** Without a trailing slash, as the library needs it. */
  readonly hubUrl: string;
  readonly #origin: string;
  #token: string | undefined;
  /** The token, also after an expired one is no longer sent. */
  readonly #secret: string | undefined;
  readonly #login: string | undefined;
  readonly #repository: string;
  readonly #send: typeof fetch;
  #hasAnswered = false;
  #hasStorageWorked = false;
  #outage: Outage | undefined;
  #forwardsTo: string | undefined;
  readonly #waits: HubWaits;
  readonly #bandwidth: Bandwidth | undefined;
  readonly #wait: NonNullable<HubTransportOptions['wait']>;

  constructor({
    url,
    token,
    login,
    repository,
    send = bundledFetch,
    notify,
    bandwidth,
    wait = pause,
  }: HubTransportOptions) {
    // An invalid header value would appear in the error of fetch, token and all.
    if (token !== undefined && !/^[\x21-\x7e]{1,512}$/.test(token)) {
      throw new FaultError(hubFaults.badToken);
    }
    this.hubUrl = url.href.replace(/\/+$/, '');
    this.#origin = url.origin;
    this.#token = token;
    this.#secret = token;
    this.#login = login;
    this.#repository = repository;
    this.#send = send;
    this.#waits = new HubWaits(notify, () => this.#outage?.isWaiting ?? false);
    this.#bandwidth = bandwidth;
    this.#wait = wait;
  }

  get repository(): string {
    return this.#repository;
  }

  /** The origin of the hub to which this one has forwarded a request, if it is such a mirror. */
  get forwardsTo(): string | undefined {
    return this.#forwardsTo;
  }

  /** A text from the hub, fit for messages and records: a server may quote the request's headers. */
  readonly mask = (text: string): string =>
    this.#secret === undefined ? text : text.replaceAll(this.#secret, '[token]');

  /** From now on, requests wait for a hub that is down instead of failing. */
  waitOut(outage: Outage): void {
    this.#outage = outage;
  }

  /**
   * `fetch` for the library, for the hub's API alone: answers arrive whole.
   * Throws a fault for everything but success.
   */
  readonly fetch: typeof fetch = async (input, init) =>
    this.sendWhole(this.#onHub(urlOf(input)), requestOf(init));

  /** A mirror may pass on the original hub's link to the next page of a list, and has that page itself. */
  #onHub(url: string): string {
    if (this.#isHub(url)) return url;
    const { pathname, search } = new URL(url);
    const route = /\/api\/models(\/.*|$)/.exec(pathname)?.[0];
    if (route !== undefined) return `${this.hubUrl}${route}${search}`;
    throw new FaultError(hubFaults.unexpectedReply, {
      why: 'its file list continues at another address',
    });
  }

  /** Sends a request with retries, and reads the whole response. */
  sendWhole(url: string, request: HubRequest): Promise<Response> {
    return this.persist(async () => {
      const silence = new Silence(request.signal);
      try {
        return await this.exchange(url, request, silence);
      } finally {
        silence.end();
      }
    }, request.signal);
  }

  /**
   * One attempt to do the same.
   * @throws FaultError, or Passing if another attempt may succeed
   */
  async exchange(url: string, request: HubRequest, silence: Silence): Promise<Response> {
    const sent = await this.#paceUpload(request.body ?? null, silence);
    const { response } = await this.request(url, {
      ...request,
      body: sent,
      signal: silence.signal,
    });
    const parts = this.paceDownload(partsOf(response, silence.signal), silence);
    const body = await readWhole(parts).catch((error: unknown) => {
      throw isPassing(error) ? passingOf(error) : error;
    });
    return new Response(body.length === 0 ? null : body, {
      status: response.status,
      headers: plainHeaders(response.headers),
    });
  }

  /** Passes on the parts of a response within the download limit. Each of them breaks the silence. */
  async *paceDownload(
    parts: AsyncIterable<Uint8Array>,
    silence: Silence,
  ): AsyncGenerator<Uint8Array> {
    for await (const part of this.#waits.watchParts(parts)) {
      await silence.excuse(this.#bandwidth?.download(part.length, silence.signal));
      yield part;
    }
  }

  /** The same for the body of a request. A short one waits for its turn as a whole. */
  async #paceUpload(body: HubBody, silence: Silence): Promise<HubBody> {
    const wait = (bytes: number) => silence.excuse(this.#bandwidth?.upload(bytes, silence.signal));
    if (body instanceof DiskBlob) return body.paced(wait);
    const bytes = typeof body === 'string' ? Buffer.from(body) : body;
    if (!(bytes instanceof Uint8Array)) return body;
    if (bytes.length > CHUNK_BYTES) return DiskBlob.of(bytes).paced(wait);
    await wait(bytes.length);
    return body;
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
    let { method = 'GET', body = null, storageAuthorization } = request;
    for (let redirects = 0; redirects <= REDIRECTS_MAX; redirects++) {
      const response = await this.#once(at, { ...request, method, body, storageAuthorization });
      headers.unshift(response.headers);
      if (!REDIRECTS.has(response.status)) {
        const isExpected = response.ok || request.expectedErrors?.includes(response.status);
        if (!isExpected) throw await this.#refusal(response, at, request);
        this.#hasStorageWorked ||= this.#isStorage(at);
        return { response, headers, url: at };
      }
      await letGo(response, request.signal);
      const next = this.#next(at, response);
      if (this.#isForward(at, next, response)) this.#forwardsTo = new URL(next).origin;
      if (request.isForHub === true && this.#isStorage(next))
        return { response, headers, url: next };
      at = next;
      storageAuthorization = undefined;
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
      this.#waits.recover();
      this.#outage?.recover(request);
    };
    const leave = this.#waits.enter();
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
      leave();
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
    if (outage?.covers(passing, this.#hasStorageWorked)) {
      // A hub that keeps asking for no wait at all must not be flooded for hours.
      const waitMs = Math.max(passing.waitMs ?? 0, backoffMs(failures));
      outage.beforeWait(request, passing.fault, waitedMs, waitMs);
      await this.#wait(waitMs, signal ? AbortSignal.any([signal, outage.signal]) : outage.signal);
      return waitMs;
    }
    if (failures >= (this.#hasAnswered ? ATTEMPTS_MAX : FIRST_ATTEMPTS_MAX)) throw passing.fault;
    const waitMs = waitBefore(failures, passing);
    if (passing.waitMs !== undefined)
      this.#waits.announce(passing.fault, waitMs, this.#token !== undefined);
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
    } else if (rest.storageAuthorization !== undefined) {
      headers.set('authorization', rest.storageAuthorization);
    }
    const asked = this.#send(url, {
      method,
      headers,
      body,
      redirect: 'manual',
      signal: rest.signal ?? null,
    });
    const response = await this.#waits
      .watch(orAborted(asked, rest.signal))
      .catch((error: unknown) => {
        if (!isPassing(error)) throw error;
        throw passingOf(error, this.#isStorage(url) ? new URL(url).host : undefined);
      });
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

  #isStorage(url: string): boolean {
    return !this.#isHub(url) && new URL(url).origin !== this.#forwardsTo;
  }

  /** Whether the hub says nothing about a request, and sends it unchanged to another host. */
  #isForward(from: string, to: string, { headers }: Response): boolean {
    if (!this.#isHub(from) || this.#isHub(to)) return false;
    if (headers.has('x-repo-commit') || headers.has('x-linked-etag')) return false;
    return to === `${new URL(to).origin}${from.slice(this.hubUrl.length)}`;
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
    const body = this.mask(await readShortText(response, signal));
    const message = this.mask(response.headers.get('x-error-message') ?? sentenceIn(body));
    return faultOfReply(response, message, {
      isHub: !this.#isStorage(url),
      forwardedTo: this.#isHub(url) ? undefined : this.#forwardsTo,
      host: new URL(url).host,
      hasToken: this.#token !== undefined && this.#isHub(url),
      expired: this.#token === undefined ? this.#login : undefined,
      isMirror: !isPublicHub(this.hubUrl),
      page: `${this.#forwardsTo ?? this.hubUrl}/${this.#repository}`,
      repository: this.#repository,
      file,
    });
  }
}

async function readWhole(body: AsyncIterable<Uint8Array>): Promise<Uint8Array<ArrayBuffer>> {
  const parts: Uint8Array[] = [];
  let bytes = 0;
  for await (const part of body) {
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

function requestOf(init: RequestInit | undefined): HubRequest {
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
