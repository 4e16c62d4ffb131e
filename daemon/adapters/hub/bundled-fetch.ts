/** `fetch` from the bundled undici. On macOS, the one in some releases of Node 24 can throw an uncatchable EINVAL. */

import type { Dispatcher } from 'undici';
import { once } from '../../util/once.ts';

const load = once(async () => {
  // In the bundle the package has only a default export.
  const { default: undici } = await import('undici');
  // The global dispatcher may be Node's own.
  return { send: undici.fetch as unknown as typeof fetch, direct: new undici.Agent() };
});

export async function bundledFetch(
  input: Parameters<typeof fetch>[0],
  init?: RequestInit,
  proxy?: Dispatcher,
): Promise<Response> {
  const { send, direct } = await load();
  const options: object = { ...init, dispatcher: proxy ?? direct };
  return send(input, options);
}
