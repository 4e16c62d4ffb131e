/** Probes a hub with one request that needs no repository and is not retried. */

import { reasonOf } from '../../../proto/fault.ts';
import type { HubAccess } from '../../../proto/requests/requests.ts';
import { bundledFetch } from './bundled-fetch.ts';
import { sendThrough } from './hub-proxy.ts';
import { isPassing, passingOf } from './hub-replies.ts';
import { transportOf } from './open-hub.ts';

// A person is waiting.
const SECONDS_MAX = 5;

export interface Greeting {
  readonly url: string;
  /** 200 if the hub knows the token, 401 if not; mirrors say anything. */
  readonly status: number;
  /** How far its clock is ahead of ours; NaN if it does not say. */
  readonly aheadSeconds: number;
}

/** @throws FaultError if address, token or proxy cannot be used */
export async function probeHub(
  access: HubAccess,
): Promise<Greeting | { url: string; why: string }> {
  const { token, proxy } = access;
  const url = transportOf('', access).hubUrl;
  const signal = AbortSignal.timeout(1000 * SECONDS_MAX);
  try {
    const send = proxy === undefined ? bundledFetch : sendThrough(proxy);
    const { status, headers } = await send(`${url}/api/whoami-v2`, {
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
    return { url, why: passingOf(error).fault.detail.why ?? reasonOf(error) };
  }
}
