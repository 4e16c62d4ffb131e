/**
 * Collects what machines offer to a run, and the share of the plan that each would get.
 *
 *   Hello, Standing, settings ──▶ Devices ──▶ PeerOffer ──▶ schedule.ts      Plan + offers ──▶ PlannedShare, for the user
 */

import type { GraphicsCard } from '../../../proto/peer/peer-messages.ts';
import { ROW_GROUP_BYTES_MAX } from '../../core/models/row-groups.ts';
import type { Plan } from '../../core/plan/plan.ts';
import {
  type Cpu,
  countLeases,
  type Devices,
  refiningSpeed,
  withoutCards,
} from '../../core/schedule/devices.ts';
import { type PeerOffer, Schedule } from '../../core/schedule/schedule.ts';
import type { GpuWorkKind } from '../../ports/gpu.ts';
import type { ConnectedPeer } from '../../ports/index.ts';

/** What this machine offers to its own run. */
export interface Offer extends Cpu {
  readonly memoryBytes: number;
  /** Undefined if it uses none. */
  readonly cards?: OwnCards | undefined;
}

export interface OwnCards {
  /** A card has no speeds until it has been timed. */
  list(): readonly GraphicsCard[];
  /** The first call for each kind of work takes seconds. */
  time(kind: GpuWorkKind): Promise<void>;
}

export interface PlannedShare {
  readonly name: string;
  readonly tasks: number;
  readonly sourceBytes: number;
}

/** The coordinator's name for itself in its reports. */
export const LOCAL_PEER = 'local';

// Eight experts of a small model have as many bytes as one large task.
const SOLO_BATCH_TASKS = 8;

/** Of this machine, or of a connected one. */
export function devicesOf(machine: Offer | ConnectedPeer): Devices {
  if ('hello' in machine) return { cpu: machine.hello, cards: machine.cards?.() ?? [] };
  return { cpu: machine, cards: machine.cards?.list() ?? [] };
}

export function isRefining({ tasks }: Pick<Plan, 'tasks'>): boolean {
  return tasks.some(({ moments }) => moments !== undefined);
}

function capacityFor(plan: Pick<Plan, 'tasks'>, all: Devices, isLocal: boolean) {
  const devices = all.cards.length > 0 && isRefining(plan) ? all : withoutCards(all);
  const speeds = { speed: devices.cpu.bytesPerSecond, refiningSpeed: refiningSpeed(devices) };
  return { ...countLeases(devices, isLocal), ...speeds, isLocal };
}

export function localOffer(offer: Offer, plan: Pick<Plan, 'tasks'>): PeerOffer {
  return {
    ...capacityFor(plan, devicesOf(offer), true),
    peer: LOCAL_PEER,
    memoryBytes: offer.memoryBytes,
    diskBytes: Number.MAX_SAFE_INTEGER,
  };
}

/**
 * Without a cluster no other machine waits for a task, so small ones start in batches, which cost the main thread
 * less. They share the memory that large tasks would take.
 */
export function soloOffer(offer: Offer, plan: Pick<Plan, 'tasks'>): PeerOffer {
  const single = localOffer(offer, plan);
  const largest = plan.tasks.reduce((most, task) => Math.max(most, task.memoryBytes), 0);
  const memoryBytes = single.leasesMax * Math.max(largest, ROW_GROUP_BYTES_MAX);
  return {
    ...single,
    leaseBatch: SOLO_BATCH_TASKS,
    leasesMax: single.leasesMax + 2 * SOLO_BATCH_TASKS,
    memoryBytes: Math.min(single.memoryBytes, memoryBytes),
  };
}

/** @param outputBytes that outputs take of its disk */
export function offerOf(
  connected: ConnectedPeer,
  plan: Pick<Plan, 'tasks'>,
  outputBytes = 0,
): PeerOffer {
  const { peer, hello, link } = connected;
  return {
    ...capacityFor(plan, devicesOf(connected), false),
    peer,
    memoryBytes: hello.ramBytes,
    link: link(),
    diskBytes: Math.max(0, hello.diskBytes - outputBytes),
  };
}

/** Whether the machine accepts leases. */
export function isWorking({ hello }: ConnectedPeer): boolean {
  return hello.threads > 0;
}

/** Whether these machines would leave all tasks of the plan to this one. */
export function isLeftAlone(
  plan: Plan,
  offer: Offer,
  connected: readonly ConnectedPeer[],
): boolean {
  const others = connected.filter(isWorking).map((each) => offerOf(each, plan));
  if (others.length === 0) return true;
  const schedule = new Schedule(plan);
  schedule.step({ kind: 'peers-joined', peers: [localOffer(offer, plan), ...others] }, 0);
  return schedule.limit !== undefined;
}

/** The planned share of each peer of a schedule, with the peer's name. */
export function plannedShares(
  plan: Plan,
  schedule: Schedule,
  nameOf: (peer: string) => string | undefined,
): PlannedShare[] {
  return [...schedule.shares()].map(([peer, tasks]) => ({
    name: nameOf(peer) ?? LOCAL_PEER,
    tasks: tasks.length,
    sourceBytes: tasks.reduce((sum, task) => sum + (plan.tasks[task]?.group.sourceBytes ?? 0), 0),
  }));
}
