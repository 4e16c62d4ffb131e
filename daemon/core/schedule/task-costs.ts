/**
 * Models what a task costs the machine that runs it, the coordinator, and the link between them.
 *
 *   Task ──▶ Load (work, bytes sent, bytes returned) ──▶ seconds on a peer ──▶ placement.ts, backlog.ts
 *
 * Work is counted in the unit in which machines report their speed: source bytes quantized to Q4_K.
 */

import type { BlockTypeName } from '../gguf/block-types.ts';
import { squareBytes } from '../importance/gram.ts';
import { type Extent, gramSpanOf, type Task } from '../plan/plan.ts';
import type { LinkSpeed } from './transfer-time.ts';

export type PeerId = string;

/** What a peer offers to a run. */
export interface PeerOffer {
  readonly peer: PeerId;
  /** Leases that it may hold at a time, and the memory that they may take together. */
  readonly leasesMax: number;
  readonly memoryBytes: number;
  /** It gets new leases only when it has room for this many, so that they share a message. Default: 1. */
  readonly leaseBatch?: number;
  /** Work per second of its CPU; with 0 it gets only tasks that read no source. */
  readonly speed: number;
  /** Work per second of its graphics cards, which then do all its refining. */
  readonly refiningSpeed?: number | undefined;
  /** Source bytes it has space for; a peer that reads SOURCE itself needs none. */
  readonly diskBytes: number;
  /** Whether it is the coordinator, which reads SOURCE: only that can make tensors without a source. */
  readonly isLocal: boolean;
  /** Its link to the coordinator; without one, transfers cost nothing. */
  readonly link?: LinkSpeed;
}

/** Some tasks on one peer. */
export interface Load {
  tasks: number;
  work: number;
  /** The part of the work that a graphics card can do. */
  refining: number;
  /** From the coordinator to the peer, and back; 0 for the coordinator's own tasks. */
  sentBytes: number;
  returnedBytes: number;
}

// Work per byte of BF16, as `build/kernels/bench` shows it, without and with importance. Others take about 0.4.
const TYPE_WORK: Partial<Record<BlockTypeName, readonly [number, number]>> = {
  ...{ Q4_0: [0.3, 0.7], Q5_0: [0.3, 0.8], Q4_1: [0.3, 1.7], Q5_1: [0.3, 1.7] },
  ...{ Q2_K: [0.8, 1.6], Q3_K: [0.4, 0.7], Q4_K: [1, 1.7], Q5_K: [1, 1.8], Q6_K: [0.7, 0.8] },
  ...{ IQ1_S: [3, 3], IQ1_M: [5, 5], IQ2_XXS: [10, 10], IQ2_XS: [16, 16], IQ2_S: [9, 9] },
  ...{ IQ3_XXS: [14, 14], IQ3_S: [8, 9], IQ4_NL: [0.9, 0.9], IQ4_XS: [1, 1] },
};
const OTHER_WORK = 0.4;
// Refining adds this much, and more for each Gram matrix entry of a column.
const REFINING_WORK = 8;
const GRAM_ENTRY_WORK = 0.004;
// Reading a source byte, and writing and verifying its blocks; and the bookkeeping of a task.
const FILE_WORK = 0.4;
const TASK_WORK = 200_000;
// Hashing, encrypting and copying a byte at its sender and at its receiver: docs/internals/costs.md.
const SENDING_WORK = 2;
const RECEIVING_WORK = 2.5;
// The same for weights and activations, which also interrupt a pass.
const PASS_MOVING_WORK = 3;
// A task's pull and its share of a lease cost as much as sending this many bytes.
const LEASE_BYTES = 300_000;
// The model is rough, so the coordinator gives work away only if that clearly saves it time.
const SENDING_SHARE_MAX = 0.7;

/** The share of a card's work that the CPU still does: to read, copy and hash it, and to repeat a sample. */
export const HOST_SHARE = 0.05;

/** The work of quantizing one weight, in a row of this many columns. */
export function weightWork(
  { type, isRefined }: Pick<Extent, 'type' | 'isRefined'>,
  columns: number,
  hasImportance: boolean,
  gramSpan?: number,
): number {
  const refining = REFINING_WORK + (GRAM_ENTRY_WORK * squareBytes(columns, gramSpan)) / 2 / columns;
  return (
    2 * ((TYPE_WORK[type]?.[hasImportance ? 1 : 0] ?? OTHER_WORK) + (isRefined ? refining : 0))
  );
}

export function taskWork(task: Task): number {
  return TASK_WORK + FILE_WORK * task.group.sourceBytes + extentsWork(task, () => true);
}

/** The share of the task's work that goes into refined blocks. */
export function refiningShare(task: Task): number {
  if (task.moments === undefined) return 0;
  return extentsWork(task, ({ isRefined }) => isRefined === true) / taskWork(task);
}

function extentsWork(task: Task, counts: (extent: Extent) => boolean): number {
  const { group, columns, extents, importance } = task;
  let work = 0;
  for (const extent of extents)
    if (counts(extent))
      work += weightWork(extent, columns, importance !== undefined, gramSpanOf(task));
  return work * group.rows * columns;
}

export function noLoad(): Load {
  return { tasks: 0, work: 0, refining: 0, sentBytes: 0, returnedBytes: 0 };
}

export function addLoad(sum: Load, load: Load, times = 1): Load {
  sum.tasks += times * load.tasks;
  sum.work += times * load.work;
  sum.refining += times * load.refining;
  sum.sentBytes += times * load.sentBytes;
  sum.returnedBytes += times * load.returnedBytes;
  return sum;
}

/** The load of a task on a worker. @param hasInputs whether it needs nothing from the coordinator */
export function loadOf(task: Task, work: number, hasInputs: boolean): Load {
  const { group, columns, moments, memoryBytes } = task;
  const inputBytes = group.sourceBytes + (moments ? squareBytes(columns, moments.span) : 0);
  const returnedBytes = memoryBytes - group.sourceBytes;
  const refining = work * refiningShare(task);
  return { tasks: 1, work, refining, sentBytes: hasInputs ? 0 : inputBytes, returnedBytes };
}

/** The load of these tasks on a worker that has their inputs. */
export function totalLoad(tasks: readonly Task[], workOf = taskWork): Load {
  return tasks.reduce((sum, task) => addLoad(sum, loadOf(task, workOf(task), true)), noLoad());
}

/** Processor seconds of a machine for the bytes that it moves over a link. */
function movingSeconds(
  speed: number,
  link: LinkSpeed | undefined,
  { tasks }: Load,
  [sending, receiving]: readonly [number, number],
): number {
  if (link === undefined || speed === 0) return 0;
  // The link speed includes the CPU overhead.
  const least = 1 / Math.max(link.toBytesPerSecond, link.fromBytesPerSecond);
  return (
    (sending + tasks * LEASE_BYTES) * Math.min(least, SENDING_WORK / speed) +
    receiving * Math.min(least, RECEIVING_WORK / speed)
  );
}

/** Processor seconds for each byte that a machine of this speed sends or receives during a pass. */
export function byteSeconds(speed: number): number {
  return speed === 0 ? 0 : PASS_MOVING_WORK / speed;
}

/** Seconds for which a worker's load keeps the coordinator from computing. */
export function servingSeconds(localSpeed: number, { link }: PeerOffer, load: Load): number {
  return movingSeconds(localSpeed, link, load, [load.sentBytes, load.returnedBytes]);
}

/** Seconds that a peer takes for a load, if it has its link to itself. Its devices and its link work at the same time. */
export function peerSeconds(
  offer: Pick<PeerOffer, 'speed' | 'refiningSpeed' | 'link'>,
  load: Load,
): number {
  if (load.tasks === 0) return 0;
  const { speed, refiningSpeed, link } = offer;
  const { work, sentBytes, returnedBytes } = load;
  const onCards = refiningSpeed === undefined ? 0 : load.refining;
  const moving = movingSeconds(speed, link, load, [returnedBytes, sentBytes]);
  const ofCpu = (work - (1 - HOST_SHARE) * onCards) / speed + moving;
  return Math.max(ofCpu, onCards / (refiningSpeed ?? 1), linkSeconds(link, load));
}

export function linkSeconds(link: LinkSpeed | undefined, load: Load): number {
  if (link === undefined) return 0;
  return Math.max(
    load.sentBytes / link.toBytesPerSecond,
    load.returnedBytes / link.fromBytesPerSecond,
  );
}

/** Seconds that a task is on its way, there and back. */
export function roundTripSeconds(link: LinkSpeed | undefined, load: Load): number {
  if (link === undefined) return 0;
  return load.sentBytes / link.toBytesPerSecond + load.returnedBytes / link.fromBytesPerSecond;
}

/** Whether the coordinator saves time if `worker` takes this load. */
export function isWorthSending(
  local: PeerOffer | undefined,
  worker: PeerOffer,
  load: Load,
): boolean {
  if (local === undefined) return true;
  return servingSeconds(local.speed, worker, load) <= SENDING_SHARE_MAX * peerSeconds(local, load);
}

/** The coordinator's own link, which all workers share: as fast as the fastest of theirs has shown. */
export function sharedLink(offers: readonly PeerOffer[]): LinkSpeed | undefined {
  const links = offers.flatMap(({ link }) => link ?? []);
  if (links.length === 0) return undefined;
  return {
    toBytesPerSecond: Math.max(...links.map((link) => link.toBytesPerSecond)),
    fromBytesPerSecond: Math.max(...links.map((link) => link.fromBytesPerSecond)),
  };
}
