/**
 * Assigns tasks to peers, so that source bytes are sent at most once and the stage ends soonest.
 *
 *   tasks + offers + held layers ──▶ homes first, then balance.ts for the rest ──▶ the tasks of each peer
 *
 * Tasks without a home are cut into consecutive runs, so that each peer reads few ranges of the source.
 * Read next: schedule.ts, which corrects the placement while the stage runs.
 */

import { tokenEmbedding } from '../models/categories.ts';
import type { Task } from '../plan/plan.ts';
import { balance, type Limit, leastSeconds, type Taker } from './balance.ts';
import {
  addLoad,
  type Load,
  linkSeconds,
  loadOf,
  noLoad,
  type PeerId,
  type PeerOffer,
  peerSeconds,
  servingSeconds,
  sharedLink,
  taskWork,
} from './task-costs.ts';

// A machine in use measures its own speed no better than this: two peers whose speeds differ
// by less get equal shares, so that equal machines have equal parts of the model.
const SPEED_NOISE = 1.5;
/** A pinned task leaves its home only if that shortens the stage by this share. */
export const PINNED_GAIN_MIN = 0.1;

/** The layer that a tensor of a GGUF belongs to; undefined for tensors outside of layers. */
export function layerOf(tensor: string): number | undefined {
  const number = /^blk\.(\d{1,6})\./.exec(tensor)?.[1];
  return number === undefined ? undefined : Number(number);
}

/** Speeds above 0; those within the noise of the highest are set to it. */
export function levelSpeeds(speeds: readonly number[]): number[] {
  const fastest = Math.max(...speeds);
  return speeds.map((speed) => (fastest / speed < SPEED_NOISE ? fastest : speed));
}

/** The tasks of a plan with their costs, and which peer has the inputs of which. */
export class TaskInputs {
  readonly tasks: readonly Task[];
  /** Whether each machine downloads its source bytes, so that they do not pass the coordinator. */
  readonly workersDownload: boolean;
  readonly #work: readonly number[];
  readonly #layers: readonly (number | 'head' | undefined)[];
  readonly #lastLayer: number;
  #isPinned = false;
  readonly #held = new Map<PeerId, ReadonlySet<number | 'head'>>();
  /** By peer, also if it left: tasks whose source bytes it has, and their sum. */
  readonly #stored = new Map<PeerId, { readonly tasks: Set<number>; bytes: number }>();

  constructor(tasks: readonly Task[], workersDownload: boolean, workOf = taskWork) {
    this.tasks = tasks;
    this.workersDownload = workersDownload;
    this.#work = tasks.map(workOf);
    const nameOf = ({ tensor }: Task): string => tensor.originalName ?? tensor.name;
    const names = [...new Set(tasks.map(nameOf))];
    // MTP layers follow the last layer, and no pass runs them.
    const mtp = new Set(names.filter((name) => name.includes('.nextn.')).map(layerOf));
    const output = names.includes('output.weight') ? 'output.weight' : tokenEmbedding;
    const placeOf = (name: string): number | 'head' | undefined => {
      if (name === output || name.startsWith('output_norm.')) return 'head';
      return mtp.has(layerOf(name)) ? undefined : layerOf(name);
    };
    const places = new Map(names.map((name) => [name, placeOf(name)]));
    this.#layers = tasks.map((task) => places.get(nameOf(task)));
    this.#lastLayer = this.#layers.reduce<number>(
      (last, layer) => (typeof layer === 'number' ? Math.max(last, layer) : last),
      -1,
    );
  }

  /** Whether the run has homes. All its tasks are pinned then: those of no held layer to the coordinator. */
  get isPinned(): boolean {
    return this.#isPinned;
  }

  /** Makes the peer a home of these layers; the number after the last layer stands for the head. */
  hold(peer: PeerId, layers: Iterable<number>): void {
    this.#held.set(peer, new Set([...layers].map((at) => (at > this.#lastLayer ? 'head' : at))));
    this.#isPinned = [...this.#held.values()].some(({ size }) => size > 0);
    for (const task of this.tasks.keys()) if (this.isHome(peer, task)) this.give(peer, task);
  }

  isHome(peer: PeerId, task: number): boolean {
    const layer = this.#layers[task];
    return layer !== undefined && this.#held.get(peer)?.has(layer) === true;
  }

  give(peer: PeerId, task: number): void {
    const stored = this.#stored.get(peer) ?? { tasks: new Set(), bytes: 0 };
    this.#stored.set(peer, stored);
    if (!stored.tasks.has(task)) stored.bytes += this.sourceBytes(task);
    stored.tasks.add(task);
  }

  has(peer: PeerId, task: number): boolean {
    return this.#stored.get(peer)?.tasks.has(task) === true;
  }

  /** How many more source bytes the peer may get. */
  spaceOf({ peer, isLocal, diskBytes }: PeerOffer): number {
    if (isLocal) return Number.POSITIVE_INFINITY;
    return Math.max(0, diskBytes - (this.#stored.get(peer)?.bytes ?? 0));
  }

  sourceBytes(task: number): number {
    return this.tasks[task]?.group.sourceBytes ?? 0;
  }

  /** Only the coordinator can run the others. */
  hasSource(task: number): boolean {
    return (this.tasks[task]?.group.ranges.length ?? 0) > 0;
  }

  /** @param offer undefined for any worker that lacks the inputs */
  loadOn(offer: PeerOffer | undefined, index: number): Load {
    const [task, work = 0] = [this.tasks[index], this.#work[index]];
    if (task === undefined || !this.hasSource(index)) return noLoad();
    if (offer?.isLocal) return { ...loadOf(task, work, true), returnedBytes: 0 };
    return loadOf(task, work, this.workersDownload || (!!offer && this.has(offer.peer, index)));
  }
}

interface Share extends Taker {
  readonly tasks: number[];
}

export interface Placed {
  /** For each offer, in the order of the plan. */
  readonly tasks: ReadonlyMap<PeerId, readonly number[]>;
  /** Tasks for which no peer has space. */
  readonly unplaced: readonly number[];
  /** Set if the workers get none of the tasks without a home, although they have space. */
  readonly limit?: Limit;
}

export function placeTasks(
  inputs: TaskInputs,
  waiting: readonly number[],
  offers: readonly PeerOffer[],
): Placed {
  const working = offers.filter(({ speed }) => speed > 0);
  const speeds = levelSpeeds(working.map(({ speed }) => speed));
  const levelled = working.map((offer, at) => ({ ...offer, speed: speeds[at] ?? 0 }));
  const { shares, free, load } = placeAtHomes(inputs, waiting, levelled);
  const { parts, limit } = balance(shares, load, !inputs.workersDownload);
  const unplaced = cut(
    inputs,
    free,
    shares,
    parts.map((part) => part * load.work),
  );
  const tasks = new Map(offers.map(({ peer }): [PeerId, number[]] => [peer, []]));
  for (const share of shares) tasks.set(share.offer.peer, share.tasks);
  const local = offers.find(({ isLocal }) => isLocal);
  const generated = (local && tasks.get(local.peer)) ?? unplaced;
  for (const task of waiting) if (!inputs.hasSource(task)) generated.push(task);
  for (const own of tasks.values()) own.sort((a, b) => a - b);
  const hasSpace = shares.some(({ offer, partMax }) => !offer.isLocal && partMax > 0);
  return { tasks, unplaced, limit: hasSpace ? limit : undefined };
}

/** Gives each task to the peer that has its inputs; of several, to the one that would finish first. */
function placeAtHomes(
  inputs: TaskInputs,
  waiting: readonly number[],
  offers: readonly PeerOffer[],
): { shares: Share[]; free: number[]; load: Load } {
  // Sorted by id, not by who connected first: a resumed run gives each worker the source that it has.
  const shares = offers
    .map((offer) => ({ offer, load: noLoad(), tasks: [] as number[] }))
    .sort(
      ({ offer: a }, { offer: b }) =>
        Number(b.isLocal) - Number(a.isLocal) || (a.peer < b.peer ? -1 : 1),
    );
  const fallback = inputs.isPinned ? shares.find(({ offer }) => offer.isLocal) : undefined;
  const [free, load] = [[] as number[], noLoad()];
  let freeBytes = 0;
  for (const task of waiting) {
    if (!inputs.hasSource(task)) continue;
    const home = soonestHome(inputs, task, shares) ?? fallback;
    (home?.tasks ?? free).push(task);
    addLoad(home?.load ?? load, inputs.loadOn(home?.offer, task));
    if (home === undefined) freeBytes += inputs.sourceBytes(task);
  }
  const partOf = (offer: PeerOffer): number => inputs.spaceOf(offer) / Math.max(1, freeBytes);
  return {
    shares: shares.map((share) => ({ ...share, partMax: partOf(share.offer) })),
    free,
    load,
  };
}

function soonestHome<Home extends Omit<Taker, 'partMax'>>(
  inputs: TaskInputs,
  task: number,
  homes: readonly Home[],
): Home | undefined {
  let [found, soonest] = [undefined as Home | undefined, Number.POSITIVE_INFINITY];
  for (const home of homes) {
    const { offer, load } = home;
    if (!(offer.isLocal ? inputs.isHome(offer.peer, task) : inputs.has(offer.peer, task))) continue;
    const seconds = peerSeconds(offer, addLoad(inputs.loadOn(offer, task), load));
    if (seconds < soonest) [found, soonest] = [home, seconds];
  }
  return found;
}

/** Adds a consecutive run of tasks to each share, with about its target of work. @returns those that fit nowhere */
function cut(
  inputs: TaskInputs,
  free: readonly number[],
  shares: readonly Share[],
  targets: readonly number[],
): number[] {
  const spaces = shares.map(({ offer }) => inputs.spaceOf(offer));
  const unplaced: number[] = [];
  let [at, lack] = [0, targets[0] ?? 0];
  for (const task of free) {
    const [{ work }, bytes] = [inputs.loadOn(undefined, task), inputs.sourceBytes(task)];
    while (lack < work / 2 && at + 1 < shares.length) lack += targets[++at] ?? 0;
    lack -= work;
    const fits = (index: number): boolean => bytes <= (spaces[index] ?? -1);
    const taker = fits(at) && targets[at] ? at : spaces.indexOf(Math.max(...spaces));
    if (fits(taker)) {
      shares[taker]?.tasks.push(task);
      spaces[taker] = (spaces[taker] ?? 0) - bytes;
    } else unplaced.push(task);
  }
  return unplaced;
}

export interface QuantizeStage {
  readonly tasks: readonly Task[];
  readonly offers: readonly PeerOffer[];
  /** The layers of each home, as in the event `layers-held`. */
  readonly held?: ReadonlyMap<PeerId, Iterable<number>>;
  readonly workersDownload?: boolean;
  /** The work of a task, if it was measured; see task-costs.ts. */
  readonly workOf?: (task: Task) => number;
}

/** Predicts the seconds of the stage; infinite if the machines have no space for it. */
export function quantizeSeconds(stage: QuantizeStage): number {
  const { tasks, held = [], workersDownload = false, workOf } = stage;
  const inputs = new TaskInputs(tasks, workersDownload, workOf);
  for (const [peer, layers] of held) inputs.hold(peer, layers);
  const offers = stage.offers.filter(({ speed }) => speed > 0);
  const { shares, load } = placeAtHomes(inputs, [...tasks.keys()], offers);
  // Blocks come back over the coordinator's link, wherever the source is from.
  const { seconds } = balance(shares, load);
  const local = shares.find(({ offer }) => offer.isLocal);
  if (local === undefined || !inputs.isPinned) return seconds;
  const moved = leastSeconds((within) => isHelpEnough(within, local, shares));
  return Math.min(seconds, moved / (1 - PINNED_GAIN_MIN));
}

/** Whether the stage ends in time if the coordinator takes the tasks that homes would finish later. */
function isHelpEnough(seconds: number, local: Share, shares: readonly Share[]): boolean {
  const { speed } = local.offer;
  const homes = shares
    .filter((share) => share !== local && share.load.tasks > 0)
    .map((home) => ({ ...home, kept: Math.min(1, seconds / peerSeconds(home.offer, home.load)) }));
  const carried = homes.reduce((sum, { load, kept }) => addLoad(sum, load, kept), noLoad());
  const needed = linkSeconds(sharedLink(shares.map(({ offer }) => offer)), carried);
  const scale = needed > seconds ? seconds / needed : 1;
  let busy = peerSeconds(local.offer, local.load);
  for (const { offer, load, kept } of homes) {
    const part = scale * kept;
    busy += part * servingSeconds(speed, offer, load) + (1 - part) * peerSeconds(local.offer, load);
  }
  return busy <= seconds;
}
