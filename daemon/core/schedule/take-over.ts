/**
 * Finds work for a peer whose queue is empty: a task that it would finish clearly sooner than its owner.
 *
 *   seconds left of each peer (backlog.ts) ──▶ the last task of the latest one, or else a copy of a late lease
 */

import type { Backlog } from './backlog.ts';
import { PINNED_GAIN_MIN, type TaskInputs } from './placement.ts';
import { addLoad, isWorthSending, linkSeconds, noLoad, sharedLink } from './task-costs.ts';

/** Tight if a task costs much more away from its home, which has its Gram matrix or needs its blocks. */
export type Pinning = 'loose' | 'tight';

interface Stage {
  readonly pinning: Pinning;
  readonly peers: readonly Backlog[];
  readonly inputs: TaskInputs;
  /** Leases of each task. */
  readonly holders: Uint8Array;
  readonly isWanted: (task: number) => boolean;
  readonly startMs: number;
  readonly nowMs: number;
}

// The seconds that a move must gain. Smaller delays come from a machine's other work, and pass.
const MOVE_SECONDS = 0.5;
const PINNED_SECONDS = 2;
// Weights that cross the network a second time must gain far more.
const RESEND_SECONDS = 8;
const RESEND_GAIN_MIN = 0.4;
// A lease is repeated if its holder needs this many times as long. A third copy gains nothing over the second.
const REPEAT_TIMES = 3;
const HOLDERS_MAX = 2;
// Peers that were left out join in only if the others are this many times slower than the placement assumed.
const SPARE_SLOWNESS = 3;

export function takeOver(idle: Backlog, stage: Stage): number | undefined {
  if (idle.offer.speed === 0) return undefined;
  const { peers, nowMs } = stage;
  const owners = peers
    .filter((peer) => peer !== idle && peer.load.tasks > 0)
    .filter((peer) => !idle.isSpare || peer.slowness(nowMs) >= SPARE_SLOWNESS)
    .map((peer) => ({ peer, left: peer.secondsLeft(nowMs) }))
    .filter(({ left }) => left > MOVE_SECONDS)
    .sort((a, b) => b.left - a.left);
  for (const find of [queuedTask, leasedTask]) {
    for (const { peer } of owners) {
      const task = find(idle, peer, stage);
      if (task !== undefined) return task;
    }
  }
  return undefined;
}

function queuedTask(idle: Backlog, owner: Backlog, stage: Stage): number | undefined {
  while (owner.last !== undefined && !stage.isWanted(owner.last)) owner.unqueue(owner.last);
  const task = owner.last;
  if (task === undefined) return undefined;
  const left = owner.secondsLeft(stage.nowMs);
  const gain = left - finishSeconds(idle, owner, task, stage);
  return gain > leastGain(idle, owner, task, left, stage) ? task : undefined;
}

function leasedTask(idle: Backlog, owner: Backlog, stage: Stage): number | undefined {
  const left = owner.leasedSeconds(stage.nowMs);
  if (left <= PINNED_SECONDS) return undefined;
  return [...owner.leased.keys()].find((task) => {
    if (idle.leased.has(task) || (stage.holders[task] ?? 0) >= HOLDERS_MAX) return false;
    // A task's extents can all be stored before its lease ends.
    if (!stage.isWanted(task)) return false;
    const seconds = finishSeconds(idle, owner, task, stage);
    const least = Math.max(
      needsSource(idle, task, stage) ? RESEND_SECONDS : PINNED_SECONDS,
      stage.pinning === 'tight' ? leastGain(idle, owner, task, left, stage) : 0,
    );
    return left > REPEAT_TIMES * seconds && left - seconds > least;
  });
}

function needsSource({ offer }: Backlog, task: number, { inputs }: Stage): boolean {
  return (!offer.isLocal || inputs.workersDownload) && !inputs.has(offer.peer, task);
}

/** When `idle` would have answered the task; infinite if it cannot, or would hold up the coordinator. */
function finishSeconds(idle: Backlog, owner: Backlog, task: number, stage: Stage): number {
  const { peers, inputs, nowMs } = stage;
  const { offer } = idle;
  const load = inputs.loadOn(offer, task);
  const isTooLarge =
    needsSource(idle, task, stage) && inputs.sourceBytes(task) > inputs.spaceOf(offer);
  if (!inputs.hasSource(task) || isTooLarge) return Number.POSITIVE_INFINITY;
  const seconds = idle.secondsWith(load, nowMs);
  if (offer.isLocal || inputs.workersDownload) return seconds;
  // Between two workers the coordinator's part stays the same, but its link may be what delays the owner.
  if (owner.offer.isLocal && !isWorthSending(owner.offer, offer, load))
    return Number.POSITIVE_INFINITY;
  const carried = peers.reduce((sum, peer) => addLoad(sum, peer.load), addLoad(noLoad(), load));
  return Math.max(seconds, linkSeconds(sharedLink(peers.map((peer) => peer.offer)), carried));
}

/** The seconds by which `idle` must be sooner than the owner, which has `left` seconds to go. */
function leastGain(
  idle: Backlog,
  owner: Backlog,
  task: number,
  left: number,
  stage: Stage,
): number {
  const { inputs, nowMs, startMs } = stage;
  const isPinned = inputs.isPinned && !inputs.isHome(idle.offer.peer, task);
  if (!isPinned) return MOVE_SECONDS;
  const whole = (nowMs - startMs) / 1000 + left;
  const isResent =
    needsSource(idle, task, stage) && inputs.has(owner.offer.peer, task) && !owner.offer.isLocal;
  return isResent || stage.pinning === 'tight'
    ? Math.max(RESEND_SECONDS, RESEND_GAIN_MIN * whole)
    : Math.max(PINNED_SECONDS, PINNED_GAIN_MIN * whole);
}
