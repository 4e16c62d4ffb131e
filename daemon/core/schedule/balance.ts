/**
 * Divides work between machines so that it ends soonest, and says when that is.
 *
 *   loads that peers have + a load to divide ──▶ the least time in which no processor or link is overloaded
 *
 * The coordinator's processor also serves the workers, and they all share its link. Read next: placement.ts.
 */

import {
  addLoad,
  isWorthSending,
  type Load,
  linkSeconds,
  noLoad,
  type PeerOffer,
  peerSeconds,
  roundTripSeconds,
  servingSeconds,
  sharedLink,
} from './task-costs.ts';
import type { LinkSpeed } from './transfer-time.ts';

export interface Taker {
  /** With a speed above 0. */
  readonly offer: PeerOffer;
  /** Its tasks so far. */
  readonly load: Load;
  /** The largest part of the divided load that its disk has space for. */
  readonly partMax: number;
}

/** Why workers get no work. */
export type Limit = 'processor' | 'link' | 'size';

export const limitTexts: Readonly<Record<Limit, string>> = {
  processor: 'the coordinator computes these types faster than it can send the weights away',
  link: 'the network is too slow for the weights to reach another machine in time',
  size: 'there is too little work, or they are too slow, to shorten it',
};

export interface Balance {
  /** Infinite if the disks have no space for the load. */
  readonly seconds: number;
  /** Of the divided load, for each taker. */
  readonly parts: readonly number[];
  readonly limit?: Limit;
}

// Less is within the error of the model.
const GAIN_MIN = 0.05;
// Longer than any run, and enough halvings for an error far below a millisecond.
const SECONDS_MAX = 1e9;
const HALVINGS = 60;

/** @param isLinkShared false if the workers' inputs do not come from the coordinator */
export function balance(takers: readonly Taker[], load: Load, isLinkShared = true): Balance {
  const local = takers.find(({ offer }) => offer.isLocal);
  const speed = local?.offer.speed ?? 0;
  const link = isLinkShared ? sharedLink(takers.map(({ offer }) => offer)) : undefined;
  const isUseful = ({ offer }: Taker): boolean =>
    offer.isLocal || !isLinkShared || isWorthSending(local?.offer, offer, load);
  const among = (isIn: (taker: Taker) => boolean): Balance => {
    const open = takers.map((taker) => (isIn(taker) ? taker : { ...taker, partMax: 0 }));
    const sum = (parts: readonly number[] = []): number => parts.reduce((a, b) => a + b, 0);
    const wanted = load.tasks === 0 ? 0 : 1;
    const partsBy = (seconds: number) =>
      partsWithin(seconds, open, load, link, isLinkShared ? speed : 0);
    const seconds = leastSeconds((within) => sum(partsBy(within) ?? [-1]) >= wanted);
    const parts = partsBy(Math.min(seconds, SECONDS_MAX)) ?? open.map(() => 0);
    return { seconds, parts: parts.map((part) => part / (sum(parts) || 1)) };
  };
  const together = among(isUseful);
  if (local === undefined || takers.length === 1 || load.tasks === 0) return together;
  const alone = among((taker) => taker === local);
  if (together.seconds <= (1 - GAIN_MIN) * alone.seconds) return together;
  const isLinkBound = GAIN_MIN * linkSeconds(link, load) > alone.seconds / 2;
  const hasUseful = takers.some((taker) => taker !== local && isUseful(taker));
  return { ...alone, limit: isLinkBound ? 'link' : hasUseful ? 'size' : 'processor' };
}

/** The least seconds for which `isEnough` holds. */
export function leastSeconds(isEnough: (seconds: number) => boolean): number {
  if (isEnough(0)) return 0;
  if (!isEnough(SECONDS_MAX)) return Number.POSITIVE_INFINITY;
  let [early, late] = [0, SECONDS_MAX];
  for (let step = 0; step < HALVINGS; step++) {
    const middle = (early + late) / 2;
    if (isEnough(middle)) late = middle;
    else early = middle;
  }
  return late;
}

/** The most that each taker can add in this time; undefined if their own loads take longer. */
function partsWithin(
  seconds: number,
  takers: readonly Taker[],
  load: Load,
  link: LinkSpeed | undefined,
  localSpeed: number,
): number[] | undefined {
  const workers = takers.filter(({ offer }) => !offer.isLocal);
  const carried = workers.reduce((sum, taker) => addLoad(sum, taker.load), noLoad());
  let localLeft = seconds;
  for (const { offer, load: own } of takers) {
    if (peerSeconds(offer, own) > seconds) return undefined;
    localLeft -= offer.isLocal ? peerSeconds(offer, own) : servingSeconds(localSpeed, offer, own);
  }
  const linkLeft = seconds - linkSeconds(link, carried);
  if (localLeft < 0 || linkLeft < 0) return undefined;
  if (load.tasks === 0) return takers.map(() => 0);
  const parts = takers.map(({ offer, load: own, partMax }) => {
    // A worker computes nothing while its first task and its last are on their way.
    const idle = roundTripSeconds(offer.link, load) / load.tasks;
    const left = Math.max(0, seconds - idle - peerSeconds(offer, own));
    return offer.isLocal ? 0 : Math.min(partMax, left / peerSeconds(offer, load));
  });
  let [sent, serving] = [0, 0];
  for (const [at, { offer }] of takers.entries()) {
    sent += (parts[at] ?? 0) * linkSeconds(link, load);
    serving += (parts[at] ?? 0) * servingSeconds(localSpeed, offer, load);
  }
  const scale = Math.min(1, sent > 0 ? linkLeft / sent : 1, serving > 0 ? localLeft / serving : 1);
  return takers.map(({ offer }, at) =>
    offer.isLocal
      ? Math.max(0, localLeft - scale * serving) / peerSeconds(offer, load)
      : scale * (parts[at] ?? 0),
  );
}
