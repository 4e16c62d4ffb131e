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
import { layerSpeed } from '../schedule/devices.ts';
import {
  type HomeStage,
  type HomesRequest,
  placeHomes,
  stagesUpTo,
  withWorkAhead,
} from '../schedule/homes.ts';
import { layerNumbers } from '../schedule/layer-costs.ts';
import { layerOf } from '../schedule/placement.ts';
import { type PeerId, Schedule } from '../schedule/schedule.ts';
import type { Stage, UnplacedLayers } from '../schedule/stages.ts';
import { byteSeconds } from '../schedule/task-costs.ts';
import {
  type EstimateOffer,
  type EstimateRequest,
  hasSource,
  isComputing,
  runWorkOf,
} from './request.ts';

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
  /** Of the measurement. */
  readonly stages: readonly Stage[];
  /** Of all passes, and what they were chosen from; undefined if there is no pass. */
  readonly homes?: { readonly stages: readonly Stage[]; readonly request: HomesRequest };
  /** Machines that get no layers because of their links. */
  readonly linkBound: readonly PeerId[];
  /** Those that get none because they are much slower than another. */
  readonly tooSlow?: readonly PeerId[] | undefined;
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

/** Enough for the time of a pass, and quick even for a large plan. */
export type PlacedLayers = Omit<PlacedWork, 'peers' | 'held' | 'limit' | 'unassignedBytes'> & {
  readonly peers: readonly Pick<PeerWork, 'offer'>[];
};

export function placeLayers(request: EstimateRequest): PlacedLayers {
  // The machine with SOURCE always takes part: it runs the tasks without source bytes, and writes the outputs.
  const computing = request.peers.filter((offer) => offer.isLocal || isComputing(offer));
  const weak: WeakPeer[] = [];
  // If the machine with SOURCE has too little memory, the run fails, so it is not left out.
  const strong = (from: readonly EstimateOffer[], part: WeakPeer['for']): EstimateOffer[] =>
    from.filter((offer) => {
      const neededBytes = offer.isLocal ? 0 : leastBytes(request, offer, part);
      const isStrong = neededBytes <= offer.memoryBytes;
      if (!isStrong) weak.push({ offer, for: part, neededBytes });
      return isStrong;
    });
  const workers = strong(computing, 'task');
  const peers = workers.map((offer) => ({ offer }));
  return { ...stagesOf(request, workers, strong), peers, weak };
}

export function placeWork(request: EstimateRequest): PlacedWork {
  const layers = placeLayers(request);
  const workers = layers.peers.map(({ offer }) => offer);
  const { stages, whole, homes } = layers;
  const held = heldLayers([...(homes?.stages ?? []), ...whole], workers[0]?.peer);
  const { shares, limit } = sharesOf(request, workers, held);
  const isPlaced = new Uint8Array(request.plan.tasks.length);
  for (const tasks of shares.values()) for (const task of tasks) isPlaced[task] = 1;
  const unassignedBytes = request.plan.tasks.reduce((sum, task, index) => {
    return hasSource(task) && isPlaced[index] === 0 ? sum + task.group.sourceBytes : sum;
  }, 0);
  const peers = workers.map((offer) => {
    const stage = [...stages, ...whole].find((one) => one.peers.includes(offer.peer));
    return workOf(request, offer, shares.get(offer.peer) ?? [], stage);
  });
  return { ...layers, peers, held, limit, unassignedBytes };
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

function threadsOf({ devices }: EstimateOffer): number {
  return Math.max(1, devices.cpu.threads);
}

function stagesOf(
  request: EstimateRequest,
  workers: readonly EstimateOffer[],
  strong: (from: readonly EstimateOffer[], part: WeakPeer['for']) => EstimateOffer[],
): Pick<PlacedWork, 'stages' | 'whole' | 'unplaced' | 'homes' | 'linkBound' | 'tooSlow'> {
  const { measuring, workersDownload, overlapsPasses } = request;
  const work = runWorkOf(request);
  if (work === undefined) return { stages: [], whole: [], unplaced: undefined, linkBound: [] };
  // As in the run, whose homes serve all its passes.
  const pass = { cardShare: (measuring ?? request.searching?.pass ?? request.scoring)?.cardShare };
  const peers = strong(workers, 'layer').map(({ peer, diskBytes, isLocal, ...offer }) => ({
    peer,
    speed: layerSpeed(offer.devices, pass),
    isLocal,
    holds: () => false,
    [offer.isFar ? 'link' : 'lan']: offer.link,
    spaceBytes: isLocal ? Number.MAX_SAFE_INTEGER : diskBytes,
  }));
  const { layers, replicas, chunks = 0, positions = 0 } = { ...work, ...measuring };
  // A search that comes first places the layers for all the work ahead.
  const tokens = overlapsPasses ? 0 : chunks * positions;
  const left = { groups: Math.ceil(chunks / GROUP_CHUNKS), tokens };
  const sending = { workersDownload, byteSeconds: byteSeconds(workers[0]?.speed ?? 0) };
  const first = { ...sending, layers, mayCut: work.mayCut, peers, replicas, left };
  const asked = withWorkAhead(first, work, firstStage(request));
  const { stages, whole, unplaced, linkBound = [], tooSlow } = placeHomes(asked);
  const homes = { stages, request: asked };
  if (measuring === undefined)
    return { stages: [], whole: [], unplaced, homes, linkBound, tooSlow };
  const takers = whole.map(({ peer }) => ({ from: 0, to: layers.length, peers: [peer] }));
  const measured = unplaced ? stages : stagesUpTo(stages, layers.length);
  return { stages: measured, whole: takers, unplaced, homes, linkBound, tooSlow };
}

function firstStage({ measuring, searching, overlapsPasses }: EstimateRequest): HomeStage {
  if (measuring && !overlapsPasses) return 'measure';
  return searching ? 'search' : 'quantize';
}

/** If the coordinator has all layers, the schedule is free to use the other machines. */
function heldLayers(stages: readonly Stage[], local: PeerId | undefined): PlacedWork['held'] {
  const held = stages.flatMap((stage) =>
    stage.peers.map((peer) => [peer, layersOf(stage)] as const),
  );
  return new Map(held.length === 1 && held[0]?.[0] === local ? [] : held);
}

/** The tasks of each machine. */
function sharesOf(
  { plan, measuring, workersDownload }: EstimateRequest,
  workers: readonly EstimateOffer[],
  held: PlacedWork['held'],
): { shares: ReadonlyMap<PeerId, readonly number[]>; limit: Limit | undefined } {
  const schedule = new Schedule(plan, workersDownload);
  for (const [peer, layers] of held)
    schedule.step(
      { kind: 'layers-held', peer, layers: [...layerNumbers(measuring?.layers ?? [], layers)] },
      0,
    );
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
  { plan: { tasks }, measuring, workersDownload }: EstimateRequest,
  { isLocal }: EstimateOffer,
  own: ReadonlySet<number>,
  stage: Stage | undefined,
): number {
  if (isLocal && workersDownload !== true) return 0;
  const layers = stage === undefined ? new Set<number>() : layersOf(stage);
  const numbers = layerNumbers(measuring?.layers ?? [], layers);
  const isKeptForAll = workersDownload === true && measuring !== undefined;
  const isKept = ({ tensor }: Task, index: number): boolean => {
    const layer = layerOf(tensor.name);
    if (layer === undefined && isKeptForAll) return isLocal;
    return own.has(index) && (layer === undefined || !numbers.has(layer));
  };
  let bytes = 0;
  for (const [index, task] of tasks.entries()) {
    if (hasSource(task) && isKept(task, index)) bytes += task.group.sourceBytes;
  }
  for (const layer of layers) bytes += measuring?.layers[layer]?.sourceBytes ?? 0;
  return bytes;
}
