/**
 * Arranges all chunks of a run as one text, so that a single pass through the source serves them.
 *
 *   scoring text, calibration ──▶ arrangeText ──▶ scored chunks, held-out chunks, training chunks
 */

import { FaultError } from '../../../proto/fault.ts';
import type { Calibration } from '../calibration/chunks.ts';
import { digestFields, type Sha256 } from '../ids/unit-id.ts';
import { tuneFaults } from './faults.ts';

/** Of every step, on any cluster. */
export const BATCH_CHUNKS = 2;
const HELD_OUT_CHUNKS = 4;
// Three of them are held out: a standard error needs some tokens.
const CHUNKS_MIN = 12;
const HELD_OUT_SHARE_MAX = 1 / 4;
const GOLDEN_SHARE = 0.618;

export interface TuningText {
  readonly calibration: Calibration;
  /** Numbers of its chunks. */
  readonly scored: readonly number[];
  readonly heldOut: readonly number[];
  readonly training: readonly number[];
}

/** With this many, no chunk is trained on twice. */
export function chunksWanted(steps: number): number {
  return Math.max(HELD_OUT_CHUNKS / HELD_OUT_SHARE_MAX, HELD_OUT_CHUNKS + BATCH_CHUNKS * steps);
}

/** @throws FaultError QD-5322 */
export function arrangeText(
  own: Calibration,
  scoring: Calibration | undefined,
  steps: number,
  sha256: Sha256,
): TuningText {
  const { length } = own.chunks;
  if (length < CHUNKS_MIN) {
    const why = `it has ${length} chunks of ${own.chunkTokens} tokens, and ${CHUNKS_MIN} are needed`;
    throw new FaultError(tuneFaults.textTooShort, { why });
  }
  const scored = scoring?.chunks ?? [];
  const heldOut = Math.min(HELD_OUT_CHUNKS, Math.floor(HELD_OUT_SHARE_MAX * length));
  const used = spread(own.chunks).slice(0, heldOut + BATCH_CHUNKS * steps);
  const chunks = [...scored, ...used];
  const digest = digestFields(sha256, ['tune', own.digest, used.length, scoring?.digest ?? '']);
  const numbers = [...chunks.keys()];
  return {
    calibration: { ...own, chunks, digest },
    scored: numbers.slice(0, scored.length),
    heldOut: numbers.slice(scored.length, scored.length + heldOut),
    training: numbers.slice(scored.length + heldOut),
  };
}

/** A short text is repeated. */
export function batchOf({ training }: TuningText, step: number): number[] {
  return Array.from(
    { length: BATCH_CHUNKS },
    (_, at) => training[(step * BATCH_CHUNKS + at) % training.length] ?? 0,
  );
}

/** An order in which any few neighbours come from all parts of the list. */
function spread<Item>(items: readonly Item[]): Item[] {
  const divisor = (a: number, b: number): number => (b === 0 ? a : divisor(b, a % b));
  let stride = Math.floor(GOLDEN_SHARE * items.length);
  while (divisor(stride, items.length) !== 1) stride++;
  return items.map((first, at) => items[(at * stride) % items.length] ?? first);
}
