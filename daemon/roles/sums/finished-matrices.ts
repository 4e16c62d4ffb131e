/**
 * Caches each finished imatrix for the next run with the same inputs.
 *
 *   id of the measurement ──▶ findFinished ──▶ the matrix, or undefined
 *   a run that has ended  ──▶ keepFinished ──▶ the data directory, in place of the sums
 *
 * The sums are kept until the run ends, since other machines identify what they store by them.
 */

import type { RunEvent } from '../../../proto/events/events.ts';
import { runId, type Sha256 } from '../../core/ids/unit-id.ts';
import {
  decodeFinished,
  encodeFinished,
  type FinishedMatrix,
  type MatrixEvent,
} from '../../core/importance/finished-matrix.ts';
import type { FinishedFiles, Kernels } from '../../ports/index.ts';
import { addChecksum, checkedBody } from '../shared/checksummed.ts';

interface FinishedPorts {
  readonly finished: FinishedFiles;
  readonly kernels: Pick<Kernels, 'sha256' | 'checksum'>;
  readonly sha256: Sha256;
}

interface Found extends FinishedMatrix {
  readonly measuredAt: Date;
}

// Bump it when the file format changes, or when cached matrices may be wrong.
const FORMAT = 2;
// As much as the cache holds: a larger matrix would be encoded in memory for nothing.
const MATRIX_BYTES_MAX = 1024 ** 3;

/**
 * The file name of a matrix.
 * @param id of the sums
 * @param minExpertTokens decides how many chunks are added to the requested ones
 */
export function finishedId(
  sha256: Sha256,
  id: string,
  { minExpertTokens = 0 }: { readonly minExpertTokens?: number | undefined },
): string {
  return runId(sha256, ['finished matrix', FORMAT, id, minExpertTokens]);
}

export async function findFinished(name: string, ports: FinishedPorts): Promise<Found | undefined> {
  const file = await findChecked(name, ports);
  return file && { ...decodeFinished(file.bytes), measuredAt: file.writtenAt };
}

/** @returns whether the cache has taken it */
export async function keepFinished(
  name: string,
  matrix: FinishedMatrix,
  ports: FinishedPorts,
): Promise<boolean> {
  const { entries } = matrix.matrix;
  const bytes = entries.reduce(
    (sum, { sums, signed }) => sum + (signed ? 2 : 1) * sums.byteLength,
    0,
  );
  return bytes <= MATRIX_BYTES_MAX && (await keepChecked(name, encodeFinished(matrix), ports));
}

/** What `keepChecked` has stored, unless the disk has damaged it. */
export async function findChecked(
  name: string,
  { finished, kernels }: FinishedPorts,
): ReturnType<FinishedFiles['find']> {
  const file = await finished.find(name);
  const body = await checkedBody(file?.bytes, kernels);
  return file && body && { ...file, bytes: body };
}

/**
 * @param body one buffer, or several that are stored one after the other
 * @returns false if the disk is full: the next run measures again
 */
export async function keepChecked(
  name: string,
  body: Uint8Array | readonly Uint8Array[],
  { finished }: FinishedPorts,
): Promise<boolean> {
  return await finished.keep(name, addChecksum([body].flat())).then(
    () => true,
    () => false,
  );
}

/** A file without a digest counts as missing. */
export function dropChecked(name: string, { finished }: FinishedPorts): Promise<void> {
  return finished.keep(name, new Uint8Array(0));
}

export function isMatrixEvent(event: RunEvent): event is MatrixEvent {
  return event.type === 'coverage' || event.type === 'perplexity';
}
