/** Reads the address of a proxy as users write it, and opens connections through it. */

import type { SecureContext } from 'node:tls';
import type { Dispatcher } from 'undici';
import { FaultError, reasonOf } from '../../../../proto/fault.ts';
import type { HubProxy } from '../../../../proto/requests/hub-access.ts';
import { hubFaults } from '../hub-faults.ts';
import { agentOptions, loadUndici } from './bundled-fetch.ts';

const PROTOCOLS = new Set(['http:', 'https:', 'socks:', 'socks5:']);
// A password may contain any character, so the host follows the last @.
const ADDRESS = /^(?:(\w+):\/\/)?(?:([^:]*)(?::(.*))?@)?([^@]*)$/s;

export interface ProxyRoute {
  /** Without the login. */
  readonly url: URL;
  readonly username: string;
  readonly password: string;
  /** Hosts that are reached directly, separated by commas. */
  readonly except: string;
}

export function isLoopback({ hostname }: URL): boolean {
  return /^(localhost|127\.\d+\.\d+\.\d+|\[::1\])$/.test(hostname);
}

/**
 * Undefined if there is no proxy for this protocol, or the target is on this machine, where none can reach it.
 * @throws FaultError QD-2525, which does not quote the address, since it may have a password
 */
export function proxyFor(target: URL, proxies: HubProxy): ProxyRoute | undefined {
  const isSecure = target.protocol === 'https:';
  const text = isSecure ? proxies.https : proxies.http;
  if (text === undefined || isLoopback(target)) return undefined;
  const [, scheme = 'http', username = '', password = '', host = ''] = ADDRESS.exec(text) ?? [];
  const address = `${scheme.replace(/^socks5h$/i, 'socks5')}://${host}`;
  const url = URL.canParse(address) ? new URL(address) : undefined;
  if (url === undefined || url.hostname === '' || !PROTOCOLS.has(url.protocol)) {
    const why = `${isSecure ? 'HTTPS_PROXY' : 'HTTP_PROXY'} or ALL_PROXY is not a proxy URL`;
    throw new FaultError(hubFaults.badProxy, { why });
  }
  const { except = '' } = proxies;
  return { url, username: decode(username), password: decode(password), except };
}

/** A percent sign that begins no escape stands for itself. */
function decode(text: string): string {
  return text.replace(/(%[0-9a-f]{2})+/gi, (escapes) =>
    Buffer.from(escapes.replaceAll('%', ''), 'hex').toString(),
  );
}

export async function openProxyAgent(
  { url, username, password, except }: ProxyRoute,
  secureContext: SecureContext | undefined,
): Promise<Dispatcher> {
  const { EnvHttpProxyAgent } = await loadUndici();
  const options = agentOptions(secureContext);
  const isSocks = url.protocol.startsWith('socks');
  if (isSocks) await muteSocksWarning(url);
  const login = Buffer.from(`${username}:${password}`).toString('base64');
  // With `proxyTls`, undici would speak TLS to a SOCKS proxy.
  const ofProtocol = isSocks
    ? { username, password }
    : { proxyTls: options.connect, ...(username !== '' && { token: `Basic ${login}` }) };
  return new EnvHttpProxyAgent({
    ...options,
    ...ofProtocol,
    httpProxy: url.href,
    httpsProxy: url.href,
    noProxy: except,
    // For plain HTTP, many proxies refuse a tunnel and send the request themselves.
    proxyTunnel: false,
  });
}

/** undici's first SOCKS agent prints that it is experimental, about which a user can do nothing. */
async function muteSocksWarning(url: URL): Promise<void> {
  const { Socks5ProxyAgent } = await loadUndici();
  const { emitWarning } = process;
  process.emitWarning = () => undefined;
  try {
    void new Socks5ProxyAgent(url).close();
  } finally {
    process.emitWarning = emitWarning;
  }
}

/** An error of `fetch` that names the proxy and its answer, which undici hides behind "Request was cancelled". */
export function blameProxy(error: TypeError, { url }: ProxyRoute, target: URL): TypeError {
  let cause: unknown = error;
  while (cause instanceof Error && cause.cause instanceof Error) cause = cause.cause;
  const status = /^Proxy response \((\d+)\)/.exec(reasonOf(cause))?.[1];
  const isLoginWanted = /\(407\)|proxy authentication required/i.test(reasonOf(cause));
  const refusal = status && `it refuses to connect to ${target.host} (status ${status})`;
  const why = isLoginWanted
    ? 'it requires a valid user name and password (status 407)'
    : (refusal ?? reasonOf(cause));
  return new TypeError(error.message, {
    cause: new Error(`through the proxy ${url.host}: ${why}`, { cause }),
  });
}
