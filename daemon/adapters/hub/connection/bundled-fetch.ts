/** `fetch` from the bundled undici. On macOS, the one in some releases of Node can throw an uncatchable EINVAL. */

import type { SecureContext } from 'node:tls';
import type { Dispatcher } from 'undici';
import { once } from '../../../util/once.ts';

// `fetch` keeps a copy of a body in memory, in case it has to send it again after a redirect.
const COPIED_BYTES_MAX = 64 << 20;

// Once it is bundled, undici has only a default export.
export const loadUndici = once(async () => (await import('undici')).default);

// The global dispatcher may be Node's own.
const defaultAgent = once(async () => new (await loadUndici()).Agent(agentOptions()));

export function agentOptions(secureContext?: SecureContext) {
  return {
    // Node gives each address 250 ms, which is less than the round trip of a satellite or a full line.
    connect: { autoSelectFamilyAttemptTimeout: 3000, timeout: 30_000, secureContext },
    // silence.ts decides when a connection is dead.
    headersTimeout: 0,
    bodyTimeout: 0,
  };
}

export async function bundledFetch(
  input: Parameters<typeof fetch>[0],
  init?: RequestInit,
  dispatcher?: Dispatcher,
): Promise<Response> {
  const send = (await loadUndici()).fetch as unknown as typeof fetch;
  const isLarge = init?.body instanceof Blob && init.body.size > COPIED_BYTES_MAX;
  const options: object = {
    ...init,
    ...(isLarge && { redirect: 'error', window: null }),
    dispatcher: dispatcher ?? (await defaultAgent()),
  };
  return send(input, options);
}
