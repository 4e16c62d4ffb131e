/**
 * Assigns consecutive layers to peers as pipeline stages, keeping the slowest stage as fast as possible.
 *
 *   layers + allowed boundaries + peers ──▶ placeStages ──▶ stages  (read next: measurement.ts)
 *
 * A peer has one stage and all its weights. Replicas of a stage share the groups of chunks between
 * them, so that their speeds add up. When peers join or leave, the placement is computed again, with
 * the weights that each peer has: among placements near the best, the one that moves the fewest wins.
 *
 * A machine across the internet gets layers only if the run ends earlier with it. If it has space for all
 * layers it gets whole groups instead: no stage waits for it, and less data crosses its link.
 */

import { assert } from '../../util/assert.ts';
import { levelSpeeds } from './placement.ts';
import { type LayerTravel, type LinkSpeed, travelSeconds } from './transfer-time.ts';

export interface LayerCost {
  /** The size of its weights. */
  readonly sourceBytes: number;
  /** The share of that which crosses a link. Default: 1. */
  readonly packedShare?: number;
  /** For one token. */
  readonly multiplications: number;
  /** Absent if all machines are on one LAN. */
  readonly travel?: LayerTravel;
  /** The N in the names of its tensors, which after a loop is not its position. */
  readonly number?: number;
}

export interface StagePeer {
  readonly peer: string;
  /** Work per time, in any unit; with 0 a peer gets nothing. */
  readonly speed: number;
  /** Weights that it may hold at a time; a local peer reads the source itself and needs no space. */
  readonly spaceBytes: number;
  readonly isLocal: boolean;
  /** Whether it has the weights of a layer already. */
  readonly holds: (layer: number) => boolean;
  /** Only for a machine across the internet. */
  readonly link?: LinkSpeed;
  /** For a machine on the coordinator's network, whose link it shares with the others: see homes.ts. */
  readonly lan?: LinkSpeed;
}

/** The layers [from, to), which each of `peers` has. */
export interface Stage {
  readonly from: number;
  readonly to: number;
  readonly peers: readonly string[];
}

export interface StageRequest {
  readonly layers: readonly LayerCost[];
  /** Whether the activations before layer 1 … L - 1 can go to another peer. */
  readonly mayCut: (boundary: number) => boolean;
  readonly peers: readonly StagePeer[];
  /** Peers for each stage, if enough have the space; with 1 each weight is on one peer only. */
  readonly replicas?: number;
  /** What must still run. Default: so much that the time for fetching weights does not count. */
  readonly left?: { readonly groups: number; readonly tokens: number };
  /** Stages to keep, which cover all layers. */
  readonly homes?: readonly Stage[];
  /** Whether the stages follow the order of the peers, whose speeds are exact. */
  readonly isOrdered?: boolean;
}

/** A machine across the internet that runs whole groups through all layers. */
export interface WholeTaker {
  readonly peer: string;
  /** Groups that the stages finish while it runs one. */
  readonly lag: number;
}

export interface StagePlacement {
  /** In the order of the layers, without a gap, from layer 0. */
  readonly stages: readonly Stage[];
  /** Work beside the stages, which then have all layers. */
  readonly whole: readonly WholeTaker[];
  /** The layers after the last stage: the peers have no space for them, wherever they are split. */
  readonly unplaced?: UnplacedLayers;
}

export interface UnplacedLayers {
  readonly from: number;
  readonly to: number;
  readonly sourceBytes: number;
}

// A placement this much slower than the best is as good when it moves fewer weights: the speeds it is computed
// from are no more accurate than that, and weights in transit cannot be used.
const MOVE_SLACK = 1.25;
// With fewer teams every order is tried, in 2^teams × teams × layers² steps at most: about 10 ms.
const ORDERED_TEAMS_MIN = 6;

const MUCH_LEFT = { groups: Number.MAX_SAFE_INTEGER, tokens: Number.MAX_SAFE_INTEGER };

interface Member extends StagePeer {
  /** The size of the weights before layer n that other peers have and it lacks. */
  readonly movedBefore: readonly number[];
}

/** The peers of one stage. */
type Team = readonly Member[];

interface Boundary {
  readonly team: readonly StagePeer[];
  readonly from: number;
  readonly to: number;
}

/** A way to place the layers from 0 on. */
interface Way {
  readonly movedBytes: number;
  readonly slowest: number;
  /** Pairs of teams in a different order from the one they joined in: the last criterion. */
  readonly swaps: number;
  readonly last?: Boundary;
  readonly before?: Way;
}

export function placeStages(request: StageRequest): StagePlacement {
  const { peers, layers } = request;
  const model = new LayerSums(request);
  const to = layers.length;
  const withSpace = peers.filter((peer) => peer.link !== undefined && model.fits([peer], 0, to));
  const others = { ...request, peers: peers.filter((peer) => !withSpace.includes(peer)) };
  const kept = request.homes?.map(({ peers: ids, ...range }) => {
    return { ...range, team: peers.filter(({ peer }) => ids.includes(peer)) };
  });
  const beside = kept ?? placeUseful(others, model);
  const spare = withSpace.filter((peer) => !beside.some(({ team }) => team.includes(peer)));
  const isCovered = model.isCovered(beside);
  // If the others have no space for all layers, they are needed for stages.
  const splits = isCovered ? beside : placeUseful(request, model);
  const whole = isCovered ? wholeTakers(spare, splits, model) : [];
  const stages = splits.map(({ team, ...range }) => {
    return { ...range, peers: team.map(({ peer }) => peer) };
  });
  const from = stages.at(-1)?.to ?? 0;
  if (from === to) return { stages, whole };
  return { stages, whole, unplaced: { from, to, sourceBytes: model.bytes(from, to) } };
}

/** Those that finish a group, weights included, before the stages have run the others. */
function wholeTakers(
  withSpace: readonly StagePeer[],
  splits: readonly Boundary[],
  model: LayerSums,
): WholeTaker[] {
  const { groups, tokens } = model.left;
  const end = model.boundaries.at(-1) ?? 0;
  const slowest = model.slowest(splits);
  return withSpace.flatMap((peer) => {
    if (peer.speed === 0) return [];
    // The sums of a group are sent after it is finished, so both times add up.
    const computing = model.time([{ ...peer, link: undefined }], 0, end);
    const lag = (computing + model.travelling(peer, 0, end)) / slowest;
    const fetching = (model.fetchSeconds(peer, 0, end) * groups) / (slowest * tokens);
    return fetching + lag <= groups - 1 ? [{ peer: peer.peer, lag }] : [];
  });
}

/** Leaves out machines across the internet without which the run ends as early. */
function placeUseful(request: StageRequest, model: LayerSums): readonly Boundary[] {
  let { peers } = request;
  let splits = placeAll(request, model);
  const far = peers
    .flatMap((peer) => (peer.link === undefined ? [] : [{ peer, link: peer.link }]))
    .sort((a, b) => a.link.toBytesPerSecond - b.link.toBytesPerSecond);
  for (const { peer } of far) {
    const others = peers.filter((other) => other !== peer);
    const without = placeAll({ ...request, peers: others }, model);
    const isAsFar = without.at(-1)?.to === splits.at(-1)?.to;
    if (!isAsFar || model.seconds(without) > model.seconds(splits)) continue;
    peers = others;
    splits = without;
  }
  return splits;
}

function placeAll(request: StageRequest, model: LayerSums): readonly Boundary[] {
  const members = membersOf(request, model);
  const replicas = Math.max(1, Math.min(request.replicas ?? 1, members.length));
  let best: readonly Boundary[] = [];
  // If a stage fits into no team of this size, smaller teams make smaller stages.
  for (let size = replicas; size > 0 && !model.isCovered(best); size--) {
    const splits = cutLayers(model, teamsOf(members, size, model));
    if ((splits.at(-1)?.to ?? 0) > (best.at(-1)?.to ?? 0)) best = splits;
  }
  // If each weight must be on one machine only, spare machines stay without a stage.
  const spares = (request.replicas ?? 1) > 1 ? members : [];
  return addSpares(best, spares, model);
}

/** Sums over consecutive layers. */
class LayerSums {
  /** 0, the boundaries where a split is allowed, and the end. */
  readonly boundaries: readonly number[];
  readonly left: NonNullable<StageRequest['left']>;
  readonly isOrdered: boolean;
  readonly #layers: readonly LayerCost[];
  readonly #bytesBefore: readonly number[];
  readonly #workBefore: readonly number[];

  constructor({ layers, mayCut, left = MUCH_LEFT, isOrdered = false }: StageRequest) {
    assert(layers.length > 0, 'there are no layers to place');
    this.left = left;
    this.isOrdered = isOrdered;
    this.#layers = layers;
    const inner = layers.map((_, layer) => layer).filter((layer) => layer > 0 && mayCut(layer));
    this.boundaries = [0, ...inner, layers.length];
    this.#bytesBefore = sumsBefore(layers.map(({ sourceBytes }) => sourceBytes));
    this.#workBefore = sumsBefore(layers.map(({ multiplications }) => multiplications));
  }

  bytes(from: number, to: number): number {
    return (this.#bytesBefore[to] ?? 0) - (this.#bytesBefore[from] ?? 0);
  }

  /** The time that a team takes for one token, in the unit of the speeds. */
  time(team: readonly StagePeer[], from: number, to: number): number {
    const work = (this.#workBefore[to] ?? 0) - (this.#workBefore[from] ?? 0);
    const rate = team.reduce((sum, { speed, link }) => {
      return sum + 1 / Math.max(work / speed, this.travelling({ link }, from, to));
    }, 0);
    return 1 / rate;
  }

  /** The part of it that its link takes. */
  travelling({ link }: Pick<StagePeer, 'link'>, from: number, to: number): number {
    return link === undefined ? 0 : travelSeconds(link, this.#layers, from, to);
  }

  slowest(splits: readonly Boundary[]): number {
    return splits.reduce(
      (most, { team, from, to }) => Math.max(most, this.time(team, from, to)),
      0,
    );
  }

  /** The time until a machine across the internet has the weights that it lacks. */
  fetchSeconds({ link, holds }: StagePeer, from: number, to: number): number {
    if (link === undefined) return 0;
    let bytes = 0;
    for (let layer = from; layer < to; layer++) {
      if (!holds(layer)) bytes += this.bytes(layer, layer + 1);
    }
    return bytes / link.toBytesPerSecond;
  }

  /** The time until everything is done: a stage that waits for its weights delays the others. */
  seconds(splits: readonly Boundary[]): number {
    const fetching = splits.flatMap(({ team, from, to }) =>
      team.map((member) => this.fetchSeconds(member, from, to)),
    );
    return this.slowest(splits) * this.left.tokens + Math.max(0, ...fetching);
  }

  fits(team: readonly StagePeer[], from: number, to: number): boolean {
    const bytes = this.bytes(from, to);
    return team.every(({ isLocal, spaceBytes }) => isLocal || bytes <= spaceBytes);
  }

  isCovered(splits: readonly Boundary[]): boolean {
    return splits.at(-1)?.to === this.boundaries.at(-1);
  }
}

function sumsBefore(numbers: readonly number[]): number[] {
  const sums = [0];
  for (const number of numbers) sums.push((sums.at(-1) ?? 0) + number);
  return sums;
}

function movedBytes(team: Team, from: number, to: number): number {
  return team.reduce(
    (sum, { movedBefore }) => sum + (movedBefore[to] ?? 0) - (movedBefore[from] ?? 0),
    0,
  );
}

/** The working peers by the first layer that they have; one without any takes the first gap, or is last. */
function membersOf({ peers, layers }: StageRequest, model: LayerSums): Member[] {
  const working = peers.filter(({ speed }) => speed > 0);
  // Machines across the internet get what pays off, not equal parts.
  const near = working.filter(({ link }) => link === undefined);
  const levels = levelSpeeds(near.map(({ speed }) => speed));
  const speeds = new Map(near.map((peer, index) => [peer, levels[index]]));
  const isHeld = layers.map((_, layer) => working.some(({ holds }) => holds(layer)));
  const gap = isHeld.includes(false) ? isHeld.indexOf(false) : layers.length;
  const members = working.map((peer) => {
    const moved = isHeld.map((held, layer) =>
      held && !peer.isLocal && !peer.holds(layer) ? model.bytes(layer, layer + 1) : 0,
    );
    const first = layers.findIndex((_, layer) => peer.holds(layer));
    const speed = model.isOrdered ? peer.speed : (speeds.get(peer) ?? peer.speed);
    const member = { ...peer, speed, movedBefore: sumsBefore(moved) };
    return { member, place: first < 0 ? gap : first };
  });
  return members.sort((a, b) => a.place - b.place).map(({ member }) => member);
}

/** Teams of `size`; peers left over join a team later. A team of all has every peer with space for all. */
function teamsOf(members: readonly Member[], size: number, model: LayerSums): Team[] {
  if (size === members.length) {
    const end = model.boundaries.at(-1) ?? 0;
    const withSpace = members.filter((member) => model.fits([member], 0, end));
    return withSpace.length > 0 ? [withSpace] : members.length === 1 ? [members] : [];
  }
  return Array.from({ length: Math.floor(members.length / size) }, (_, index) =>
    members.slice(index * size, (index + 1) * size),
  );
}

/** As many layers as fit; among the ways near the fastest, one that moves few weights. */
function cutLayers(model: LayerSums, teams: readonly Team[]): Boundary[] {
  const fastest = bestWay(model, teams, Number.POSITIVE_INFINITY, (a, b) => a.slowest - b.slowest);
  const near = bestWay(
    model,
    teams,
    fastest.slowest * MOVE_SLACK,
    (a, b) => a.movedBytes - b.movedBytes || a.slowest - b.slowest || a.swaps - b.swaps,
  );
  const splits: Boundary[] = [];
  for (let way: Way | undefined = near; way?.last !== undefined; way = way.before) {
    splits.unshift(way.last);
  }
  return splits;
}

/** The first by `order` among the ways that reach furthest with no stage above `timeMax`. */
function bestWay(
  model: LayerSums,
  teams: readonly Team[],
  timeMax: number,
  order: (a: Way, b: Way) => number,
): Way {
  const { boundaries } = model;
  // For each boundary, by the teams that are used on the way there.
  const ways = boundaries.map(() => new Map<number, Way>());
  ways[0]?.set(0, { movedBytes: 0, slowest: 0, swaps: 0 });
  const extend = (before: Way, start: number, { team, used, swaps }: Next): void => {
    const from = boundaries[start] ?? 0;
    for (let end = start + 1; end < boundaries.length; end++) {
      const to = boundaries[end] ?? 0;
      if (!model.fits(team, from, to)) return;
      const time = model.time(team, from, to);
      // A later boundary may give a smaller stage.
      if (time > timeMax) continue;
      const way: Way = {
        movedBytes: before.movedBytes + movedBytes(team, from, to),
        slowest: Math.max(before.slowest, time),
        swaps: before.swaps + swaps,
        last: { team, from, to },
        before,
      };
      const known = ways[end]?.get(used);
      if (known === undefined || order(way, known) < 0) ways[end]?.set(used, way);
    }
  };
  ways.forEach((known, start) => {
    for (const [used, way] of known) {
      for (const next of nextTeams(teams, used, model.isOrdered)) extend(way, start, next);
    }
  });
  const furthest = ways.findLast(({ size }) => size > 0)?.values() ?? [];
  return [...furthest].reduce((best, way) => (order(way, best) < 0 ? way : best));
}

/** A team that may follow, and the teams used then: a set of bits, or how many of the first. */
interface Next {
  readonly team: Team;
  readonly used: number;
  /** Teams that joined later but were used before it. */
  readonly swaps: number;
}

function nextTeams(teams: readonly Team[], used: number, isOrdered: boolean): Next[] {
  if (isOrdered || teams.length >= ORDERED_TEAMS_MIN) {
    return teams.slice(used).map((team, index) => ({ team, used: used + index + 1, swaps: 0 }));
  }
  const isUsed = teams.map((_, index) => (used >> index) % 2 === 1);
  return teams.flatMap((team, index) =>
    isUsed[index] === true
      ? []
      : [{ team, used: used | (1 << index), swaps: isUsed.slice(index).filter(Boolean).length }],
  );
}

/** Each of `spares` without a stage becomes a replica of the slowest stage that it has space for. */
function addSpares(
  splits: readonly Boundary[],
  spares: readonly Member[],
  model: LayerSums,
): Boundary[] {
  const stages = splits.map(({ team, from, to }) => ({ team: [...team], from, to }));
  for (const spare of spares) {
    if (stages.some(({ team }) => team.includes(spare))) continue;
    const cost = ({ team, from, to }: Boundary): [number, number] => [
      -model.time(team, from, to),
      movedBytes([spare], from, to),
    ];
    stages
      .filter(({ from, to }) => model.fits([spare], from, to))
      .map((stage) => ({ stage, cost: cost(stage) }))
      .sort((a, b) => a.cost[0] - b.cost[0] || a.cost[1] - b.cost[1])[0]
      ?.stage.team.push(spare);
  }
  return stages;
}

export function isSamePlacement(a: readonly Stage[], b: readonly Stage[]): boolean {
  const text = (stages: readonly Stage[]): string =>
    stages.map(({ from, to, peers }) => [from, to, ...peers].join(' ')).join('\n');
  return text(a) === text(b);
}

/** The stages without this peer. */
export function withoutPeer(stages: readonly Stage[], id: string): Stage[] {
  return stages.map((stage) => ({ ...stage, peers: stage.peers.filter((peer) => peer !== id) }));
}
