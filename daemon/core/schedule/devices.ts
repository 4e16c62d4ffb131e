/**
 * Turns the devices of a machine into what a schedule needs to know: its speeds, and how much work keeps it busy.
 *
 *   a CPU + graphics cards ──▶ layerSpeed ──▶ homes.ts      refiningSpeed, countLeases ──▶ task-costs.ts
 *
 * Cards take all work at which they are faster than the CPU, which feeds them and makes the plain types.
 */

import type { GraphicsCard, Hello } from '../../../proto/peer/peer-messages.ts';
import { HOST_SHARE, type PeerOffer, weightWork } from './task-costs.ts';

/** With a speed of 0, the machine takes no such work on any device. */
export type Cpu = Pick<Hello, 'threads' | 'bytesPerSecond' | 'multiplicationsPerSecond'>;

export interface Devices {
  readonly cpu: Cpu;
  readonly cards: readonly GraphicsCard[];
}

/** The work of a source byte in the benchmark of adapters/gpu/time-refining.ts. */
export const REFINED_BYTE_WORK: number =
  weightWork({ type: 'Q4_K', isRefined: true }, 512, true) / 2;
// This many overlap reading and writing with computing.
const LEASES_BEYOND_THREADS = 2;
// About the tasks of one layer of an 8B model, since one task cannot fill a card.
const CARD_LEASES = 192;
const LEASE_BATCH_MAX = 16;
// The control link has to buffer them all.
const REMOTE_LEASES_MAX = 160;

/** The devices for work that no card can do. */
export const withoutCards = ({ cpu }: Devices): Devices => ({ cpu, cards: [] });

/** The properties of a pass that decide how much cards speed it up. */
export interface PassKind {
  /** The share of its multiplications in layers that a card can run. Default: none. */
  readonly cardShare?: number | undefined;
  /** The size of the Gram matrices of all layers. Only one card at a time can add to one. Default: none. */
  readonly gramBytes?: number | undefined;
}

/** Multiplications per second. */
export function layerSpeed(
  { cpu, cards }: Pick<Devices, 'cards'> & { readonly cpu: Omit<Cpu, 'threads'> },
  { cardShare = 0, gramBytes = 0 }: PassKind,
): number {
  const own = cpu.multiplicationsPerSecond;
  const speeds = cards.map(({ multiplicationsPerSecond }) => multiplicationsPerSecond);
  const all = gramBytes > 0 ? Math.max(0, ...speeds) : speeds.reduce((sum, one) => sum + one, 0);
  const ofCards = Math.min(all, own / HOST_SHARE);
  return ofCards <= own ? own : own / (1 - cardShare + (cardShare * own) / ofCards);
}

/** Work per second of the cards together (task-costs.ts); undefined if none refines. */
export function refiningSpeed({ cards }: Pick<Devices, 'cards'>): number | undefined {
  const bytesPerSecond = cards.reduce((sum, card) => sum + card.refinedBytesPerSecond, 0);
  return bytesPerSecond > 0 ? bytesPerSecond * REFINED_BYTE_WORK : undefined;
}

/** The leases of tasks that keep all devices busy. */
export function countLeases(
  { cpu: { threads }, cards }: Devices,
  isLocal: boolean,
): Pick<PeerOffer, 'leasesMax' | 'leaseBatch'> {
  const ofCards = CARD_LEASES * cards.filter((card) => card.refinedBytesPerSecond > 0).length;
  // Each thread has a second task ready, which it can start while the main thread is busy.
  if (isLocal)
    return { leasesMax: Math.max(ofCards, threads + Math.max(threads, LEASES_BEYOND_THREADS)) };
  // One batch is on its way back, and one waits for threads. Finished tasks also wait for the last of their lease.
  const leaseBatch = Math.min(Math.max(threads, ofCards), LEASE_BATCH_MAX);
  const ofCpu = threads + 2 * leaseBatch + (threads > 1 ? leaseBatch : 0);
  return { leasesMax: Math.min(REMOTE_LEASES_MAX, Math.max(ofCards, ofCpu)), leaseBatch };
}
