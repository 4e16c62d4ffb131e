/**
 * Chooses the home of each layer: the machine that runs it in every pass of a run, and quantizes it.
 *
 *   layers + peers + the work ahead ──▶ a few placements (stages.ts) ──▶ the one with which the run ends first ──▶ move-layers.ts
 *
 * The coordinator sends the weights over one link, in the order of the layers. A later stage therefore starts
 * later, and deserves fewer layers in the first pass; in the passes after it, equal shares are best. Over a slow
 * link the coordinator is faster alone, so it gives layers away only for a clear gain. A machine that is much slower
 * than the others also has to show a clear gain, or it lends only its disk and its memory.
 */

import { moveLayers } from './move-layers.ts';
import { levelSpeeds } from './placement.ts';
import {
  type LayerCost,
  placeStages,
  type Stage,
  type StagePeer,
  type StagePlacement,
  type StageRequest,
} from './stages.ts';
import type { LinkSpeed } from './transfer-time.ts';

/** What a run does with its layers after the pass for which they are placed. */
export interface WorkAhead {
  /** Of all later passes. */
  readonly tokens: number;
  /** For each byte of weights: the multiplications that take as long as quantizing it. */
  readonly quantizing: number;
  /** For each byte of weights: the bytes of blocks and Gram matrices that go to the coordinator. */
  readonly returned: number;
}

const NOTHING_AHEAD: WorkAhead = { tokens: 0, quantizing: 0, returned: 0 };

export interface HomesRequest extends StageRequest {
  readonly left: NonNullable<StageRequest['left']>;
  readonly ahead?: WorkAhead;
  /** The layers before this one belong to earlier windows, and are not placed. Default: 0. */
  readonly firstLayer?: number;
  /** Whether each machine downloads its weights from a hub, so that the coordinator sends none. */
  readonly workersDownload?: boolean;
  /** Whether a machine runs its first layers while the weights of its others arrive. */
  readonly startsEarly?: boolean;
  /** The time that sending or receiving a byte takes from computing. Default: none. */
  readonly byteSeconds?: number;
  /** How many times slower than they offer the machines are taken to compute. Default: 1. */
  readonly slowdown?: number | undefined;
}

// A whole layer, with attention, norms, experts of few tokens and sums, does this share of the multiplications
// that the matmul of an offer does in the same time: docs/internals/costs.md.
export const LAYER_SHARE = 0.7;
// The speeds of links and machines are not known well enough to save less.
const SECONDS_MIN = 3;
// The model leaves out the messages, and the waits between passes. A smaller gain may turn out to be a loss.
const GAIN_MIN = 0.05;
// The parts of the sending time that a placement makes up for: none suits a long run, all a single pass.
const SKEWS = [0, 0.125, 0.25, 0.5, 1, 2, 4];
// A token's share of the messages about a short chunk costs as much as moving this many bytes.
const TOKEN_MESSAGE_BYTES = 1700;
// A link that is this many times slower than the best may be worth leaving out.
const SLOW_LINK_TIMES = 2;
// Above 10 Gbit/s, as on loopback, the cost of sending is CPU time, not the link.
const FAST_LINK_BYTES_PER_SECOND = 1.25e9;

// Beside a machine that is this many times as fast, as with a graphics card, a slow one has only a layer or two.
const SLOW_MACHINE_TIMES = 5;
// Its stage takes as long as theirs, and delays every pass while the pipeline fills. The model counts that only once.
const SLOW_MACHINE_GAIN_MIN = 0.25;

export interface HomesPlacement extends StagePlacement {
  /** Peers that would get layers if their links were faster. */
  readonly linkBound?: readonly string[];
  /** Peers that get none because they are much slower than another. */
  readonly tooSlow?: readonly string[];
}

export const WHY_TOO_SLOW = 'it is so much slower that the other machines would wait for it';

/** Why such peers get none, for the user. */
export function whyLinkBound(link: LinkSpeed): string {
  if (link.toBytesPerSecond > FAST_LINK_BYTES_PER_SECOND)
    return 'sending it the weights and activations would take about as much CPU time as it saves';
  const speed = `${(link.toBytesPerSecond / 1e6).toFixed(1)} MB/s`;
  return `at ${speed}, sending the weights and activations would take longer than it saves`;
}

export function placeHomes(request: HomesRequest): HomesPlacement {
  const { firstLayer: first = 0, layers, peers, homes, mayCut, slowdown = 1 } = request;
  const placement = placeUnlessSlow({
    ...request,
    byteSeconds: slowdown * (request.byteSeconds ?? 0),
    layers: layers.slice(first),
    peers: peers.map((peer) => ({
      ...peer,
      speed: peer.speed / slowdown,
      holds: (layer) => peer.holds(first + layer),
    })),
    homes: homes?.map((stage) => shift(stage, -first)),
    mayCut: (boundary) => mayCut(first + boundary),
  });
  const { stages, unplaced } = placement;
  return {
    ...placement,
    stages: stages.map((stage) => shift(stage, first)),
    ...(unplaced && { unplaced: shift(unplaced, first) }),
  };
}

function shift<Range extends Pick<Stage, 'from' | 'to'>>(range: Range, layers: number): Range {
  return { ...range, from: range.from + layers, to: range.to + layers };
}

function placeUnlessSlow(request: HomesRequest): HomesPlacement {
  const all = placeLayers(request);
  const { peers, homes, replicas = 1 } = request;
  if (homes !== undefined || replicas > 1 || all.unplaced !== undefined) return all;
  const used = peers.filter(({ peer }) => all.stages.some((stage) => stage.peers.includes(peer)));
  const fastest = Math.max(...used.map(({ speed }) => speed));
  const slow = peers.filter(({ speed }) => speed > 0 && speed * SLOW_MACHINE_TIMES < fastest);
  const tooSlow = slow.map(({ peer }) => peer);
  if (slow.length === 0) return all;
  if (!slow.some((peer) => used.includes(peer)))
    return { ...all, tooSlow: tooSlow.filter((id) => !all.whole.some(({ peer }) => peer === id)) };
  const without = placeLayers({ ...request, peers: peers.filter((peer) => !slow.includes(peer)) });
  const limit = (1 - SLOW_MACHINE_GAIN_MIN) * runSeconds(request, without.stages);
  const areNeeded = without.unplaced !== undefined || runSeconds(request, all.stages) <= limit;
  return areNeeded ? all : { ...without, tooSlow };
}

function placeLayers(asked: HomesRequest): HomesPlacement {
  const request = { ...asked, peers: levelled(asked.peers) };
  const balanced = placeStages(asked);
  if (request.homes !== undefined || balanced.unplaced !== undefined) return balanced;
  // With replicas the user has chosen to send the weights several times.
  if ((request.replicas ?? 1) > 1) return balanced;
  const unlinked = request.peers.map(({ lan: _, ...peer }) => peer);
  const seconds = runSeconds(request, balanced.stages);
  if (seconds - runSeconds({ ...request, peers: unlinked }, balanced.stages) < SECONDS_MIN) {
    return balanced;
  }
  const timed = (peers: readonly StagePeer[]) => {
    const placement = placeStages({ ...request, peers, isOrdered: true });
    const isPlaced = placement.unplaced === undefined;
    return { placement, seconds: isPlaced ? runSeconds(request, placement.stages) : Infinity };
  };
  const alone = timed(request.peers.filter(({ lan }) => lan === undefined));
  // Where the coordinator is not first, it sends the embeddings beside its own activations.
  const isFirst = balanced.stages[0]?.peers.includes(alone.placement.stages[0]?.peers[0] ?? '');
  const unordered = { placement: balanced, seconds: isFirst ? seconds : seconds / (1 - GAIN_MIN) };
  const shared = candidatesOf(request)
    .map(timed)
    .reduce((best, each) => (each.seconds < best.seconds ? each : best), unordered);
  // Machines that download their own weights also gain by that, which the model leaves out.
  const gainMin = request.workersDownload ? 0 : GAIN_MIN;
  const stages = moveLayers(request, shared.placement.stages, (each) => runSeconds(request, each));
  const isGain = runSeconds(request, stages) <= (1 - gainMin) * alone.seconds;
  const placement = isGain ? { ...shared.placement, stages } : alone.placement;
  const used = new Set(placement.stages.flatMap(({ peers }) => peers));
  const idle = balanced.stages.flatMap(({ peers }) => peers).filter((peer) => !used.has(peer));
  return { ...placement, linkBound: idle };
}

/** The working peers. Small differences in their speeds are noise, which must not decide a placement. */
function levelled(all: readonly StagePeer[]): StagePeer[] {
  const working = all.filter(({ speed }) => speed > 0);
  const levels = levelSpeeds(working.map(({ speed }) => speed));
  return working.map((peer, at) => ({ ...peer, speed: levels[at] ?? 0 }));
}

/** Lists of peers, with the speeds that give each its share of the layers. */
function candidatesOf(request: HomesRequest): (readonly StagePeer[])[] {
  const { peers } = request;
  const best = Math.max(...peers.map(({ lan }) => lan?.toBytesPerSecond ?? 0));
  const fast = peers.filter(({ lan }) => !lan || SLOW_LINK_TIMES * lan.toBytesPerSecond > best);
  const lists = fast.length < peers.length ? [peers, fast] : [peers];
  return lists.flatMap((list) => SKEWS.map((skew) => skewed(request, list, skew)));
}

/** All end together if each gets the layers that it can receive and run in the time that the link leaves it. */
function skewed(request: HomesRequest, peers: readonly StagePeer[], skew: number): StagePeer[] {
  const { layers, left, ahead = NOTHING_AHEAD } = request;
  const work = Math.max(1, (left.tokens || ahead.tokens) * sumOf(layers, 'multiplications'));
  const bytes = sumOf(layers, 'sourceBytes');
  let free = 1;
  return peers.map((peer) => {
    if (peer.lan === undefined) return peer;
    const computing = work / (LAYER_SHARE * peer.speed);
    const receiving = (skew * bytes) / peer.lan.toBytesPerSecond;
    free *= computing / (computing + receiving);
    return { ...peer, speed: free * peer.speed };
  });
}

type Sending = Pick<HomesRequest, 'layers' | 'peers' | 'workersDownload' | 'byteSeconds'> &
  Pick<StageRequest, 'left'>;

/** The seconds after which the machine of each stage has its weights, if none are across the internet. */
export function arrivalSeconds(
  { layers, peers, workersDownload, left }: Sending,
  stages: readonly Stage[],
): number[] {
  let [sent, states] = [0, 0];
  return stages.map(({ from, to, peers: ids }) => {
    const before = sent;
    for (const { lan, holds } of workersDownload
      ? []
      : peers.filter(({ peer }) => ids.includes(peer))) {
      const lacking = layers.slice(from, to).filter((_, at) => !holds(from + at));
      for (const { sourceBytes, packedShare = 1 } of lacking)
        sent += (packedShare * sourceBytes) / (lan?.toBytesPerSecond ?? Infinity);
    }
    if (sent === before) return 0;
    if (before > 0) return sent + Math.min(states, sent / 2);
    // The first stage to get weights then gets activations, which delay the weights of the others.
    const { lan } = peers.find(({ peer }) => peer === ids[0]) ?? {};
    states = (left?.tokens ?? 0) * stateSeconds(layers[from], lan);
    return sent;
  });
}

/** The time that the coordinator spends on sending the weights, instead of computing. */
export function sendingSeconds(request: Sending, stages: readonly Stage[]): number {
  const { peers, byteSeconds = 0 } = request;
  const uplink = Math.max(0, ...peers.map(({ lan }) => lan?.toBytesPerSecond ?? 0));
  return Math.min(1, uplink * byteSeconds) * Math.max(0, ...arrivalSeconds(request, stages));
}

/**
 * The time of a token in a stage, with the activations that enter and leave it. The two ends of a pipeline move as
 * much as the other stages, since they exchange the results of a pass and the reference for the next.
 */
export function tokenSeconds(
  { layers, peers, byteSeconds = 0 }: Sending,
  { from, to }: Pick<Stage, 'from' | 'to'>,
  computing: number,
  link: LinkSpeed | undefined,
): number {
  const isAlone = link === undefined && from === 0 && to >= layers.length;
  if (isAlone || peers.every(({ lan }) => lan === undefined)) return computing;
  const bytes = (layers[from]?.travel?.state ?? 0) + TOKEN_MESSAGE_BYTES;
  return Math.max(computing + 2 * byteSeconds * bytes, stateSeconds(layers[from], link));
}

/** The time that the activations of a token take to reach a layer. */
export function stateSeconds(layer: LayerCost | undefined, link: LinkSpeed | undefined): number {
  return (layer?.travel?.state ?? 0) / (link?.toBytesPerSecond ?? Infinity);
}

/** When a stage in effect begins. One that starts early uses about half of the time in which its weights arrive. */
function startSeconds(
  { startsEarly }: HomesRequest,
  arrivals: readonly number[],
  stage: number,
  computing: number,
): number {
  const arrival = arrivals[stage] ?? 0;
  const transfer = Math.max(0, arrival - (arrivals[stage - 1] ?? 0));
  return startsEarly ? arrival - Math.min(transfer, computing) / 2 : arrival;
}

/** The pass that is about to start, the later passes, and quantizing. */
function runSeconds(request: HomesRequest, stages: readonly Stage[]): number {
  const { layers, peers, left, ahead = NOTHING_AHEAD } = request;
  const arrivals = arrivalSeconds(request, stages);
  const sending = sendingSeconds(request, stages);
  let [first, slowest, quantizing, returning, own, received] = [0, 0, 0, 0, 0, 0];
  const ubatch = ubatchTokens(left.tokens, Math.max(2, stages.length));
  for (const [at, { from, to, peers: ids }] of stages.entries()) {
    const home = peers.find(({ peer }) => peer === ids[0]);
    if (home === undefined) continue;
    const held = layers.slice(from, to);
    const link = home.lan ?? home.link;
    const computing = sumOf(held, 'multiplications') / (LAYER_SHARE * home.speed);
    const token = tokenSeconds(request, { from, to }, computing, link);
    const bytes = sumOf(held, 'sourceBytes');
    // The last micro-batch of the stage before still has to get here, and pass.
    first += Math.min(1, at) * ubatch * (computing + stateSeconds(layers[from], link));
    const start = home.isLocal ? sending : startSeconds(request, arrivals, at, left.tokens * token);
    first = Math.max(first, start + left.tokens * token);
    slowest = Math.max(slowest, token);
    quantizing = Math.max(quantizing, (bytes * ahead.quantizing) / home.speed);
    if (home.isLocal) own = (bytes * ahead.quantizing) / home.speed;
    else if (link !== undefined) received += bytes * ahead.returned;
    returning += (bytes * ahead.returned) / (link?.fromBytesPerSecond ?? Infinity);
  }
  const receiving = own + received * (request.byteSeconds ?? 0);
  return first + ahead.tokens * slowest + Math.max(quantizing, returning, receiving);
}

export function sumOf(
  layers: readonly LayerCost[],
  what: 'sourceBytes' | 'multiplications',
): number {
  return layers.reduce((sum, layer) => sum + layer[what], 0);
}

/** The stages of a pass through the layers [first, layers): it may have the head, or end before it. */
export function stagesUpTo(stages: readonly Stage[], layers: number, first = 0): Stage[] {
  const kept = stages.filter(({ from }) => from < layers);
  return kept
    .map((stage) => (stage === kept.at(-1) ? { ...stage, to: layers } : stage))
    .filter(({ to }) => to > first)
    .map((stage) => ({ ...stage, from: Math.max(first, stage.from) }));
}

/** The stages of a run that use the homes, in their order. */
export type HomeStage = 'measure' | 'search' | 'quantize' | 'score';

/** The work of a run on its layers. In several windows, each has the work of one sweep, on the layers up to its last. */
export interface RunWork
  extends Omit<WorkAhead, 'tokens'>,
    Pick<HomesRequest, 'layers' | 'mayCut' | 'slowdown' | 'firstLayer'> {
  /** Those of a calibration that is still to come when another stage places the layers. Default: none. */
  readonly measureTokens?: number;
  readonly searchTokens: number;
  /** For each layer, the share of the search's tokens that skip it. Default: none. */
  readonly searchSkips?: readonly number[] | undefined;
  /** The tokens of the last stage, including its first pass. A window has only one stage, with all passes of the sweep. */
  readonly scoreTokens: number;
}

/** The request for a pass, widened to the rest of the work. A pass may resume at a later layer, but the next one needs them all. */
export function withWorkAhead(pass: HomesRequest, work: RunWork, stage: HomeStage): HomesRequest {
  const { mayCut, slowdown, firstLayer, measureTokens = 0 } = work;
  const own = pass.left.tokens;
  const rest = Math.max(0, work.scoreTokens - own);
  const isWindow = firstLayer !== undefined;
  if (stage === 'score' && !isWindow)
    return { ...pass, firstLayer, slowdown, ahead: { ...NOTHING_AHEAD, tokens: rest } };
  const searching = stage === 'quantize' ? 0 : work.searchTokens;
  const measuring = stage === 'search' ? measureTokens : 0;
  const tokens = isWindow ? rest : measuring + searching + work.scoreTokens;
  // A calibration seldom multiplies by the output matrix, which all later passes do.
  const layers = work.layers.map((layer, at) => {
    const now = pass.layers[at]?.multiplications ?? 0;
    const later = tokens - searching * (work.searchSkips?.[at] ?? 0);
    const mean = (own * now + later * layer.multiplications) / (own + tokens);
    return { ...layer, multiplications: tokens > 0 ? mean : layer.multiplications };
  });
  // A calibration that runs beside the search makes one long first pass with it.
  const joined = measuring > 0 ? measuring + searching : 0;
  const left = { ...pass.left, tokens: own + joined };
  const ahead = { ...work, tokens: tokens - joined };
  return { ...pass, layers, mayCut, firstLayer, slowdown, left, ahead, startsEarly: joined > 0 };
}

// Each micro-batch reads the weights again, which takes about as long as multiplying them by this many tokens.
const UBATCH_COST_TOKENS = 128;

/**
 * Large micro-batches leave the machines idle while the pipeline fills and drains, and small ones read the weights
 * more often. The sum is least where both are equal.
 */
function ubatchTokens(tokens: number, stages: number): number {
  return Math.sqrt((tokens * UBATCH_COST_TOKENS) / (stages - 1));
}

/** The chunks of a micro-batch, a power of two; undefined for whole groups. */
export function ubatchHint(
  { chunks, positions }: { readonly chunks: number; readonly positions: number },
  stages: number,
  groupChunks: number,
): number | undefined {
  const tokens = ubatchTokens(chunks * positions, stages);
  const hint = 2 ** Math.max(0, Math.round(Math.log2(tokens / positions)));
  return hint < groupChunks ? hint : undefined;
}
