/** The options of a request for reaching a hub. Read next: hub-name.ts, docs/hub.md. */

import * as z from 'zod';

// Longer than any address.
const text = z.string().min(1).max(4096);
// Tokens of the hub have 37 characters; those of other kinds a few hundreds.
const TOKEN_LENGTH_MAX = 512;

const hubProxy = z.strictObject({
  /** Addresses of proxies, which may contain a password: like the token, they are stored only until the run ends. */
  https: text.optional(),
  http: text.optional(),
  /** Hosts that are reached without a proxy, separated by commas. */
  except: text.optional(),
});

/** How to reach a hub. The token goes to that address alone. */
export const hubAccess = z.strictObject({
  /** The address of a mirror; the public hub if absent. */
  url: text.optional(),
  token: z.string().min(1).max(TOKEN_LENGTH_MAX).optional(),
  /** The file of the login that the token is from, if nobody named one. It is read again at each use. */
  login: text.optional(),
  proxy: hubProxy.optional(),
  /** The folder with downloads of Hugging Face's own tools; read-only. */
  cache: text.optional(),
  /** Whether to use the cache only, without any request. */
  offline: z.boolean().optional(),
});

type HubAccess = z.infer<typeof hubAccess>;
export type HubProxy = z.infer<typeof hubProxy>;

type Environment = Readonly<Record<string, string | undefined>>;

/** Proxies and HF_HUB_OFFLINE, read as the hub's own tools do. */
export function accessOfEnvironment(
  environment: Environment,
): Pick<HubAccess, 'proxy' | 'offline'> {
  // The lower-case names are older, and come first.
  const stated = (name: string): string =>
    (environment[name.toLowerCase()] || environment[name] || '').trim();
  const named = {
    https: stated('HTTPS_PROXY'),
    http: stated('HTTP_PROXY'),
    except: stated('NO_PROXY'),
  };
  const proxy = Object.fromEntries(Object.entries(named).filter(([, value]) => value !== ''));
  const isOffline = ['HF_HUB_OFFLINE', 'TRANSFORMERS_OFFLINE'].some((name) =>
    /^(1|on|yes|true)$/i.test(environment[name] ?? ''),
  );
  const hasProxy = named.https !== '' || named.http !== '';
  return { ...(hasProxy ? { proxy } : {}), ...(isOffline ? { offline: true } : {}) };
}
