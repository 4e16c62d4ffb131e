/**
 * Daemons: the real roles over the ports of the simulated world, as main.ts puts them together.
 *
 *   Life: process + disks + network ──▶ hold; run-ports.ts has the coordinator's side
 */

import { CallHandlers } from '../../daemon/adapters/network/call-handlers.ts';
import { runId } from '../../daemon/core/ids/unit-id.ts';
import type { Plan } from '../../daemon/core/plan/plan.ts';
import type { FragmentStore, Kernels, Links, Methods } from '../../daemon/ports/index.ts';
import type { Assembler } from '../../daemon/roles/outputs/assembler.ts';
import {
  type OpenOrigin,
  OriginPieces,
  type PieceHasher,
} from '../../daemon/roles/proof/origin-pieces.ts';
import type { Offer } from '../../daemon/roles/shared/offers.ts';
import { Worker, type WorkerParts } from '../../daemon/roles/worker/worker.ts';
import type { WorldBuild } from './builds.ts';
import type { FakeDisk } from './fakes/disk.ts';
import type { FragmentDisk } from './fakes/fragment-store.ts';
import { fakeHeldOutputs } from './fakes/held-outputs.ts';
import { fakeHasher } from './fakes/hub.ts';
import { fakeKernels, type KernelSpeed } from './fakes/kernels.ts';
import { type MachineOffer, speedsOf } from './fakes/network.ts';
import { sha256 } from './sha256.ts';
import type { Process } from './world.ts';

/** One life of one daemon, with what its machine has. */
export interface Life {
  readonly process: Process;
  /** 0 is the coordinator, then the workers. */
  readonly machine: number;
  readonly build: WorldBuild;
  readonly network: Links;
  readonly disk: FakeDisk;
  readonly fragments: FragmentDisk;
  readonly speed: KernelSpeed;
  readonly offer: MachineOffer;
}

/** What the kernels of a daemon do for its roles. */
export type OwnKernels = Kernels & PieceHasher;

export interface CoordinatorPorts {
  readonly network: Links;
  readonly kernels: OwnKernels;
}

export interface HolderPorts extends CoordinatorPorts {
  readonly store: FragmentStore;
}

/** Where a planted bug gets between the roles and their world; without one, nowhere. */
export interface Plant {
  /** Replaces these methods of every assembler. */
  readonly assembler: Partial<Assembler>;
  readonly coordinator: (ports: CoordinatorPorts) => CoordinatorPorts;
  readonly holder: (ports: HolderPorts) => HolderPorts;
}

export const nothingPlanted: Plant = {
  assembler: {},
  coordinator: (ports) => ports,
  holder: (ports) => ports,
};

export function kernelsOf({ process, speed, fragments }: Life): OwnKernels {
  return { ...fakeKernels(process, speed), sha256Pieces: fakeHasher(process, fragments) };
}

export function offerOf(offer: MachineOffer): Offer {
  const { threads, ramBytes, cards: listed } = offer;
  const cards = listed && { list: () => listed, time: async () => undefined };
  return { threads, memoryBytes: ramBytes, cards, ...speedsOf(offer) };
}

/** Of the length of a real one, and as quickly made as a digest. */
export function falseSignature(peer: string, message: Uint8Array): Uint8Array {
  const digest = sha256(Buffer.concat([Buffer.from(peer), message]));
  return Buffer.concat([digest, digest]);
}

export function isSigned(peer: string, message: Uint8Array, signature: Uint8Array): boolean {
  return Buffer.compare(falseSignature(peer, message), signature) === 0;
}

/** The id of the folder in which machines keep the outputs of this plan. */
export function runIdOf(plan: Plan): string {
  return runId(
    sha256,
    plan.outputs.map(({ id }) => id),
  );
}

interface HoldParts {
  readonly plant: Plant;
  /** Where outputs may grow here too. */
  readonly plan?: Plan | undefined;
  readonly stages?: StageTools | undefined;
  /** Changes them, for a guest. */
  readonly methods?: (methods: Methods) => Methods;
}

/** What a machine measures with, and fetches from a hub. */
export interface StageTools extends Pick<WorkerParts, 'openForward' | 'cacheBytes'> {
  readonly openOrigin: OpenOrigin;
}

/** One `quantd join`; it ends with its process. @returns how many calls it works on */
export async function hold(
  life: Life,
  { plant, plan, stages, methods }: HoldParts,
): Promise<() => number> {
  const { process, fragments, disk, offer } = life;
  const { clock } = process;
  const own = {
    network: life.network,
    kernels: kernelsOf(life),
    store: fragments.openFor(process),
  };
  const ports = { ...plant.holder(own), clock, sha256, memoryBytes: offer.ramBytes };
  const { openOrigin = () => Promise.reject(new Error('no way to a hub')) } = stages ?? {};
  const isGuest = (): boolean => methods !== undefined;
  const origins = new OriginPieces({ ...ports, hasher: ports.kernels, openOrigin, isGuest });
  const sign = (message: Uint8Array): Uint8Array => falseSignature(life.network.self, message);
  const worker = new Worker({
    ...ports,
    openForward: () => {
      throw new Error('this world measures nothing');
    },
    cacheBytes: 0,
    ...stages,
    origins,
    sign,
    outputs: fakeHeldOutputs(disk, process, plan ? runIdOf(plan) : ''),
    disk: fragments.offeredTo(process),
  });
  const works = new CallHandlers(ports.network, clock, methods?.(worker.methods) ?? worker.methods);
  await worker.start();
  return () => works.size;
}
