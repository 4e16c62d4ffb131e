/**
 * Daemons: the real roles over the ports of the simulated world, as main.ts puts them together.
 *
 *   Life: process + disks + network ──▶ coordinate, or hold
 */

import { CallHandlers } from '../../daemon/adapters/network/call-handlers.ts';
import type { Plan } from '../../daemon/core/plan/plan.ts';
import type {
  DurableFiles,
  FragmentStore,
  Kernels,
  Links,
  Methods,
  Network,
  Source,
} from '../../daemon/ports/index.ts';
import type { Guests } from '../../daemon/roles/guests/offloading.ts';
import type { Homes } from '../../daemon/roles/measure/homes.ts';
import type { Measured } from '../../daemon/roles/measure/measure.ts';
import { Assembler } from '../../daemon/roles/outputs/assembler.ts';
import { finishOutputs } from '../../daemon/roles/outputs/collect-outputs.ts';
import {
  type OpenedAssemblers,
  openAssemblers,
} from '../../daemon/roles/outputs/open-assemblers.ts';
import { PlacementRecord } from '../../daemon/roles/outputs/placement-record.ts';
import {
  type OpenOrigin,
  OriginPieces,
  type PieceHasher,
} from '../../daemon/roles/proof/origin-pieces.ts';
import { SourceProof } from '../../daemon/roles/proof/source-proof.ts';
import { Coordinator, type RunCoordination } from '../../daemon/roles/quantize/coordinator.ts';
import type { RecheckOptions } from '../../daemon/roles/quantize/rechecks.ts';
import { TaskRunner } from '../../daemon/roles/quantize/task-runner.ts';
import { quantizeRest } from '../../daemon/roles/runs/run.ts';
import type { Offer } from '../../daemon/roles/shared/offers.ts';
import { Progress } from '../../daemon/roles/shared/progress.ts';
import type { Calibrator } from '../../daemon/roles/windows/calibrator.ts';
import { deletedSource } from '../../daemon/roles/windows/window-blocks.ts';
import { isSingle, type Windows } from '../../daemon/roles/windows/windows.ts';
import { Worker, type WorkerParts } from '../../daemon/roles/worker/worker.ts';
import type { WorldBuild } from './builds.ts';
import type { FakeDisk } from './fakes/disk.ts';
import type { FragmentDisk } from './fakes/fragment-store.ts';
import { fakeHeldOutputs } from './fakes/held-outputs.ts';
import { fakeHasher } from './fakes/hub.ts';
import { fakeKernels, type KernelSpeed } from './fakes/kernels.ts';
import { type MachineOffer, speedsOf } from './fakes/network.ts';
import type { GeneratedModel } from './model.ts';
import { sha256, sha256Hex } from './sha256.ts';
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

export interface CoordinatorPorts<Wire = Network> {
  readonly network: Wire;
  readonly kernels: OwnKernels;
}

export interface HolderPorts extends CoordinatorPorts<Links> {
  readonly store: FragmentStore;
}

/** Where a planted bug gets between the roles and their world; without one, nowhere. */
export interface Plant {
  readonly assembler: (assembler: Assembler) => void;
  readonly coordinator: (ports: CoordinatorPorts<Links>) => CoordinatorPorts<Links>;
  readonly holder: (ports: HolderPorts) => HolderPorts;
}

export const nothingPlanted: Plant = {
  assembler: () => undefined,
  coordinator: (ports) => ports,
  holder: (ports) => ports,
};

export interface Pool {
  /** Which machine has what, on the coordinator's disk. */
  readonly record: DurableFiles;
  readonly keepsOutputsRemote: boolean;
}

interface QuantizeParts extends CoordinatorPorts {
  readonly model: GeneratedModel;
  readonly homes: Homes;
  readonly windows: Windows;
  readonly calibrator?: Calibrator | undefined;
  readonly source: Source;
  readonly drain: AbortSignal;
  readonly repeats: RecheckOptions;
  readonly onSealed: (output: number, sha256: string) => void;
  readonly onNotice: (text: string) => void;
  readonly onAttested: RunCoordination['onAttested'];
  /** Where outputs grow on other machines too. */
  readonly pool: Pool | undefined;
  /** For it, just now. */
  readonly measured: Measured | undefined;
  readonly guests: Guests | undefined;
  readonly overwrite: boolean;
  readonly plant: Plant;
}

export function kernelsOf({ process, speed, fragments }: Life): OwnKernels {
  return { ...fakeKernels(process, speed), sha256Pieces: fakeHasher(process, fragments) };
}

/** A run that quantizes, from the opening of its outputs until they are sealed. */
export async function coordinate(
  { process, disk, offer }: Life,
  {
    model,
    homes,
    windows,
    pool,
    measured,
    plant,
    onSealed,
    drain,
    repeats,
    ...ports
  }: QuantizeParts,
): Promise<void> {
  const { network, source, kernels, overwrite, onNotice, onAttested } = ports;
  const { plan, tensors, importance } = model;
  const { clock } = process;
  const run = measured ? homes.open(runIdOf(plan)) : runIdOf(plan);
  const progress = new Progress(clock, () => undefined);
  const directory = disk.openFor(process);
  const record = pool && new PlacementRecord(pool.record);
  const spread = pool &&
    record && {
      ...{ network, run, clock, record, onNotice, keepsOutputsRemote: pool.keepsOutputsRemote },
      release: runIdOf(plan),
      placedBefore: [],
      isWanted: true,
      offer: offerOf(offer),
    };
  let opened: OpenedAssemblers | undefined;
  try {
    const outputs = { plan, directory, sha256, overwrite, onNotice };
    opened = await openAssemblers({ ...outputs, ...(spread && { spread }) });
    const { assemblers, outputBytes } = opened;
    for (const each of assemblers) if (each instanceof Assembler) plant.assembler(each);
    homes.provenance.noteOutputs();
    const coordination: RunCoordination = {
      offer: offerOf(offer),
      kernels,
      clock,
      provenance: homes.provenance,
      cluster: { network, run, isSigned },
      repeats: repeats.share > 0 ? repeats : undefined,
      outputBytes,
      onAttested,
      checkSource: () => source.checkUnchanged(),
      onNotice,
    };
    const request = {
      source,
      tensors: { tensors, fileDigests: plan.fileDigests, sha256 },
      outputs: model.outputs,
      mapped: plan.outputs,
      assemblers,
      coordination,
      homes,
      drain,
    };
    const imatrix = { importance: { tensors: importance } };
    await quantizeRest({ windows, homes }, request, imatrix, ports.calibrator, []);
    const coordinator = new Coordinator({
      ...coordination,
      plan,
      source: isSingle(windows) ? source : deletedSource(assemblers, clock),
      assemblers,
      progress,
      onSealed,
      holds: measured && homes.holds,
      proof: measured?.chains && new SourceProof(plan, measured.chains),
      guests: ports.guests,
      runner: new TaskRunner(kernels),
    });
    await coordinator.run(drain);
    await measured?.chains?.end(true);
    homes.close(true);
    if (pool === undefined || record === undefined) return;
    await finishOutputs(
      opened,
      pool.keepsOutputsRemote,
      { ...outputs, network, kernels, clock, progress, drain, record },
      { onOutput: onSealed, onNotice },
    );
  } finally {
    await opened?.close();
    await directory.close();
  }
}

export function offerOf(offer: MachineOffer): Offer {
  return { leasesMax: offer.threads + 1, memoryBytes: offer.ramBytes, ...speedsOf(offer) };
}

/** Of the length of a real one, and as quickly made as a digest. */
export function falseSignature(peer: string, message: Uint8Array): Uint8Array {
  const digest = sha256(Buffer.concat([Buffer.from(peer), message]));
  return Buffer.concat([digest, digest]);
}

export function isSigned(peer: string, message: Uint8Array, signature: Uint8Array): boolean {
  return Buffer.compare(falseSignature(peer, message), signature) === 0;
}

function runIdOf(plan: Plan): string {
  return sha256Hex(Buffer.concat(plan.outputs.map(({ id }) => id))).slice(0, 32);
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
