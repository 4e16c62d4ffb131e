/**
 * Sends requests as the user's environment says: directly or through a proxy, and with their certificates.
 *
 *   HubAccess ──▶ openConnection ──▶ replaces `fetch`
 */

import { createHash } from 'node:crypto';
import { createSecureContext } from 'node:tls';
import type { Dispatcher } from 'undici';
import type { HubAccess } from '../../../../proto/requests/requests.ts';
import { once } from '../../../util/once.ts';
import { agentOptions, bundledFetch, loadUndici } from './bundled-fetch.ts';
import { readAuthorities } from './certificates.ts';
import { blameProxy, openProxyAgent, type ProxyRoute, proxyFor } from './hub-proxy.ts';

/** Commands with the same settings share their connections. */
const agents = new Map<string, Promise<Dispatcher>>();

export function openConnection({ proxy = {}, certificates = [] }: HubAccess): typeof fetch {
  const readTrust = once(async () => {
    const ca = await readAuthorities(certificates);
    return { ca, digest: createHash('sha256').update(ca.join()).digest('hex') };
  });
  return async (input, init) => {
    const target = new URL(input instanceof Request ? input.url : input);
    const route = proxyFor(target, proxy);
    const isSecure = target.protocol === 'https:' || route?.url.protocol === 'https:';
    const trust = isSecure ? await readTrust() : undefined;
    const key = JSON.stringify([route, trust?.digest]);
    const agent = agents.getOrInsertComputed(key, () => openAgent(route, trust?.ca));
    try {
      return await bundledFetch(input, init, await agent);
    } catch (error) {
      throw route !== undefined && error instanceof TypeError
        ? blameProxy(error, route, target)
        : error;
    }
  };
}

async function openAgent(route: ProxyRoute | undefined, ca: string[] | undefined) {
  const secureContext = ca && createSecureContext({ ca });
  if (route !== undefined) return openProxyAgent(route, secureContext);
  return new (await loadUndici()).Agent(agentOptions(secureContext));
}
