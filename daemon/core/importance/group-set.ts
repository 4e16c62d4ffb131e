/**
 * The set of chunk groups that a partial sum covers.
 *
 *   group indexes ──▶ GroupSet (ranges) ──▶ encodeGroups ──▶ integers, for digests
 *
 * Peers finish groups mostly in order, so ranges are few where indexes are thousands. A set has one
 * representation and one encoding: equal sets have equal digests.
 */

import { assert } from '../../util/assert.ts';

/** The groups [first, end). */
interface GroupRange {
  readonly first: number;
  readonly end: number;
}

/** Ascending ranges that neither overlap nor touch. */
export type GroupSet = readonly GroupRange[];

// A million groups are sixteen million chunks; of 512 tokens each, more text than was ever used.
const GROUPS_MAX: number = 2 ** 20;

/** The set of these indexes, in any order, repeated or not. */
export function groupSet(indexes: Iterable<number>): GroupSet {
  const ranges: { first: number; end: number }[] = [];
  for (const index of [...new Set(indexes)].sort((a, b) => a - b)) {
    assert(Number.isInteger(index) && index >= 0 && index < GROUPS_MAX, `${index} is no group`);
    const last = ranges.at(-1);
    if (last?.end === index) last.end++;
    else ranges.push({ first: index, end: index + 1 });
  }
  return ranges;
}

/** The indexes of a set, ascending. */
export function* groupsOf(set: GroupSet): Generator<number> {
  for (const { first, end } of set) {
    for (let group = first; group < end; group++) yield group;
  }
}

/** How many groups a set has. */
export function groupCount(set: GroupSet): number {
  return set.reduce((count, { first, end }) => count + end - first, 0);
}

export function unionOf(a: GroupSet, b: GroupSet): GroupSet {
  const union: { first: number; end: number }[] = [];
  for (const { first, end } of [...a, ...b].sort((one, two) => one.first - two.first)) {
    const last = union.at(-1);
    if (last !== undefined && first <= last.end) last.end = Math.max(last.end, end);
    else union.push({ first, end });
  }
  return union;
}

/** The groups of `a` that are not in `b`. */
export function differenceOf(a: GroupSet, b: GroupSet): GroupSet {
  let next = 0;
  return a.flatMap((range) => {
    // Runs of b that end before this one of a starts are of no use to later ones either.
    while ((b[next]?.end ?? GROUPS_MAX) <= range.first && next < b.length) next++;
    return cutRange(range, b, next);
  });
}

/** The part of a range that the ranges of `b` from `start` on do not cover. */
function cutRange({ first, end }: GroupRange, b: GroupSet, start: number): GroupRange[] {
  const left: GroupRange[] = [];
  let at = first;
  for (let i = start; i < b.length; i++) {
    const cut = b[i];
    if (cut === undefined || cut.first >= end) break;
    if (cut.first > at) left.push({ first: at, end: cut.first });
    at = Math.max(at, cut.end);
  }
  if (at < end) left.push({ first: at, end });
  return left;
}

/** Whether they have no group in common. */
export function areDisjoint(a: GroupSet, b: GroupSet): boolean {
  return groupCount(differenceOf(a, b)) === groupCount(a);
}

/**
 * The gap before each range (from 0 or from the end of the range before it), then its length: every
 * such list of numbers means one set, and every set has one.
 */
export function encodeGroups(set: GroupSet): number[] {
  let end = 0;
  return set.flatMap((range) => {
    const pair = [range.first - end, range.end - range.first];
    end = range.end;
    return pair;
  });
}
