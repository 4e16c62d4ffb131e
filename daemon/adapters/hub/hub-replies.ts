/**
 * Maps a hub's error responses to faults, and decides whether to retry.
 *
 *   Response ──▶ faultOfReply ──▶ FaultError, or Passing   (read next: hub-transport.ts)
 *
 * The hub gives the reason in the header X-Error-Code (RepoNotFound, RevisionNotFound, EntryNotFound,
 * GatedRepo). Without a token, a repository that does not exist and a private one
 * look the same, with status 401.
 */

import { type FaultDetail, FaultError, type FaultKind, reasonOf } from '../../../proto/fault.ts';
import { hintOf, type Remedy, remedies, step, toHint } from '../../../proto/remedy.ts';
import { codeOf } from '../../../proto/system-faults.ts';
import { hubFaults } from './hub-faults.ts';

/** A temporary failure. */
export class Passing extends Error {
  readonly fault: FaultError;
  /** How long to wait, if the response says so. */
  readonly waitMs: number | undefined;
  /** Whether the request was refused or never sent, and so not carried out. */
  readonly isRefusal: boolean;

  constructor(
    fault: FaultError,
    waitMs?: number,
    options?: ErrorOptions & { isRefusal?: boolean },
  ) {
    super(fault.message, options);
    this.isRefusal = options?.isRefusal === true;
    this.fault = fault;
    this.waitMs = waitMs;
  }
}

/** The storage refuses an address. The hub may give one that works. */
export class StorageRefusal extends Passing {
  /** Whether the storage says that the address, or the upload behind it, has expired. */
  readonly isExpired: boolean;
  readonly status: number;

  constructor(fault: FaultError, status: number, isExpired: boolean) {
    super(fault, undefined, { isRefusal: true });
    this.status = status;
    this.isExpired = isExpired;
  }
}

interface Asked {
  /** Whether the hub itself has answered, not its storage. */
  readonly isHub: boolean;
  /** Set if a mirror has forwarded the request to this hub, which got no token. */
  readonly forwardedTo?: string | undefined;
  /** The host that has answered. The rest of a signed address is a secret. */
  readonly host: string;
  readonly hasToken: boolean;
  /** Whether the hub is another than huggingface.co, and so gets no stored login. */
  readonly isMirror?: boolean;
  /** The file of a login that the hub no longer accepts. */
  readonly expired?: string;
  /** The page of the repository, on which users accept its licence. */
  readonly page: string;
  readonly repository: string;
  readonly file?: string;
}

const PASSING = new Set([408, 425, 429, 500, 502, 503, 504]);
// A CDN answers with these if it cannot reach the server behind it.
const isCdnFailure = (status: number): boolean => status >= 520 && status <= 530;
const STORAGE_FULL = /\bstorage (limit|quota|space)\b/i;
// These errors occur before any byte of a request is sent.
const UNSENT = new Set([
  'ECONNREFUSED',
  'ENOTFOUND',
  'EAI_AGAIN',
  'ENETUNREACH',
  'UND_ERR_CONNECT_TIMEOUT',
]);
const LOGIN_NOT_SENT = '; a stored login is sent only to huggingface.co';
const MESSAGE = 'x-error-message';
// The hub's reasons are shorter; a longer text explains nothing.
const MESSAGE_LENGTH_MAX = 300;

/** @param text the reason that the response gives, without the token */
export function faultOfReply(response: Response, text: string, asked: Asked): Error {
  const { status } = response;
  const file = asked.file ?? asked.repository;
  const why = `status ${status}${sentenceOf(text)}`;
  if (PASSING.has(status) || isCdnFailure(status)) {
    const isRefusal = status === 429 || status === 503;
    return new Passing(new FaultError(hubFaults.busy, { file, why }), waitOf(response), {
      isRefusal,
    });
  }
  // A cache that is still fetching a file may answer so.
  if (status === 416) return new Passing(new FaultError(hubFaults.wrongRange, { file, why }));
  if (!asked.isHub) return refusalOfStorage(status, why, asked);
  const kind = statedKind(response, why, asked) ?? kindOf(response, asked);
  const place = kind === hubFaults.fileMissing ? file : asked.repository;
  return new FaultError(kind, { file: place, why, ...adviseOn(kind, asked) });
}

function refusalOfStorage(status: number, reason: string, asked: Asked): StorageRefusal {
  const fault = new FaultError(hubFaults.unexpectedReply, {
    file: asked.file ?? asked.repository,
    why: `the hub's storage at ${asked.host} returned ${reason}`,
    hint: `${allowHint(asked.host)}; otherwise try the same command again later`,
    remedies: [step(allowHint(asked.host)), remedies.retry],
  });
  return new StorageRefusal(fault, status, status === 404 || /\bexpired\b/i.test(reason));
}

function allowHint(host: string): string {
  return `a firewall or proxy must allow ${host}, where the hub keeps its files`;
}

/** The kind of fault, in cases where status and message take precedence over the error code. */
function statedKind(
  { status, headers }: Response,
  why: string,
  { expired }: Asked,
): FaultKind | undefined {
  if (STORAGE_FULL.test(why)) return hubFaults.storageFull;
  if (status === 402) return hubFaults.allowanceUsed;
  if (/\bis disabled\b/.test(headers.get(MESSAGE) ?? '')) return hubFaults.disabled;
  return expired !== undefined && status === 401 ? hubFaults.tokenRefused : undefined;
}

function kindOf(response: Response, { hasToken, file }: Asked): FaultKind {
  switch (response.headers.get('x-error-code')) {
    case 'RepoNotFound':
      return hubFaults.repositoryMissing;
    case 'RevisionNotFound':
      return hubFaults.revisionMissing;
    case 'EntryNotFound':
      return hubFaults.fileMissing;
    case 'GatedRepo':
      if (!hasToken) return hubFaults.tokenWanted;
      // The hub answers 403 to an account that it knows.
      return response.status === 401 ? hubFaults.tokenRefused : hubFaults.licenceNotAccepted;
  }
  // The hub itself always gives a reason.
  const isUnexplained = !response.headers.has('x-error-code') && !response.headers.has(MESSAGE);
  if (response.status === 403 && isUnexplained) return hubFaults.forbidden;
  if (response.status === 401 || response.status === 403) {
    return hasToken ? hubFaults.tokenRefused : hubFaults.tokenWanted;
  }
  if (response.status === 404) {
    return file === undefined ? hubFaults.repositoryMissing : hubFaults.fileMissing;
  }
  return hubFaults.unexpectedReply;
}

function adviseOn(kind: FaultKind, asked: Asked): Pick<FaultDetail, 'hint' | 'remedies'> {
  const { page, expired, forwardedTo, isMirror, hasToken } = asked;
  const needsToken = kind === hubFaults.tokenWanted || kind === hubFaults.repositoryMissing;
  if (needsToken && forwardedTo !== undefined) {
    const cause = `the mirror only forwards to ${forwardedTo}, which does not get your token`;
    return {
      hint: `${cause}; for a gated or private model, set HF_TOKEN and use --hub-url ${forwardedTo}`,
      remedies: [step(`${cause}; for a gated or private model, start quantd without the mirror`)],
    };
  }
  if (kind === hubFaults.tokenRefused && expired !== undefined) {
    return {
      hint: `the login in ${expired} has expired: hf auth login, then run the same command again`,
      remedies: [step('your stored login has expired'), remedies.token],
    };
  }
  const licence: Remedy = { kind: 'licence', url: page };
  if (kind === hubFaults.licenceNotAccepted) return { remedies: [licence, remedies.retry] };
  const unsent = isMirror && !hasToken ? LOGIN_NOT_SENT : '';
  if (kind === hubFaults.tokenWanted) {
    const steps = [licence, remedies.token];
    return { hint: toHint(steps) + unsent, remedies: steps };
  }
  const mayNeedToken = kind === hubFaults.repositoryMissing || kind === hubFaults.forbidden;
  return mayNeedToken ? { hint: hintOf(kind) + unsent } : {};
}

function sentenceOf(message: string): string {
  // Removes everything that would move the cursor of a terminal.
  const plain = message.replace(/[^\x20-\x7e]/g, ' ').slice(0, MESSAGE_LENGTH_MAX);
  return plain === '' ? '' : `: ${plain}`;
}

/**
 * How long the response asks to wait: in seconds, as a date, or by the hub's own `RateLimit: …;r=0;t=SECONDS`.
 * That header is on every response, and is the reason only where no request is left.
 */
function waitOf({ status, headers }: Response): number | undefined {
  const after = headers.get('retry-after');
  if (after !== null && /^\d{1,9}$/.test(after)) return Number(after) * 1000;
  const date = after === null ? Number.NaN : Date.parse(after);
  if (Number.isFinite(date)) return Math.max(0, date - Date.now());
  const limit = status === 429 ? (headers.get('ratelimit') ?? '') : '';
  const seconds = /;\s*r=0\b.*;\s*t=(\d{1,9})/.exec(limit)?.[1];
  return seconds === undefined ? undefined : Number(seconds) * 1000;
}

/** Whether another attempt may succeed: after a broken connection, or a temporary failure of the hub. */
export function isPassing(error: unknown): boolean {
  return error instanceof Passing || isBroken(error);
}

/**
 * @param error for which isPassing is true
 * @param storageHost the host of the request, unless it is the hub's own
 */
export function passingOf(error: unknown, storageHost?: string): Passing {
  if (error instanceof Passing) return error;
  const cause = causeOf(error);
  const reason = reasonOf(cause).slice(0, MESSAGE_LENGTH_MAX);
  const why = storageHost === undefined ? reason : `its storage at ${storageHost}: ${reason}`;
  const hint = hintOfFailure(reason, storageHost);
  const fault = new FaultError(hubFaults.unreachable, { why, hint }, { cause: error });
  return new Passing(fault, undefined, { isRefusal: UNSENT.has(codeOf(cause)) });
}

function hintOfFailure(reason: string, storageHost: string | undefined): string | undefined {
  if (/certificate/i.test(reason)) {
    return "check this machine's date; if a proxy intercepts TLS, set SSL_CERT_FILE or NODE_EXTRA_CA_CERTS to its certificate";
  }
  if (/\(status 407\)|authentication/i.test(reason)) {
    return 'add the login to the address of the proxy: HTTPS_PROXY=http://USER:PASSWORD@HOST:PORT';
  }
  return (
    storageHost && `check the connection; ${allowHint(storageHost)}; the same command continues`
  );
}

/** `fetch` and its bodies fail with a TypeError, which has the reason in its cause. */
function isBroken(error: unknown): boolean {
  return error instanceof TypeError && /^(fetch failed|terminated)/.test(error.message);
}

function causeOf(error: unknown): unknown {
  const cause = error instanceof Error ? error.cause : undefined;
  const [first] = cause instanceof AggregateError ? cause.errors : [];
  return first ?? cause ?? error;
}
