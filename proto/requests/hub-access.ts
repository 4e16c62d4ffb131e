/** The options of a request for reaching a hub. Read next: hub-name.ts, docs/hub.md. */

import * as z from 'zod';

export const PUBLIC_HUB_URL = 'https://huggingface.co';

// Longer than any address.
const text = z.string().min(1).max(4096);
// Tokens of the hub have 37 characters; those of other kinds a few hundreds.
const TOKEN_LENGTH_MAX = 512;
const CERTIFICATE_PATHS_MAX = 64;
const CERTIFICATE_FILES = [
  'SSL_CERT_FILE',
  'REQUESTS_CA_BUNDLE',
  'CURL_CA_BUNDLE',
  'NODE_EXTRA_CA_CERTS',
];
// Between the folders of SSL_CERT_DIR: a semicolon, or a colon that follows no drive letter.
const PATH_DELIMITER = /;|(?<!(?:^|;)[A-Za-z]):/;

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
  /** Files and folders with certificate authorities to trust, beside the usual ones. */
  certificates: z.array(text).max(CERTIFICATE_PATHS_MAX).optional(),
  /** The folder with downloads of Hugging Face's own tools; read-only. */
  cache: text.optional(),
  /** Whether to use the cache only, without any request. */
  offline: z.boolean().optional(),
});

type HubAccess = z.infer<typeof hubAccess>;
export type HubProxy = z.infer<typeof hubProxy>;

type Environment = Readonly<Record<string, string | undefined>>;

function isOn(value = ''): boolean {
  return /^(1|on|yes|true)$/i.test(value);
}

export function isPublicHub(url: string = PUBLIC_HUB_URL): boolean {
  return URL.canParse(url) && new URL(url).origin === PUBLIC_HUB_URL;
}

/** The token of `hf auth login` is for huggingface.co. Another hub gets only a token that the user has named. */
export function restrictLogin(access: HubAccess): HubAccess {
  const { token, login, ...anonymous } = access;
  return login === undefined || isPublicHub(access.url) ? access : anonymous;
}

/** Whether downloads may use the token of `hf auth login`. */
export function allowsLogin(environment: Environment): boolean {
  return !isOn(environment['HF_HUB_DISABLE_IMPLICIT_TOKEN']);
}

/** Proxies, certificates and HF_HUB_OFFLINE, read as the hub's own tools do. */
export function accessOfEnvironment(
  environment: Environment,
  resolve = (path: string): string => path,
): Pick<HubAccess, 'proxy' | 'certificates' | 'offline'> {
  // The lower-case names are older, and come first.
  const stated = (name: string): string =>
    (environment[name.toLowerCase()] || environment[name] || '').trim();
  const named = {
    https: stated('HTTPS_PROXY') || stated('ALL_PROXY'),
    http: stated('HTTP_PROXY') || stated('ALL_PROXY'),
    except: stated('NO_PROXY'),
  };
  const proxy = Object.fromEntries(Object.entries(named).filter(([, value]) => value !== ''));
  const isOffline =
    isOn(environment['HF_HUB_OFFLINE']) || isOn(environment['TRANSFORMERS_OFFLINE']);
  const hasProxy = named.https !== '' || named.http !== '';
  const paths = [
    ...CERTIFICATE_FILES.map((name) => environment[name] ?? ''),
    ...(environment['SSL_CERT_DIR'] ?? '').split(PATH_DELIMITER),
  ];
  const certificates = [...new Set(paths.filter((path) => path !== ''))]
    .slice(0, CERTIFICATE_PATHS_MAX)
    .map((path) => resolve(path));
  return {
    ...(hasProxy ? { proxy } : {}),
    ...(certificates.length > 0 ? { certificates } : {}),
    ...(isOffline ? { offline: true } : {}),
  };
}
