/**
 * Merges partial sums, the statistics of one layer over some groups of chunks.
 *
 *   LayerSums of any peers, in any order ──▶ addIntegerSums ──▶ the sums of all groups
 *
 * Sums are integers, so merging is adding, and only disjoint sets of groups may be added.
 * roles/sums/sums-store.ts tracks who has which groups.
 */

import { FaultError } from '../../../proto/fault.ts';
import { assert } from '../../util/assert.ts';
import { CONTRACT, digestFields, type Sha256 } from '../ids/unit-id.ts';
import type { Statistic } from '../models/forward.ts';
import { importanceFaults } from './faults.ts';
import { addFixed } from './fixed-point.ts';
import { encodeGroups, type GroupSet } from './group-set.ts';
import { COUNT_BYTES, countsOffset, gramOffset, placeOfSum } from './statistics.ts';

/** The statistics of one layer over a set of groups. */
export interface LayerSums {
  readonly layer: number;
  readonly groups: GroupSet;
  /** In the layout of statistics.ts. */
  readonly bytes: Uint8Array;
}

/**
 * The digest by which a blob of sums is announced and pulled.
 * @param bytesDigest SHA-256 of its bytes, which the caller hashes on other threads
 */
export function sumsDigest(
  sha256: Sha256,
  { layer, groups }: Pick<LayerSums, 'layer' | 'groups'>,
  bytesDigest: Uint8Array,
): Uint8Array {
  return digestFields(sha256, [CONTRACT, 'sums', layer, ...encodeGroups(groups), bytesDigest]);
}

/** Adds sums and counts in place, and leaves Gram matrices to the kernels. @throws FaultError sumsOverflow */
export function addIntegerSums(
  statistics: readonly Statistic[],
  into: Uint8Array,
  added: Uint8Array,
): void {
  assert(into.length === added.length, 'sums of one layer have one size');
  const end = countsOffset(statistics);
  const overflow = addFixed(into.subarray(0, end), added.subarray(0, end));
  if (overflow !== undefined) {
    throw new FaultError(importanceFaults.sumsOverflow, placeOfSum(statistics, overflow));
  }
  const gram = gramOffset(statistics);
  addCounts(into.subarray(end, gram), added.subarray(end, gram));
}

function addCounts(into: Uint8Array, added: Uint8Array): void {
  const a = new DataView(into.buffer, into.byteOffset, into.byteLength);
  const b = new DataView(added.buffer, added.byteOffset, added.byteLength);
  for (let at = 0; at < into.length; at += COUNT_BYTES) {
    const count = a.getBigUint64(at, true) + b.getBigUint64(at, true);
    assert(count < 2n ** 64n, 'counts of all groups are below 2^64 together');
    a.setBigUint64(at, count, true);
  }
}
