/**
 * Estimates the time of each stage of a run.
 *
 *   EstimateRequest + PlacedWork ──▶ stageTimes, peerSeconds ──▶ seconds
 *
 * The schedule predicts quantization (core/schedule/placement.ts). In a pass each machine keeps its layers, and
 * the slowest one sets the time.
 */

import type { RunEstimate } from '../../../proto/events/estimate.ts';
import { GROUP_CHUNKS } from '../calibration/chunks.ts';
import { layerSpeed } from '../schedule/devices.ts';
import {
  arrivalSeconds,
  sendingSeconds,
  stagesUpTo,
  stateSeconds,
  tokenSeconds,
  ubatchHint,
} from '../schedule/homes.ts';
import { levelSpeeds, quantizeSeconds } from '../schedule/placement.ts';
import type { Stage } from '../schedule/stages.ts';
import { peerSeconds as loadSeconds, totalLoad } from '../schedule/task-costs.ts';
import { travelSeconds } from '../schedule/transfer-time.ts';
import type { PeerWork, PlacedLayers, PlacedWork } from './place-work.ts';
import {
  type EstimateOffer,
  type EstimateRequest,
  hasSource,
  type MeasuringWork,
  scorePasses,
  taskSeconds,
} from './request.ts';

export type StageTimes = RunEstimate['stages'];

// From a hub at 100 Mbit/s, a lower bound for anyone who downloads large models. A home's machines share that connection.
const HUB_BYTES_PER_SECOND = 11e6;
// Hashed bytes come from the page cache, and a verification computes two digests at once:
// shares of the speed of a single digest in memory, docs/internals/costs.md.
const FINGERPRINT_SHARE = 0.75;
const VERIFY_SHARE = 0.6;
// What a byte of a Gram matrix costs beside moving one in a pass: to store and add it for a group, and to finish it.
const GRAM_SHARES = { adding: 0.3, finishing: 1 };
// A probe skips the layers before its band, and the other passes of such a search skip the head.
const SEARCH_SHARE = 0.8;
// The short pass, the source's pass and the probes' pass each fill the pipeline.
const SEARCH_PASSES = 3;
// The messages of a pull cost as much as moving this many bytes.
const PULL_BYTES = 150_000;

/** The time of a stage is null if it is unknown. */
export function stageTimes(request: EstimateRequest, placed: PlacedWork): StageTimes {
  const { hashing, measuring, scoring, isRelease, plan, downloadBytes } = request;
  const outputs = plan.outputs.map(({ layout }) => layout.fileBytes);
  // A CPU quota is in the speed that this machine offers, but not in the short benchmarks of a plan.
  const offered = request.peers.find(({ isLocal }) => isLocal)?.speed || request.costs.speed;
  const hashed = hashing.bytesPerSecond * Math.min(1, offered / request.costs.speed);
  const [reading, verifying] = [hashed * FINGERPRINT_SHARE, hashed * VERIFY_SHARE];
  const longest = downloadBytes * downloadShare(request, placed);
  const download = { stage: 'download', seconds: longest / HUB_BYTES_PER_SECOND } as const;
  const quantizing = quantizingSeconds(request, placed);
  const waiting = waitingSeconds(request, placed, quantizing);
  return [
    ...(downloadBytes === 0 ? [] : [download]),
    { stage: 'fingerprint', seconds: hashSeconds(hashing, hashing.files, reading) },
    ...(waiting > 0 ? [{ stage: 'fetch', seconds: waiting } as const] : []),
    ...(measuring
      ? [{ stage: 'measure', seconds: measureSeconds(request, measuring, placed) } as const]
      : []),
    ...searchTimes(request, placed, quantizing),
    { stage: 'quantize', seconds: quantizing },
    { stage: 'verify', seconds: hashSeconds(hashing, outputs, verifying) },
    ...(scoring && isRelease
      ? [{ stage: 'score', seconds: scoreSeconds(request, placed, scoring) } as const]
      : []),
  ];
}

/** How much longer the first stage takes because the machines wait for their weights. */
function waitingSeconds(
  request: EstimateRequest,
  placed: PlacedWork,
  quantizing: number | null,
): number {
  const { homes, peers } = placed;
  const { measuring, searching, workersDownload } = request;
  if (homes === undefined || workersDownload) return 0;
  const near = arrivalSeconds(homes.request, homes.stages);
  const arrivals = homes.stages.map((stage, at) => {
    const far = peers.map((peer) => fetchSeconds(homes.request, stage, peer));
    const isLocal = peers.some(({ offer }) => offer.isLocal && stage.peers.includes(offer.peer));
    return Math.max(
      near[at] ?? 0,
      ...far,
      isLocal ? sendingSeconds(homes.request, homes.stages) : 0,
    );
  });
  const pass = measuring ?? searching?.pass;
  if (pass === undefined) return Math.max(0, Math.max(...arrivals) - (quantizing ?? 0));
  return pipelineSeconds(pass, placed, 1, arrivals) - pipelineSeconds(pass, placed, 1);
}

function searchTimes(
  request: EstimateRequest,
  placed: PlacedWork,
  quantizing: number | null,
): StageTimes {
  if (request.searching === undefined) return [];
  if (placed.unplaced !== undefined || quantizing === null)
    return [{ stage: 'search', seconds: null }];
  const { pass, passes } = request.searching;
  // The calibration fills the pipeline between its passes.
  if (request.overlapsPasses)
    return [{ stage: 'search', seconds: pipelineSeconds(pass, placed, SEARCH_SHARE * passes) }];
  const seconds = SEARCH_PASSES * pipelineSeconds(pass, placed, passes / SEARCH_PASSES);
  return [{ stage: 'search', seconds }];
}

/** A pass through the source, and one through all outputs. */
export function scoreSeconds(
  request: EstimateRequest,
  placed: PlacedLayers,
  pass: MeasuringWork,
): number | null {
  if (placed.unplaced !== undefined) return null;
  // The source's pass then fills the gaps of others, so no machine waits for it.
  if (request.overlapsPasses) return pipelineSeconds(pass, placed, scorePasses(request));
  return pipelineSeconds(pass, placed, 1) + pipelineSeconds(pass, placed, scorePasses(request) - 1);
}

/** The largest share of the download that one internet connection carries. */
function downloadShare({ plan, workersDownload }: EstimateRequest, { peers }: PlacedWork): number {
  const sourceBytes = sum(plan.tasks.filter(hasSource).map(({ group }) => group.sourceBytes));
  if (workersDownload !== true || sourceBytes === 0) return 1;
  const far = peers.flatMap(({ offer, heldBytes }) => (offer.isFar ? heldBytes / sourceBytes : []));
  return Math.max(1 - sum(far), ...far);
}

/** Files are hashed in parallel, each on one thread. */
function hashSeconds(
  { threads }: EstimateRequest['hashing'],
  files: readonly number[],
  bytesPerSecond: number,
): number {
  const largest = files.reduce((max, bytes) => Math.max(max, bytes), 0);
  return Math.max(largest, sum(files) / threads) / bytesPerSecond;
}

function measureSeconds(
  request: EstimateRequest,
  measuring: MeasuringWork,
  placed: PlacedWork,
): number | null {
  if (placed.unplaced !== undefined) return null;
  // Machines that run whole groups elsewhere start when they have the weights.
  let rate = 1 / pipelineSeconds(measuring, placed, 1);
  let late = 0;
  for (const peer of placed.peers) {
    const stage = placed.whole.find(({ peers }) => peers.includes(peer.offer.peer));
    if (stage === undefined) continue;
    const own = 1 / aloneSeconds(measuring, placed, stage, peer.offer);
    rate += own;
    late += own * fetchSeconds(measuring, stage, peer);
  }
  return (1 + late) / rate + gramSeconds(request, measuring, placed);
}

/** The time for storing, adding and finishing Gram matrices, and for sending them to the coordinator. */
function gramSeconds(
  { overlapsPasses }: EstimateRequest,
  { gramBytes = 0, chunks }: MeasuringWork,
  { peers, stages, homes }: PlacedWork,
): number {
  const ofStage = gramBytes / stages.length;
  const finished = overlapsPasses ? ofStage : gramBytes;
  const added = ofStage * Math.ceil(chunks / GROUP_CHUNKS);
  const handled = GRAM_SHARES.adding * added + GRAM_SHARES.finishing * finished;
  const handling = handled * (homes?.request.byteSeconds ?? 0);
  if (overlapsPasses) return handling;
  // Those of the other stages are on their way before the last one ends.
  const last = peers.find(({ stage }) => stage !== undefined && stage === stages.at(-1));
  return handling + ofStage / (last?.offer.link?.fromBytesPerSecond ?? Infinity);
}

/**
 * The first micro-batch passes all stages; the others take as long as the slowest stage.
 * @param times how often the chunks pass
 * @param arrivals when each stage can begin
 */
function pipelineSeconds(
  pass: MeasuringWork,
  placed: PlacedLayers,
  times: number,
  arrivals: readonly number[] = [],
): number {
  const stages = stagesUpTo(placed.homes?.stages ?? [], pass.layers.length);
  const chunks = times * pass.chunks;
  const ubatch = ubatchHint({ ...pass, chunks }, stages.length, GROUP_CHUNKS) ?? GROUP_CHUNKS;
  let [end, filling, slowest] = [0, 0, 0];
  for (const [at, stage] of [...stages.entries()].reverse()) {
    const team = placed.peers.filter(({ offer }) => stage.peers.includes(offer.peer));
    const alone = team.map(({ offer }) => times * aloneSeconds(pass, placed, stage, offer));
    const first = Math.min(...alone) * Math.min(1, ubatch / chunks);
    const arriving = stateSeconds(pass.layers[stage.from], team[0]?.offer.link);
    filling += first + arriving * pass.positions * Math.min(ubatch, chunks);
    slowest = Math.max(slowest, 1 / sum(alone.map((each) => 1 / each)) - first);
    end = Math.max(end, (arrivals[at] ?? 0) + filling + slowest);
  }
  return end;
}

/** The time of one machine for all chunks in a stage. */
function aloneSeconds(
  pass: MeasuringWork,
  { homes, peers }: PlacedLayers,
  stage: Stage,
  { devices, link, isFar }: EstimateOffer,
): number {
  const offered = layerSpeed(devices, pass);
  const tokens = pass.chunks * pass.positions;
  // A machine that differs from this one by no more than noise counts as equal.
  const local = peers.find(({ offer }) => offer.isLocal)?.offer;
  const own = local === undefined ? 0 : layerSpeed(local.devices, pass);
  const speed = new Set(levelSpeeds([own, offered])).size === 1 ? own : offered;
  const rate = (pass.multiplicationsPerSecond * speed) / pass.speed;
  const computing = stageSum(pass, stage, 'multiplications') / rate;
  if (link !== undefined && isFar)
    return tokens * Math.max(computing, travelSeconds(link, pass.layers, stage.from, stage.to));
  const sending = { peers: [], ...homes?.request, layers: pass.layers };
  // The activations of each chunk are pulled on their own, into the stage and out of it.
  const isShared = (homes?.stages.length ?? 0) > 1 && sending.peers.some(({ lan }) => lan);
  const pulls = isShared ? 2 * pass.chunks : 0;
  const asking = pulls * PULL_BYTES * (sending.byteSeconds ?? 0);
  return tokens * tokenSeconds(sending, stage, computing, link) + asking;
}

/** The time until a machine across the internet has the weights of its stage. */
function fetchSeconds(
  pass: Pick<MeasuringWork, 'layers'>,
  stage: Stage,
  { offer }: PeerWork,
): number {
  if (offer.link === undefined || !offer.isFar || !stage.peers.includes(offer.peer)) return 0;
  return stageSum(pass, stage, 'sourceBytes') / offer.link.toBytesPerSecond;
}

/** Multiplications of all chunks in a stage. */
function stageWork(measuring: MeasuringWork, stage: Stage | undefined): number {
  const { chunks, positions } = measuring;
  return chunks * positions * stageSum(measuring, stage, 'multiplications');
}

function stageSum(
  { layers }: Pick<MeasuringWork, 'layers'>,
  stage: Stage | undefined,
  what: 'sourceBytes' | 'multiplications',
): number {
  if (stage === undefined) return 0;
  return sum(layers.slice(stage.from, stage.to).map((layer) => layer[what]));
}

/** The time until all tasks are done; null if they never end. */
function quantizingSeconds(request: EstimateRequest, { peers, held }: PlacedWork): number | null {
  const { plan, costs, workersDownload } = request;
  const seconds = quantizeSeconds({
    ...{ tasks: plan.tasks, held, workersDownload },
    offers: peers.map(({ offer }) => offer),
    workOf: (task) => taskSeconds(task, costs) * costs.speed,
  });
  return Number.isFinite(seconds) ? seconds : null;
}

/** Seconds that a machine computes, at most those of the stages. */
export function peerSeconds(
  request: EstimateRequest,
  placed: PlacedWork,
  times: StageTimes,
  { offer, tasks, stage }: PeerWork,
): number | null {
  const { plan, costs, measuring } = request;
  if (offer.speed === 0) return 0;
  const made = tasks.flatMap((index) => plan.tasks[index] ?? []);
  const load = totalLoad(made, (task) => taskSeconds(task, costs) * costs.speed);
  const own = loadSeconds({ ...offer, link: undefined }, load);
  const longest = times.find((time) => time.stage === 'quantize')?.seconds ?? own;
  const quantizing = Math.min(own, longest);
  if (measuring === undefined || stage === undefined) return quantizing;
  const { multiplicationsPerSecond } = measuring;
  const team = placed.peers.filter((peer) => stage.peers.includes(peer.offer.peer));
  const speed =
    sum(team.map((peer) => layerSpeed(peer.offer.devices, measuring))) / measuring.speed;
  const all = stageWork(measuring, stage) / (multiplicationsPerSecond * speed);
  const measuringSeconds = times.find((time) => time.stage === 'measure')?.seconds ?? all;
  return quantizing + Math.min(all, measuringSeconds);
}

export function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, one) => total + one, 0);
}
