/** Identifies a command, so that any later version recognizes it when the user repeats it. */

import type { RunRequest } from '../../../proto/requests/requests.ts';
import { canonicalJson } from './canonical.ts';
import { runId, type Sha256 } from './unit-id.ts';

/** These fields say where and how a command runs, but not what it makes. */
const IGNORED_FIELDS: ReadonlySet<string> = new Set([
  'assembly',
  'compatVersion',
  'dryRun',
  'hub',
  'isStrict',
  'keepMoments',
  'keepSource',
  'out',
  'overwrite',
  'stream',
  'workingDirectory',
]);

/** @param outputName the base name of `out`, if that is a file; the folder may be moved */
export function digestCommand(sha256: Sha256, request: RunRequest, outputName = ''): string {
  const fields = Object.entries(request).filter(([name]) => !IGNORED_FIELDS.has(name));
  const options = JSON.parse(JSON.stringify(Object.fromEntries(fields), omitUnset));
  return runId(sha256, ['command', canonicalJson(options), outputName]);
}

/** A later version adds options, which must not change the digest until they are used. */
function omitUnset(_key: string, value: unknown): unknown {
  const isUnset = value === false || (Array.isArray(value) && value.length === 0);
  return isUnset ? undefined : value;
}
