/**
 * Speeds: processors and wires that take virtual time, for runs whose duration is the result.
 *
 *   kernels, layers, bytes sent and received ──▶ a machine's one processor, or its graphics card
 *   blocks ──▶ the sender's wire and the receiver's, each shared by all peers of that machine
 *
 * The figures are those of docs/internals/costs.md for four cores and 1 Gbit/s, slowed alike so that a small model will do.
 */

import type { BlockTypeName } from '../../daemon/core/gguf/block-types.ts';
import { type Cpu, REFINED_BYTE_WORK } from '../../daemon/core/schedule/devices.ts';
import type { LinkSpeed } from '../../daemon/ports/index.ts';
import type { GraphicsCard } from '../../proto/peer/peer-messages.ts';

export interface Speeds {
  /** Of each machine's wire, in each direction. */
  readonly linkBytesPerSecond: number;
  /** For each machine, the coordinator first: its speed beside the usual one, and the speed that it offers. */
  readonly machines: readonly MachineSpeeds[];
}

interface MachineSpeeds {
  readonly speed: number;
  readonly offered: number;
  /** The speed of its graphics card, which runs its layers and refines. */
  readonly card?: number;
}

/** Source bytes that the usual machine quantizes to Q4_K in a second. */
const USUAL_BYTES_PER_SECOND = 45e6;
// With this, the simulator's tiny model takes minutes, as a real one does.
export const USUAL_MULTIPLICATIONS_PER_SECOND = 4e6;
// Of a card's work, the share that its processor does meanwhile; not the schedule's own figure.
export const FEEDING_SHARE = 0.06;
export const LAN_BYTES_PER_SECOND = 3e6;
export const WIFI_BYTES_PER_SECOND = 0.6e6;
const SENDING_BYTES_PER_MS = 30_000;
const RECEIVING_BYTES_PER_MS = 20_000;

/** The time of a type beside Q4_K's; not the schedule's own figures, which are never exact either. */
export const typeCosts: Partial<Record<BlockTypeName, number>> = { Q8_0: 0.5, IQ2_XS: 14 };

export const REFINED_COST = 15;

/** Serves one job after the other. */
class Resource {
  readonly #speed: number;
  #freeMs = 0;

  constructor(speed: number) {
    this.#speed = speed;
  }

  /** Queues a job. @returns the milliseconds until it is done */
  take(amount: number, nowMs: number): number {
    this.#freeMs = Math.max(this.#freeMs, nowMs) + amount / this.#speed;
    return this.#freeMs - nowMs;
  }
}

/** The processor takes the usual machine's milliseconds, the wires take bytes. */
export interface Hardware {
  readonly processor: Resource;
  readonly card: Resource | undefined;
  readonly out: Resource;
  readonly in: Resource;
}

export function hardwareOf({ linkBytesPerSecond, machines }: Speeds, index: number): Hardware {
  const wire = (): Resource => new Resource(linkBytesPerSecond / 1000);
  const { speed = 1, card } = machines[index] ?? {};
  const devices = { processor: new Resource(speed), card: card ? new Resource(card) : undefined };
  return { ...devices, out: wire(), in: wire() };
}

/** Queues work on the device that does it. @returns the milliseconds until it is done */
export function computeMs(
  { processor, card }: Hardware,
  usualMs: number,
  suitsCard: boolean,
  nowMs: number,
): number {
  if (card === undefined || !suitsCard) return processor.take(usualMs, nowMs);
  return Math.max(card.take(usualMs, nowMs), processor.take(FEEDING_SHARE * usualMs, nowMs));
}

/** A card that is so many times as fast as this CPU. */
export function cardOf(times: number, cpu: Omit<Cpu, 'threads'>): GraphicsCard {
  return {
    index: 0,
    name: 'card',
    memoryBytes: 2 ** 33,
    runsLayers: false,
    refines: false,
    isOff: false,
    multiplicationsPerSecond: times * cpu.multiplicationsPerSecond,
    refinedBytesPerSecond: (times * cpu.bytesPerSecond) / REFINED_BYTE_WORK,
  };
}

export function linkOf({ linkBytesPerSecond }: Speeds): LinkSpeed {
  return { toBytesPerSecond: linkBytesPerSecond, fromBytesPerSecond: linkBytesPerSecond };
}

/** The kernels and the offer of a machine with space for everything. */
export function timedMachine({ machines }: Speeds, index: number) {
  const { offered = 1, card } = machines[index] ?? {};
  const times = (factor: number) => ({
    bytesPerSecond: factor * USUAL_BYTES_PER_SECOND,
    multiplicationsPerSecond: factor * USUAL_MULTIPLICATIONS_PER_SECOND,
  });
  const cards = card === undefined ? [] : [cardOf(card, times(1))];
  return {
    speed: { leastMs: 1, bytesPerMs: USUAL_BYTES_PER_SECOND / 1000 },
    offer: { threads: 2, ramBytes: 2 ** 30, diskBytes: 2 ** 30, ...times(offered), cards },
  };
}

/** Milliseconds until a block has arrived. It also delays what both processors do next. */
export function transferMs(from: Hardware, to: Hardware, bytes: number, nowMs: number): number {
  from.processor.take(bytes / SENDING_BYTES_PER_MS, nowMs);
  to.processor.take(bytes / RECEIVING_BYTES_PER_MS, nowMs);
  return Math.max(from.out.take(bytes, nowMs), to.in.take(bytes, nowMs));
}
