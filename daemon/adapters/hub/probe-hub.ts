/** Probes a hub and its storage, with requests that are not retried. */

import { FaultError } from '../../../proto/fault.ts';
import type { HubAccess } from '../../../proto/requests/requests.ts';
import { openConnection } from './connection/open-connection.ts';
import { letGo } from './hub-body.ts';
import { isPassing, passingOf } from './hub-replies.ts';
import { transportOf } from './open-hub.ts';

// A person is waiting.
const SECONDS_MAX = 5;
const STORAGE_SECONDS_MAX = 3;
/** A public file in LFS. It is small, because a mirror may fetch all of it. */
export const PROBED_FILE = {
  repository: 'hf-internal-testing/tiny-random-gpt2',
  file: 'model.safetensors',
} as const;

export interface Greeting {
  /** 200 if the hub knows the token, 401 if not; mirrors say anything. */
  readonly status: number;
  /** How far its clock is ahead of ours; NaN if it does not say. */
  readonly aheadSeconds: number;
}

export interface ProbeFailure {
  readonly why: string;
  readonly hint?: string | undefined;
}

/** @throws FaultError if address, token or proxy cannot be used */
export async function probeHub(
  access: HubAccess,
): Promise<{ readonly url: string } & (Greeting | ProbeFailure)> {
  const { token } = access;
  const url = transportOf('', access).hubUrl;
  const signal = AbortSignal.timeout(1000 * SECONDS_MAX);
  try {
    const { status, headers } = await openConnection(access)(`${url}/api/whoami-v2`, {
      headers: token === undefined ? {} : { authorization: `Bearer ${token}` },
      redirect: 'manual',
      signal,
    });
    if (status >= 500 || status === 429) return { url, why: `status ${status}` };
    // A cached response states its age.
    const seconds = Date.parse(headers.get('date') ?? '') / 1000 + Number(headers.get('age'));
    return { url, status, aheadSeconds: seconds - Date.now() / 1000 };
  } catch (error) {
    if (signal.aborted) return { url, why: `no answer in ${SECONDS_MAX} s` };
    if (!isPassing(error)) throw error;
    return { url, ...failureOf(passingOf(error).fault) };
  }
}

/** Reads one byte of a large file, which comes from another host. Undefined if the hub does not offer the file. */
export async function probeStorage({
  token,
  login,
  ...access
}: HubAccess): Promise<{ readonly host: string; readonly failure?: ProbeFailure } | undefined> {
  const transport = transportOf(PROBED_FILE.repository, access);
  const signal = AbortSignal.timeout(1000 * STORAGE_SECONDS_MAX);
  const place = await transport.locate('main', PROBED_FILE.file, signal).catch(() => undefined);
  if (place === undefined) return undefined;
  const { host } = new URL(place.url);
  try {
    const reply = await transport.request(place.url, { headers: { range: 'bytes=0-0' }, signal });
    await letGo(reply.response, signal);
    return { host };
  } catch (error) {
    if (signal.aborted) return { host, failure: { why: `no answer from ${host} in time` } };
    const fault = isPassing(error) ? passingOf(error).fault : error;
    if (fault instanceof FaultError) return { host, failure: failureOf(fault) };
    throw error;
  }
}

function failureOf({ detail, kind }: FaultError): ProbeFailure {
  return { why: detail.why ?? kind.what, hint: detail.hint };
}
