/**
 * Sends requests through the proxy that the user's environment names.
 *
 *   HTTPS_PROXY, HTTP_PROXY, NO_PROXY ──▶ sendThrough ──▶ replaces `fetch`
 */

import type { Dispatcher } from 'undici';
import { FaultError, reasonOf } from '../../../proto/fault.ts';
import type { HubProxy } from '../../../proto/requests/hub-access.ts';
import { bundledFetch } from './bundled-fetch.ts';
import { hubFaults } from './hub-faults.ts';

// A proxy cannot reach a hub on this machine.
const HERE = ['localhost', '127.0.0.1', '[::1]'];
const PROTOCOLS = new Set(['http:', 'https:', 'socks:', 'socks5:']);

export function sendThrough({ https, http, except = '' }: HubProxy): typeof fetch {
  const agents = new Map<string, Promise<Dispatcher>>();
  return (input, init) => {
    const isSecure = new URL(input instanceof Request ? input.url : input).protocol === 'https:';
    const named = isSecure ? https : http;
    if (named === undefined) return bundledFetch(input, init);
    const proxy = addressOf(named, isSecure ? 'HTTPS_PROXY' : 'HTTP_PROXY');
    const agent = agents.get(proxy.href) ?? openAgent(proxy, except);
    agents.set(proxy.href, agent);
    return sendBy(agent, proxy, input, init);
  };
}

async function sendBy(
  agent: Promise<Dispatcher>,
  proxy: URL,
  input: Parameters<typeof fetch>[0],
  init: RequestInit = {},
): Promise<Response> {
  const dispatcher = await agent;
  try {
    return await bundledFetch(input, init, dispatcher);
  } catch (error) {
    if (!(error instanceof TypeError)) throw error;
    const { cause } = error;
    const why = reasonOf(cause);
    throw new TypeError(error.message, {
      cause: new Error(`through the proxy ${proxy.host}: ${why}`, { cause }),
    });
  }
}

async function openAgent({ href }: URL, except: string): Promise<Dispatcher> {
  // In the bundle the package has no other names.
  const { default: undici } = await import('undici');
  return new undici.EnvHttpProxyAgent({
    httpProxy: href,
    httpsProxy: href,
    noProxy: except === '*' ? except : [except, ...HERE].join(),
    // For plain HTTP, many proxies refuse a tunnel and send the request themselves.
    proxyTunnel: false,
  });
}

/** @throws FaultError QD-2525, which does not quote the address, since it may have a password */
function addressOf(text: string, variable: string): URL {
  const address = text.includes('://') ? text.replace(/^socks5h:/, 'socks5:') : `http://${text}`;
  const url = URL.canParse(address) ? new URL(address) : undefined;
  if (url !== undefined && url.hostname !== '' && PROTOCOLS.has(url.protocol)) return url;
  throw new FaultError(hubFaults.badProxy, { why: `${variable} is not a proxy URL` });
}
