/**
 * Finds what does not fit the resources that machines offer, and what would make it fit.
 *
 *   EstimateRequest + PlacedWork ──▶ faultsOf ──▶ faults, each with tested remedies
 *
 * A remedy is suggested only if placing the work again with it gives no fault of the same kind.
 */

import type { Headroom } from '../../../proto/events/estimate.ts';
import type { FaultKind } from '../../../proto/fault.ts';
import { exitCodes } from '../../../proto/fault.ts';
import { inTerminal, remedies } from '../../../proto/remedy.ts';
import { sizeText } from '../../../proto/sizes.ts';
import { countLeases } from '../schedule/devices.ts';
import { type PeerWork, type PlacedWork, placeWork } from './place-work.ts';
import {
  type EstimateOffer,
  type EstimateRequest,
  isComputing,
  outputBytes,
  withoutOutputs,
} from './request.ts';
import { spreadOutputs } from './spread-outputs.ts';

/** A remedy, with the machine's id in place of its name. */
export type FitRemedy =
  | Exclude<Headroom, { readonly name: string }>
  | { readonly kind: 'ram' | 'disk'; readonly peer: string; readonly bytes: number };

export interface FitFault {
  readonly kind: FaultKind;
  readonly why: string;
  /** The machine whose memory is too small. */
  readonly peer?: string;
  readonly remedies: readonly FitRemedy[];
}

// Space that outputs leave free, for journals and the system. A run that would need it is rejected.
// adapters/hub/hub-store.ts reserves the same amount.
export const RESERVE_BYTES: number = 64 * 1024 * 1024;

type Found = Omit<FitFault, 'remedies'> & { readonly candidates: () => readonly FitRemedy[][] };

export function* faultsOf(
  request: EstimateRequest,
  placed: PlacedWork,
): Generator<void, FitFault[]> {
  const faults: FitFault[] = [];
  for (const { candidates, ...fault } of findFaults(request, placed)) {
    const remedies: FitRemedy[] = [];
    for (const sizes of candidates()) {
      // The smallest size of each remedy that is enough.
      for (const remedy of sizes) {
        yield;
        const left = faultsAfter(request, fault, remedy);
        if (left.some(({ kind, peer }) => kind === fault.kind && peer === fault.peer)) continue;
        remedies.push(remedy);
        break;
      }
    }
    faults.push({ ...fault, remedies });
  }
  return faults;
}

function faultsAfter(
  request: EstimateRequest,
  { kind }: Pick<Found, 'kind'>,
  remedy: FitRemedy,
): Found[] {
  // Going through all tasks is slow, and the size of the outputs does not depend on them.
  if (kind === estimateFaults.outputs && request.isSpread !== true)
    return outputsFault(withRemedy({ ...request, plan: { ...request.plan, tasks: [] } }, remedy));
  const after = withRemedy(request, remedy);
  return findFaults(after, placeWork(after));
}

function findFaults(request: EstimateRequest, placed: PlacedWork): Found[] {
  return [
    ...(request.isSpread === true ? spreadFault(request, placed) : outputsFault(request)),
    ...sourceFault(request, placed),
    ...placed.peers.flatMap((peer) => memoryFault(request, peer)),
  ];
}

function outputsFault(request: EstimateRequest): Found[] {
  const { space } = request;
  if (space === undefined) return [];
  const needed = Math.max(0, outputBytes(request) - space.allocatedBytes);
  const { otherBytes = 0, hasSource, drive } = space;
  const missing = needed + otherBytes + RESERVE_BYTES - space.freeBytes;
  if (needed === 0 || missing <= 0) return [];
  const others = hasSource ? 'downloads and temporary files' : 'temporary files';
  const beside = otherBytes === 0 ? '' : ` beside ${sizeText(otherBytes)} of ${others}`;
  const [here, worker] = request.peers;
  const where = worker ? ` on ${here?.called ?? here?.name}` : '';
  const onDrive = drive === undefined ? '' : ` on the drive ${drive}`;
  const why = `${sizeText(needed)} must be written${where}${beside}, ${sizeText(space.freeBytes)} are free${onDrive}, and quantd keeps ${sizeText(RESERVE_BYTES)} in reserve`;
  const candidates = (): FitRemedy[][] => [
    [{ kind: 'room', bytes: roundUp(missing), drive }],
    fewerTypes(request),
  ];
  return [{ kind: estimateFaults.outputs, why, candidates }];
}

function spreadFault(request: EstimateRequest, placed: PlacedWork): Found[] {
  const { unassignedBytes } = spreadOutputs(request, placed, RESERVE_BYTES);
  if (request.space === undefined || unassignedBytes === 0) return [];
  const why = `${sizeText(unassignedBytes)} of them do not fit on any machine`;
  // The shortfall; the shortfall plus the reserve; or space for everything.
  const sizes = [
    unassignedBytes,
    unassignedBytes + RESERVE_BYTES,
    outputBytes(request) + RESERVE_BYTES,
  ];
  const candidates = (): FitRemedy[][] => [
    sizes.map((bytes) => ({ kind: 'room', bytes: roundUp(bytes), drive: request.space?.drive })),
    fewerTypes(request),
  ];
  return [{ kind: estimateFaults.outputs, why, candidates }];
}

/** The largest output left out, the two largest, and so on. A companion is of no use alone, so one model stays. */
function fewerTypes({ plan, names, scored = names }: EstimateRequest): FitRemedy[] {
  const bytes = new Map<string, number>();
  names.forEach((name, output) => {
    const own = plan.outputs[output]?.layout.fileBytes ?? 0;
    bytes.set(name, (bytes.get(name) ?? 0) + own);
  });
  const largest = [...bytes]
    .filter(([name]) => scored.includes(name))
    .sort(([, a], [, b]) => b - a)
    .map(([name]) => name);
  return largest.slice(1).map((_, index) => {
    return { kind: 'fewer-types', names: largest.slice(0, index + 1) };
  });
}

function sourceFault(request: EstimateRequest, placed: PlacedWork): Found[] {
  const { unassignedBytes, unplaced } = placed;
  const peers = placed.peers.filter(({ offer }) => isComputing(offer));
  const missing = Math.max(unassignedBytes, unplaced?.sourceBytes ?? 0);
  if (missing === 0) return [];
  const newMachine = machineFor(request, missing);
  const here: FitRemedy[] = [{ kind: 'compute-here' }];
  if (peers.length === 0) {
    const why =
      'the machine with the model has no worker threads, and no other machine is connected';
    return [{ kind: estimateFaults.nobody, why, candidates: () => [newMachine, here] }];
  }
  const why =
    unplaced === undefined
      ? `there is space for all but ${sizeText(missing)}`
      : `there is no space for layers ${unplaced.from} to ${unplaced.to - 1}, ${sizeText(unplaced.sourceBytes)}`;
  const candidates = (): FitRemedy[][] => [
    ...peers.map(({ offer }) => moreDisk(request, offer, missing)),
    ...placed.weak.map(({ offer, neededBytes }) => [moreMemory(offer, neededBytes)]),
    newMachine,
    here,
  ];
  return [{ kind: estimateFaults.source, why, candidates }];
}

/** The shortfall; enough that each row group or layer fits on one machine; or everything. */
function sizesFor(request: EstimateRequest, missing: number): number[] {
  const { plan, measuring, peers } = request;
  const largest = Math.max(
    plan.tasks.reduce((most, { group }) => Math.max(most, group.sourceBytes), 0),
    ...(measuring?.layers ?? []).map(({ sourceBytes }) => sourceBytes),
  );
  const layers = (measuring?.layers ?? []).reduce((sum, { sourceBytes }) => sum + sourceBytes, 0);
  const source = plan.tasks.reduce((sum, { group }) => sum + group.sourceBytes, 0);
  const all = layers + source + peers.length * largest;
  return [missing, missing + largest, missing + (peers.length + 1) * largest, all]
    .filter((bytes) => bytes <= all)
    .map(roundUp);
}

function moreDisk(request: EstimateRequest, { peer }: EstimateOffer, missing: number): FitRemedy[] {
  return sizesFor(request, missing).map((bytes) => ({ kind: 'disk', peer, bytes }));
}

function machineFor(request: EstimateRequest, missing: number): FitRemedy[] {
  const { plan, measuring } = request;
  const largest = plan.tasks.reduce((most, { memoryBytes }) => Math.max(most, memoryBytes), 0);
  // It may get any layers, so it needs memory for all of them.
  const layers = measuring?.layers.length ?? 0;
  const stageRam = measuring?.stageRam(0, layers, ADDED_THREADS) ?? 0;
  const ramBytes = roundUp(Math.max(largest, stageRam));
  return sizesFor(request, missing).map((diskBytes) => ({ kind: 'machine', diskBytes, ramBytes }));
}

function memoryFault(request: EstimateRequest, { offer, ramBytes, stage }: PeerWork): Found[] {
  const { name, called = name, peer, memoryBytes } = offer;
  if (ramBytes <= memoryBytes) return [];
  const part = stage === undefined ? '' : ` (layers ${stage.from} to ${stage.to - 1})`;
  const why = `${called} offers ${sizeText(memoryBytes)}, its part${part} needs ${sizeText(ramBytes)}`;
  const candidates = (): FitRemedy[][] => [[moreMemory(offer, ramBytes)], fewerTypes(request)];
  return [{ kind: estimateFaults.memory, peer, why, candidates }];
}

function moreMemory({ peer }: EstimateOffer, bytes: number): FitRemedy {
  return { kind: 'ram', peer, bytes: roundUp(bytes) };
}

const MIB = 1024 ** 2;
const GIB = 1024 ** 3;
// Above this size, rounding up to whole GiB asks for little more.
const EXACT_GIB_MAX = 4;

/** Rounds up to a size that is easy to type: whole MiB below 4 GiB, whole GiB above. */
export function roundUp(bytes: number): number {
  const unit = bytes < EXACT_GIB_MAX * GIB ? MIB : GIB;
  return Math.ceil(bytes / unit) * unit;
}

// Threads assumed for a machine that is added or starts computing: typical of a small one.
const ADDED_THREADS = 4;

/** The same run after a remedy has been followed. */
export function withRemedy(request: EstimateRequest, remedy: FitRemedy): EstimateRequest {
  const { peers, costs, measuring, space } = request;
  const changed = (peer: string, change: (offer: EstimateOffer) => EstimateOffer) => ({
    ...request,
    peers: peers.map((offer) => (offer.peer === peer ? change(offer) : offer)),
  });
  switch (remedy.kind) {
    case 'ram':
      return changed(remedy.peer, (offer) => ({ ...offer, memoryBytes: remedy.bytes }));
    case 'disk':
      return changed(remedy.peer, (offer) => {
        return { ...offer, diskBytes: offer.diskBytes + remedy.bytes };
      });
    case 'room': {
      const { freeBytes = 0, allocatedBytes = 0 } = space ?? {};
      const more = { freeBytes: freeBytes + remedy.bytes, allocatedBytes };
      return { ...request, space: { ...space, ...more } };
    }
    case 'fewer-types':
      return withoutOutputs(request, new Set(remedy.names));
    case 'machine': {
      const { diskBytes, ramBytes: memoryBytes } = remedy;
      const speed = Math.max(costs.speed, ...peers.map((offer) => offer.speed));
      const offeredSpeeds = peers.map(({ devices }) => devices.cpu.multiplicationsPerSecond);
      const multiplicationsPerSecond = Math.max(measuring?.speed ?? 0, ...offeredSpeeds);
      const cpu = { threads: ADDED_THREADS, bytesPerSecond: speed, multiplicationsPerSecond };
      const devices = { cpu, cards: [] };
      const added = { peer: 'another', name: 'another', ...countLeases(devices, false), devices };
      return {
        ...request,
        peers: [...peers, { ...added, memoryBytes, diskBytes, speed, isLocal: false }],
      };
    }
    case 'compute-here': {
      const here = peers.find(({ isLocal }) => isLocal);
      if (here === undefined || isComputing(here)) return request;
      const multiplicationsPerSecond = measuring?.speed ?? 0;
      return changed(here.peer, (offer) => {
        const cpu = { ...offer.devices.cpu, bytesPerSecond: costs.speed, multiplicationsPerSecond };
        return { ...offer, speed: costs.speed, devices: { ...offer.devices, cpu } };
      });
    }
  }
}

// Faults of a run that cannot succeed, found before it starts.

export const estimateFaults = {
  outputs: {
    code: 'QD-6401',
    areas: ['disk'],
    exit: exitCodes.environment,
    what: 'not enough disk space for the outputs',
    remedies: [
      inTerminal('free some space, choose an --out on another disk, or name fewer types in --type'),
      remedies.freeSpace,
      remedies.folder,
    ],
  },
  dataDirectory: {
    code: 'QD-6405',
    areas: ['disk'],
    exit: exitCodes.environment,
    what: 'not enough disk space for the downloads and sums',
    remedies: [
      inTerminal(
        'free some space on that drive, or choose an --out on a drive that has space for them too',
      ),
      remedies.freeSpace,
      remedies.clean,
    ],
  },
  source: {
    code: 'QD-6402',
    areas: ['disk', 'cluster'],
    exit: exitCodes.environment,
    what: 'the machines together offer too little disk for the source',
    remedies: [
      inTerminal(
        'offer more disk: quantd limits --disk 50GiB; or invite another machine: quantd invite',
      ),
      remedies.addMachine,
    ],
  },
  nobody: {
    code: 'QD-6403',
    areas: ['cluster'],
    exit: exitCodes.environment,
    what: 'no machine has worker threads',
    remedies: [
      inTerminal('invite one: quantd invite; or compute here too: quantd limits --threads 4'),
      remedies.addMachine,
    ],
  },
  memory: {
    code: 'QD-6404',
    areas: ['machine', 'cluster'],
    exit: exitCodes.environment,
    what: 'a machine offers less memory than its part of the run needs',
    remedies: [
      inTerminal(
        'use the --ram that the plan names, with this command or with quantd up or join on that machine',
      ),
      remedies.addMachine,
    ],
  },
} as const satisfies Record<string, FaultKind>;
