/**
 * Caches a computed imatrix in one file, for the next run with the same inputs.
 *
 *   ImportanceMatrix + events about it ──▶ encodeFinished ──▶ bytes ──▶ decodeFinished
 *
 * Its numbers are those of the measurement, 4 bytes each where the sums that they come from have 16. Texts are
 * not named: the same ones may have other names in the next run. Read next: roles/sums/finished-matrices.ts.
 */

import type { RunEvent } from '../../../proto/events/events.ts';
import type { Comparison } from '../../../proto/reports/guests.ts';
import type { ImportanceMatrix, MatrixEntry } from './importance-matrix.ts';
import { numberBytes, readNumbers } from './weights.ts';

/** The events of a measurement that a release writes into its card. */
export type MatrixEvent = Extract<RunEvent, { type: 'coverage' | 'perplexity' }>;

export interface FinishedMatrix {
  readonly matrix: Omit<ImportanceMatrix, 'datasets'>;
  readonly events: readonly MatrixEvent[];
  /** Guests' attestations of its sums, kept because a guest may be banned later. */
  readonly offloaded?: readonly Comparison[] | undefined;
}

/** Stored as JSON, so its keys must not be renamed. */
interface Head extends Omit<FinishedMatrix['matrix'], 'entries'> {
  readonly told: FinishedMatrix['events'];
  readonly lent: FinishedMatrix['offloaded'];
  readonly entries: readonly (Omit<MatrixEntry, 'sums' | 'signed'> & {
    readonly isSigned?: true;
  })[];
}

const LENGTH_BYTES = 4;

/** @returns consecutive parts, most of which are views of the matrix */
export function encodeFinished({ matrix, events, offloaded }: FinishedMatrix): Uint8Array[] {
  const { entries, chunkCount, chunkSize } = matrix;
  const heads = entries.map(
    ({ sums, signed, ...head }) => ({ ...head, isSigned: signed && true }) as const,
  );
  const numbers = entries.flatMap(({ sums, signed }) => (signed ? [sums, signed] : [sums]));
  const head: Head = { chunkCount, chunkSize, told: events, lent: offloaded, entries: heads };
  const text = new TextEncoder().encode(JSON.stringify(head));
  const length = new Uint8Array(LENGTH_BYTES);
  new DataView(length.buffer).setUint32(0, text.length, true);
  return [length, text, ...numbers.map(numberBytes)];
}

/** @param bytes that were encoded here; the reader has compared their digest */
export function decodeFinished(bytes: Uint8Array): FinishedMatrix {
  const end = LENGTH_BYTES + new DataView(bytes.buffer, bytes.byteOffset).getUint32(0, true);
  const text = new TextDecoder().decode(bytes.subarray(LENGTH_BYTES, end));
  const { entries: heads, told, lent, ...rest }: Head = JSON.parse(text);
  let at = end;
  const entries = heads.map(({ isSigned, ...head }) => {
    const next = (): Float32Array => {
      const start = at;
      at += Float32Array.BYTES_PER_ELEMENT * head.columns * head.matrices;
      return readNumbers(bytes.subarray(start, at));
    };
    return { ...head, sums: next(), ...(isSigned && { signed: next() }) };
  });
  return { matrix: { ...rest, entries }, events: told, offloaded: lent };
}
