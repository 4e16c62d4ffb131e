/**
 * Lists the releases of one publisher.
 *
 *   `org/PATTERN`, access ──▶ the hub's list of that owner's models ──▶ those that match and have a lockfile
 */

import { posix } from 'node:path';
import { FaultError, reasonOf } from '../../../proto/fault.ts';
import { LOCK_FILE } from '../../../proto/formats/lockfile.ts';
import { parseHubName } from '../../../proto/hub-name.ts';
import { step } from '../../../proto/remedy.ts';
import type { HubAccess } from '../../../proto/requests/requests.ts';
import { hubFaults } from './hub-faults.ts';
import { transportOf } from './open-hub.ts';

const PATTERN = /^([\w.-]+)\/[\w.*?-]+$/;

/**
 * Private repositories are among them if the token may read them.
 * @returns their names, sorted
 * @throws FaultError QD-25xx
 */
export async function listReleases(
  pattern: string,
  access: HubAccess,
  signal: AbortSignal,
): Promise<string[]> {
  const owner = PATTERN.exec(pattern)?.[1];
  if (owner === undefined) {
    const hint = "name the owner, and use * and ? only after it: 'org/*-GGUF'";
    throw new FaultError(hubFaults.badName, {
      why: JSON.stringify(pattern),
      remedies: [step(hint)],
    });
  }
  const transport = transportOf(pattern, access);
  const { listModels } = await import('@huggingface/hub');
  const models = listModels({
    search: { owner },
    additionalFields: ['filePaths'],
    hubUrl: transport.hubUrl,
    fetch: (url, init) => transport.fetch(url, { ...init, signal }),
  });
  // A repository that changes during the listing may be on two pages.
  const names = new Set<string>();
  try {
    for await (const { name, filePaths } of models) {
      if (filePaths.includes(LOCK_FILE) && matches(name, pattern)) names.add(name);
    }
  } catch (error) {
    if (error instanceof FaultError) throw error;
    const why = `its list of models cannot be read: ${transport.mask(reasonOf(error))}`;
    throw new FaultError(hubFaults.unexpectedReply, { why }, { cause: error });
  }
  return [...names].sort();
}

/** The hub ignores case in names too. */
function matches(name: string, pattern: string): boolean {
  const isRepository = parseHubName(name)?.repository === name;
  return isRepository && posix.matchesGlob(name.toLowerCase(), pattern.toLowerCase());
}
