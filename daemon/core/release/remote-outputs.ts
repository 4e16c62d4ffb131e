/**
 * Reads and writes the record of a release's outputs that are on other machines.
 *
 *   RemoteOutputsRecord ──▶ encodeRemoteOutputs ──▶ quantd.left.json ──▶ parseRemoteOutputs ──▶ RemoteOutputsRecord that fits the lockfile
 *
 * Whoever has the folder can write the file: what it says of bytes counts only where the lockfile
 * says the same.
 */

import { FaultError } from '../../../proto/fault.ts';
import type { LockFile } from '../../../proto/formats/lockfile.ts';
import {
  REMOTE_OUTPUTS_BYTES_MAX,
  REMOTE_OUTPUTS_FILE,
  REMOTE_OUTPUTS_SCHEMA,
  type RemoteOutputsRecord,
  remoteOutputsRecord,
} from '../../../proto/formats/remote-outputs-record.ts';
import { releaseFaults } from './faults.ts';
import { parseStrictly } from './read-lock.ts';

export function encodeRemoteOutputs(record: Omit<RemoteOutputsRecord, 'schema'>): Uint8Array {
  return new TextEncoder().encode(
    `${JSON.stringify({ schema: REMOTE_OUTPUTS_SCHEMA, ...record }, undefined, 1)}\n`,
  );
}

/** @throws FaultError badLeft where it is malformed, or its outputs do not match the lockfile */
export function parseRemoteOutputs(
  bytes: Uint8Array,
  lock: LockFile | undefined,
): RemoteOutputsRecord {
  const fail = (why: string, byte?: number): FaultError =>
    new FaultError(releaseFaults.badLeft, { file: REMOTE_OUTPUTS_FILE, byte, why });
  if (bytes.length > REMOTE_OUTPUTS_BYTES_MAX)
    throw fail(`more than ${REMOTE_OUTPUTS_BYTES_MAX} bytes`);
  const record = parseStrictly(bytes, remoteOutputsRecord, fail);
  if (lock === undefined) throw fail('they cannot be verified without a lockfile');
  const locked = new Map(lock.lock.outputs.map((output) => [output.file, output]));
  const seen = new Set<string>();
  for (const { file, bytes: size, sha256 } of record.outputs) {
    if (seen.has(file)) throw fail(`${file} is listed twice`);
    seen.add(file);
    const output = locked.get(file);
    if (output === undefined) throw fail(`the lockfile has no output ${file}`);
    if (output.bytes === size && output.sha256 === sha256) continue;
    throw fail(
      `for ${file} the lockfile lists ${output.bytes} bytes with SHA-256 ${output.sha256}`,
    );
  }
  return record;
}
