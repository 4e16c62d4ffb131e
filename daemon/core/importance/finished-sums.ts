/**
 * The sums of a complete layer whose Gram matrices stay at its home.
 *
 *   the sums without Gram matrices, then the SHA-256 of each finished one; zeros if no token has reached it
 */

import { joinBytes } from '../../../proto/encoding/bytes.ts';
import type { LockedGram } from '../../../proto/formats/lockfile.ts';
import { DIGEST_BYTES } from '../../../proto/peer/peer-messages.ts';
import type { Statistic } from '../models/forward.ts';
import { gramEntry, withoutGram } from './gram.ts';
import { checkSums, gramOffset } from './statistics.ts';

const NO_DIGEST = '0'.repeat(2 * DIGEST_BYTES);

export function finishedSumsBytes(statistics: readonly Statistic[]): number {
  const matrices = statistics.reduce((sum, { moments }) => sum + (moments?.matrices ?? 0), 0);
  return gramOffset(statistics) + DIGEST_BYTES * matrices;
}

export function encodeFinishedSums(
  statistics: readonly Statistic[],
  sums: Uint8Array,
  entries: readonly LockedGram[],
): Uint8Array {
  const digests = entries
    .flatMap((entry) => entry.digests)
    .map((one) => Uint8Array.fromHex(one ?? NO_DIGEST));
  return joinBytes([sums.subarray(0, gramOffset(statistics)), ...digests]);
}

/** @throws FaultError badSums */
export function checkFinishedSums(statistics: readonly Statistic[], bytes: Uint8Array): void {
  const digestsBytes = finishedSumsBytes(statistics) - gramOffset(statistics);
  checkSums(withoutGram(statistics), bytes.subarray(0, Math.max(0, bytes.length - digestsBytes)));
}

export function readGramEntries(statistics: readonly Statistic[], bytes: Uint8Array): LockedGram[] {
  let end = gramOffset(statistics);
  const readDigest = (): string | null => {
    end += DIGEST_BYTES;
    const digest = bytes.subarray(end - DIGEST_BYTES, end).toHex();
    return digest === NO_DIGEST ? null : digest;
  };
  return statistics.flatMap((statistic) => {
    const length = statistic.moments?.matrices ?? 0;
    return length > 0
      ? { ...gramEntry(statistic), digests: Array.from({ length }, readDigest) }
      : [];
  });
}
