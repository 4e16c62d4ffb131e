/**
 * Collects what machines offer to a run, and the share of the plan that each would get.
 *
 *   Hello, settings ──▶ PeerOffer ──▶ schedule.ts      Plan + offers ──▶ PlannedShare, for the user
 */

import type { Plan } from '../../core/plan/plan.ts';
import { type PeerOffer, Schedule } from '../../core/schedule/schedule.ts';
import type { ConnectedPeer } from '../../ports/index.ts';

/** What this machine offers to its own run. */
export interface Offer {
  readonly leasesMax: number;
  readonly memoryBytes: number;
  /** As Hello.bytesPerSecond; 0 leaves all work that has a source to other peers. */
  readonly bytesPerSecond: number;
  /** As Hello.multiplicationsPerSecond; 0 leaves all layers to other peers. */
  readonly multiplicationsPerSecond: number;
  /** Whether a graphics card may refine now. */
  readonly hasGpu?: () => boolean;
}

export interface PlannedShare {
  readonly name: string;
  readonly tasks: number;
  readonly sourceBytes: number;
}

/** The coordinator's name for itself in its reports. */
export const LOCAL_PEER = 'local';
// This many overlap reading and writing with computing.
const LEASES_BEYOND_THREADS = 2;
// About the tasks of one layer of an 8B model.
const GPU_LEASES = 192;
const LEASE_BATCH_MAX = 16;
// The control link has to buffer them all.
const REMOTE_LEASES_MAX = 160;

/** Each thread has a second task ready, which it can start while the main thread is busy. */
export function countLocalLeases(threads: number): number {
  return threads + Math.max(threads, LEASES_BEYOND_THREADS);
}

/** One batch is on its way back, and one waits for threads. Finished tasks also wait for the last of their lease. */
export function countRemoteLeases(threads: number): number {
  const batch = Math.min(threads, LEASE_BATCH_MAX);
  const finished = threads > 1 ? batch : 0;
  return Math.min(REMOTE_LEASES_MAX, threads + 2 * batch + finished);
}

export function localOffer({ leasesMax, memoryBytes, bytesPerSecond }: Offer): PeerOffer {
  return {
    peer: LOCAL_PEER,
    leasesMax,
    memoryBytes,
    speed: bytesPerSecond,
    diskBytes: Number.MAX_SAFE_INTEGER,
    isLocal: true,
  };
}

/** A graphics card refines many tasks at once, as far as the memory allows. */
export function localOfferFor({ tasks }: Plan, offer: Offer): PeerOffer {
  const usesGpu = offer.hasGpu?.() === true && tasks.some(({ moments }) => moments !== undefined);
  const leasesMax = usesGpu ? Math.max(offer.leasesMax, GPU_LEASES) : offer.leasesMax;
  return localOffer({ ...offer, leasesMax });
}

/** @param outputBytes that outputs take of its disk */
export function offerOf({ peer, hello, link }: ConnectedPeer, outputBytes = 0): PeerOffer {
  return {
    peer,
    leasesMax: countRemoteLeases(hello.threads),
    leaseBatch: Math.min(hello.threads, LEASE_BATCH_MAX),
    memoryBytes: hello.ramBytes,
    speed: hello.bytesPerSecond,
    link: link(),
    diskBytes: Math.max(0, hello.diskBytes - outputBytes),
    isLocal: false,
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
  const others = connected.filter(isWorking).map((each) => offerOf(each));
  if (others.length === 0) return true;
  const schedule = new Schedule(plan);
  schedule.step({ kind: 'peers-joined', peers: [localOffer(offer), ...others] }, 0);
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
