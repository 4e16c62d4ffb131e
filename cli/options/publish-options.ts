/** The options of the commands that read a release from a hub, or upload one. */

import { Option } from 'commander';
import { HUB_PREFIX, parseHubName } from '../../proto/hub-name.ts';
import type { HubAccess } from '../../proto/requests/requests.ts';
import { resolve } from '../system/paths.ts';
import { type HubOptions, hubOf, sourceOf } from './source-options.ts';

export function messageOption() {
  return new Option('-m, --message <text>', "the commit's message (default: what has changed)");
}

export function deleteUploadedOption() {
  return new Option('--delete-uploaded', 'delete each GGUF here once the hub has confirmed it');
}

/** A path that exists comes first, as for a source. */
export function releaseFields(
  given: string,
  options: HubOptions,
): { release: string; hub?: HubAccess } {
  const release = sourceOf(given, options.hubUrl);
  const isName = release.startsWith(HUB_PREFIX) && parseHubName(release) !== undefined;
  // Nobody names a repository like a file, so that is a mistyped path.
  if (!isName || /^[^/]+\/[^/]+\.(gguf|json)$/.test(given)) return { release: resolve(given) };
  return { release, hub: hubOf(options) };
}
