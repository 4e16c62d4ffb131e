/**
 * Asks the run's schedulers which machine would do what.
 *
 *   EstimateRequest ──▶ placeWork ──▶ tasks and layers of each machine, and work without a machine
 *
 * core/schedule/ decides, as in the run itself. Machines that are too weak for the smallest task are excluded
 * first.
 */

import { GROUP_CHUNKS } from '../calibration/chunks.ts';
import type { Task } from '../plan/plan.ts';
import type { Limit } from '../schedule/balance.ts';
import { layerOf } from '../schedule/placement.ts';
import { type PeerId, Schedule } from '../schedule/schedule.ts';
import { placeStages, type Stage, type UnplacedLayers } from '../schedule/stages.ts';
import { type EstimateOffer, type EstimateRequest, hasSource, isComputing } from './request.ts';

export interface PeerWork {
  readonly offer: EstimateOffer;
  /** Indexes into the plan. */
  readonly tasks: readonly number[];
  readonly stage: Stage | undefined;
  /** Source bytes on its disk; none if it has SOURCE. */
  readonly heldBytes: number;
  /** The least memory for its part. */
  readonly ramBytes: number;
}

export interface WeakPeer {
  readonly offer: EstimateOffer;
  /** The work that it has too little memory for, and the memory that this needs. */
  readonly for: 'task' | 'layer';
  readonly neededBytes: number;
}

export interface PlacedWork {
  /** Every machine that has a part, in the order of the request. */
  readonly peers: readonly PeerWork[];
  readonly stages: readonly Stage[];
  /** Machines across the internet that run whole groups, each as a stage with all layers. */
  readonly whole: readonly Stage[];
  /** The layers whose home each machine is. */
  readonly held: ReadonlyMap<PeerId, ReadonlySet<number>>;
  /** Set if the other machines cannot help with quantizing. */
  readonly limit: Limit | undefined;
  readonly weak: readonly WeakPeer[];
  /** Source bytes of tasks for which no machine has space. */
  readonly unassignedBytes: number;
  readonly unplaced: UnplacedLayers | undefined;
}

export function placeWork(request: EstimateRequest): PlacedWork {
  // The machine with SOURCE always takes part: it runs the tasks without source bytes, and writes the outputs.
  const computing = request.peers.filter((offer) => offer.isLocal || isComputing(offer));
  const weak: WeakPeer[] = [];
  // If the machine with SOURCE has too little memory, the run fails, so it is not left out.
  const strong = (from: readonly EstimateOffer[], part: WeakPeer['for']): EstimateOffer[] =>
    from.filter((offer) => {
      const neededBytes = leastBytes(request, offer, part);
      const isStrong = offer.isLocal || neededBytes <= offer.memoryBytes;
      if (!isStrong) weak.push({ offer, for: part, neededBytes });
      return isStrong;
    });
  const workers = strong(computing, 'task');
  const { stages, whole, unplaced } = stagesOf(request, workers, strong);
  const held = heldLayers([...stages, ...whole]);
  const { shares, limit } = sharesOf(request, workers, held);
  const isPlaced = new Set([...shares.values()].flat());
  const unassignedBytes = request.plan.tasks.reduce((sum, task, index) => {
    return hasSource(task) && !isPlaced.has(index) ? sum + task.group.sourceBytes : sum;
  }, 0);
  const peers = workers.map((offer) => {
    const stage = [...stages, ...whole].find((one) => one.peers.includes(offer.peer));
    return workOf(request, offer, shares.get(offer.peer) ?? [], stage);
  });
  return { peers, stages, whole, held, limit, weak, unassignedBytes, unplaced };
}

/** Memory for the smallest task with a source, or for the smallest layer. */
function leastBytes(
  { plan, measuring }: EstimateRequest,
  offer: EstimateOffer,
  part: WeakPeer['for'],
): number {
  if (part === 'task') {
    const tasks = plan.tasks.filter(hasSource);
    return tasks.reduce((least, { memoryBytes }) => Math.min(least, memoryBytes), Infinity);
  }
  if (measuring === undefined) return 0;
  return measuring.layers.reduce(
    (least, _, n) => Math.min(least, measuring.stageRam(n, n + 1, threadsOf(offer))),
    Infinity,
  );
}

// Each machine gets a lease for each thread, and two more: see roles/shared/offers.ts.
export const LEASES_BEYOND_THREADS = 2;

function threadsOf({ leasesMax }: EstimateOffer): number {
  return Math.max(1, leasesMax - LEASES_BEYOND_THREADS);
}

function stagesOf(
  { measuring }: EstimateRequest,
  workers: readonly EstimateOffer[],
  strong: (from: readonly EstimateOffer[], part: WeakPeer['for']) => EstimateOffer[],
): Pick<PlacedWork, 'stages' | 'whole' | 'unplaced'> {
  if (measuring === undefined) return { stages: [], whole: [], unplaced: undefined };
  const { layers, mayCut, replicas, chunks, positions } = measuring;
  const peers = strong(workers, 'layer').map(({ peer, diskBytes, isLocal, ...offer }) => ({
    peer,
    speed: offer.multiplicationsPerSecond,
    isLocal,
    holds: () => false,
    link: offer.isFar ? offer.link : undefined,
    spaceBytes: isLocal ? Number.MAX_SAFE_INTEGER : diskBytes,
  }));
  const left = { groups: Math.ceil(chunks / GROUP_CHUNKS), tokens: chunks * positions };
  const { stages, whole, unplaced } = placeStages({ layers, mayCut, peers, replicas, left });
  const takers = whole.map(({ peer }) => ({ from: 0, to: layers.length, peers: [peer] }));
  return { stages, whole: takers, unplaced };
}

function heldLayers(stages: readonly Stage[]): PlacedWork['held'] {
  return new Map(stages.flatMap((stage) => stage.peers.map((peer) => [peer, layersOf(stage)])));
}

/** The tasks of each machine. */
function sharesOf(
  { plan, isFetchedApart }: EstimateRequest,
  workers: readonly EstimateOffer[],
  held: PlacedWork['held'],
): { shares: ReadonlyMap<PeerId, readonly number[]>; limit: Limit | undefined } {
  const schedule = new Schedule(plan, isFetchedApart);
  for (const [peer, layers] of held)
    schedule.step({ kind: 'layers-held', peer, layers: [...layers] }, 0);
  schedule.step({ kind: 'peers-joined', peers: workers }, 0);
  return { shares: schedule.shares(), limit: schedule.limit };
}

function layersOf({ from, to }: Stage): Set<number> {
  return new Set(Array.from({ length: to - from }, (_, at) => from + at));
}

function workOf(
  request: EstimateRequest,
  offer: EstimateOffer,
  tasks: readonly number[],
  stage: Stage | undefined,
): PeerWork {
  const { plan, measuring } = request;
  const own = tasks.flatMap((index) => plan.tasks[index] ?? []);
  const largest = own.reduce((max, { memoryBytes }) => Math.max(max, memoryBytes), 0);
  const stageRam =
    stage === undefined ? 0 : (measuring?.stageRam(stage.from, stage.to, threadsOf(offer)) ?? 0);
  return {
    offer,
    tasks,
    stage,
    heldBytes: heldBytes(request, offer, new Set(tasks), stage),
    ramBytes: Math.max(largest, stageRam),
  };
}

/**
 * Source bytes of its tasks and layers. If machines download the weights themselves, the
 * coordinator stores everything outside of layers for all.
 */
function heldBytes(
  { plan: { tasks }, measuring, isFetchedApart }: EstimateRequest,
  { isLocal }: EstimateOffer,
  own: ReadonlySet<number>,
  stage: Stage | undefined,
): number {
  if (isLocal && isFetchedApart !== true) return 0;
  const layers = stage === undefined ? new Set<number>() : layersOf(stage);
  const isKeptForAll = isFetchedApart === true && measuring !== undefined;
  const isKept = ({ tensor }: Task, index: number): boolean => {
    const layer = layerOf(tensor.name);
    if (layer === undefined && isKeptForAll) return isLocal;
    return own.has(index) && (layer === undefined || !layers.has(layer));
  };
  let bytes = 0;
  for (const [index, task] of tasks.entries()) {
    if (hasSource(task) && isKept(task, index)) bytes += task.group.sourceBytes;
  }
  for (const layer of layers) bytes += measuring?.layers[layer]?.sourceBytes ?? 0;
  return bytes;
}
