/** Identifies a command, so that any later version recognizes it when the user repeats it. */

import type { RunRequest } from '../../../proto/requests/requests.ts';
import { canonicalJson } from './canonical.ts';
import { runId, type Sha256 } from './unit-id.ts';

/** These fields say where and how a command runs, but not what it makes. */
const IGNORED_FIELDS: ReadonlySet<string> = new Set([
  'assembly',
  'dryRun',
  'hub',
  'isForecast',
  'isStrict',
  'keepExisting',
  'keepMoments',
  'keepSource',
  'noCalibration',
  'out',
  'overwrite',
  'stream',
  'workingDirectory',
]);

/** Identifies a command in the records of its outputs, and in the state that resumes it. */
export interface CommandIdentity {
  readonly digest: string;
  /** The same for a command and for `quantd plan` with its options. It names the state, which no other version reads. */
  readonly planDigest: string;
  readonly version: string;
}

/** @param outputName the base name of `out`, if that is a file; the folder may be moved */
export function identifyCommand(
  sha256: Sha256,
  request: RunRequest,
  version: string,
  outputName = '',
): CommandIdentity {
  // `plan` always includes a score.
  const planned = { ...request, scoreChunks: undefined } as RunRequest;
  return {
    digest: digestCommand(sha256, request, outputName),
    planDigest: runId(sha256, [digestCommand(sha256, planned, outputName), version]),
    version,
  };
}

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
