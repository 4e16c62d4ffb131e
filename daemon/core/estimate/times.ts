/**
 * Estimates the time of each stage of a run.
 *
 *   EstimateRequest + PlacedWork ──▶ stageTimes, peerSeconds ──▶ seconds
 *
 * The schedule predicts quantization (core/schedule/placement.ts). In calibration
 * each machine keeps its layers, and the slowest one sets the time.
 */

import type { RunEstimate } from '../../../proto/events/estimate.ts';
import { GROUP_CHUNKS } from '../calibration/chunks.ts';
import type { Plan } from '../plan/plan.ts';
import { quantizeSeconds } from '../schedule/placement.ts';
import type { Stage } from '../schedule/stages.ts';
import { travelSeconds } from '../schedule/transfer-time.ts';
import { type PeerWork, type PlacedWork, placeWork } from './place-work.ts';
import {
  type EstimateOffer,
  type EstimateRequest,
  hasSource,
  type MeasuringWork,
  outputBytes,
  taskSeconds,
} from './request.ts';

export type StageTimes = RunEstimate['stages'];

// The usable part of 1 Gbit/s, the most common network speed; it is assumed, not measured. One machine sends
// everything that the others get, and receives their results.
const LINK_BYTES_PER_SECOND = 110e6;
// From a hub at 100 Mbit/s, a lower bound for anyone who downloads large models.
const HUB_BYTES_PER_SECOND = 11e6;
// Hashed bytes come from the page cache, and a verification computes two digests at once:
// shares of the speed of a single digest in memory, docs/bench.md.
const FINGERPRINT_SHARE = 0.75;
const VERIFY_SHARE = 0.6;
// The share of a machine's processor time that kernels and their digests take while it quantizes; the
// rest goes to reading and writing: docs/bench.md, between 0.73 for six types and 0.84 for one.
const KERNELS_SHARE = 0.78;

/** The time of a stage is null if it is unknown. */
export function stageTimes(request: EstimateRequest, placed: PlacedWork): StageTimes {
  const { hashing, measuring, plan, downloadBytes } = request;
  const outputs = plan.outputs.map(({ layout }) => layout.fileBytes);
  const reading = hashing.bytesPerSecond * FINGERPRINT_SHARE;
  const verifying = hashing.bytesPerSecond * VERIFY_SHARE;
  const longest = downloadBytes * downloadShare(request, placed);
  const download = { stage: 'download', seconds: longest / HUB_BYTES_PER_SECOND } as const;
  return [
    ...(downloadBytes === 0 ? [] : [download]),
    { stage: 'fingerprint', seconds: hashSeconds(hashing, hashing.files, reading) },
    ...(measuring === undefined ? [] : measureTimes(request, measuring, placed)),
    ...searchTimes(request, placed),
    { stage: 'quantize', seconds: quantizingSeconds(request, placed) },
    { stage: 'verify', seconds: hashSeconds(hashing, outputs, verifying) },
  ];
}

/** The seconds in which one pass is computed, and in which its weights go to the machines anew. */
function passTimes(request: EstimateRequest, pass: MeasuringWork) {
  const scoring = { ...request, measuring: pass, isFetchedApart: false };
  const placed = placeWork(scoring);
  const sending =
    measureTimes(scoring, pass, placed).find(({ stage }) => stage === 'fetch')?.seconds ?? 0;
  return { placed, computing: measureSeconds(pass, placed), sending };
}

function searchTimes(request: EstimateRequest, placed: PlacedWork): StageTimes {
  if (request.searching === undefined) return [];
  const { pass, passes, sizes } = request.searching;
  const { computing, sending } = passTimes(request, pass);
  const quantizing = quantizingSeconds(request, placed);
  if (computing === null || quantizing === null) return [{ stage: 'search', seconds: null }];
  // Finalists differ in some tensors, so together they are about two files.
  const building = (2 * quantizing) / new Set(request.names).size;
  return [
    { stage: 'search', seconds: passes * computing + sizes * building + (2 + 3 * sizes) * sending },
  ];
}

/** A pass through the source and one through each output. */
export function scoreSeconds(request: EstimateRequest, pass: MeasuringWork): number | null {
  const { plan, names, scored = names, isFetchedApart, downloadBytes } = request;
  const { placed, computing, sending } = passTimes(request, pass);
  if (computing === null) return null;
  const source = isFetchedApart
    ? (downloadBytes * downloadShare(request, placed)) / HUB_BYTES_PER_SECOND
    : sending;
  return (
    source +
    (sending * outputBytes(request)) / plan.sourceBytes +
    computing * (1 + new Set(scored).size)
  );
}

/** The largest share of the download that one machine has. */
function downloadShare({ plan, isFetchedApart }: EstimateRequest, { peers }: PlacedWork): number {
  const sourceBytes = sum(plan.tasks.filter(hasSource).map(({ group }) => group.sourceBytes));
  if (isFetchedApart !== true || sourceBytes === 0) return 1;
  return Math.max(...peers.map(({ heldBytes }) => heldBytes)) / sourceBytes;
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

function measureTimes(
  request: EstimateRequest,
  measuring: MeasuringWork,
  placed: PlacedWork,
): StageTimes {
  const remote = request.isFetchedApart ? [] : placed.peers.filter(({ offer }) => !offer.isLocal);
  // Nobody waits for the weights of machines that run whole groups.
  const fetched = placed.stages.flatMap((stage) => {
    const own = remote.filter(({ offer }) => stage.peers.includes(offer.peer));
    return own.map((peer) => ({
      bytes: stageSum(measuring, stage, 'sourceBytes'),
      seconds: fetchSeconds(measuring, stage, peer),
    }));
  });
  const together = sum(fetched.map(({ bytes }) => bytes)) / LINK_BYTES_PER_SECOND;
  const fetching = Math.max(together, ...fetched.map(({ seconds }) => seconds));
  const measure = {
    stage: 'measure',
    seconds: measureSeconds(measuring, placed),
  } as const;
  return fetching === 0 ? [measure] : [{ stage: 'fetch', seconds: fetching }, measure];
}

/** The first group passes all stages; the others take as long as the slowest stage. */
function measureSeconds(measuring: MeasuringWork, placed: PlacedWork): number | null {
  const { chunks, multiplicationsPerSecond } = measuring;
  if (placed.unplaced !== undefined) return null;
  const secondsOf = (stage: Stage): number[] =>
    placed.peers
      .filter(({ offer }) => stage.peers.includes(offer.peer))
      .map(({ offer }) => aloneSeconds(measuring, multiplicationsPerSecond, stage, offer));
  let seconds = 0;
  let slowest = 0;
  for (const stage of placed.stages) {
    const alone = secondsOf(stage);
    const first = Math.min(...alone) * Math.min(1, (measuring.waveChunks ?? GROUP_CHUNKS) / chunks);
    seconds += first;
    slowest = Math.max(slowest, 1 / sum(alone.map((each) => 1 / each)) - first);
  }
  // Machines that run whole groups elsewhere start when they have the weights.
  let rate = 1 / (seconds + slowest);
  let late = 0;
  for (const peer of placed.peers) {
    const stage = placed.whole.find(({ peers }) => peers.includes(peer.offer.peer));
    if (stage === undefined) continue;
    const own = 1 / aloneSeconds(measuring, multiplicationsPerSecond, stage, peer.offer);
    rate += own;
    late += own * fetchSeconds(measuring, stage, peer);
  }
  return (1 + late) / rate;
}

/** The time of one machine for all chunks in a stage. */
function aloneSeconds(
  measuring: MeasuringWork,
  multiplicationsPerSecond: number,
  stage: Stage,
  { multiplicationsPerSecond: speed, link, isFar }: EstimateOffer,
): number {
  const { chunks, positions, layers } = measuring;
  const rate = (multiplicationsPerSecond * speed) / measuring.speed;
  const computing = stageWork(measuring, stage) / rate;
  if (link === undefined || !isFar) return computing;
  const travelling = travelSeconds(link, layers, stage.from, stage.to) * chunks * positions;
  return Math.max(computing, travelling);
}

/** The time until a machine across the internet has the weights of its stage. */
function fetchSeconds(measuring: MeasuringWork, stage: Stage, { offer }: PeerWork): number {
  if (offer.link === undefined || !offer.isFar || !stage.peers.includes(offer.peer)) return 0;
  return stageSum(measuring, stage, 'sourceBytes') / offer.link.toBytesPerSecond;
}

/** Multiplications of all chunks in a stage. */
function stageWork(measuring: MeasuringWork, stage: Stage | undefined): number {
  const { chunks, positions } = measuring;
  return chunks * positions * stageSum(measuring, stage, 'multiplications');
}

function stageSum(
  { layers }: MeasuringWork,
  stage: Stage | undefined,
  what: 'sourceBytes' | 'multiplications',
): number {
  if (stage === undefined) return 0;
  return sum(layers.slice(stage.from, stage.to).map((layer) => layer[what]));
}

/** The time until all tasks are done; null if they never end. */
function quantizingSeconds(request: EstimateRequest, { peers, held }: PlacedWork): number | null {
  const { plan, costs, isFetchedApart } = request;
  const seconds = quantizeSeconds({
    ...{ tasks: plan.tasks, held, isFetchedApart },
    offers: peers.map(({ offer }) => offer),
    workOf: (task) => (taskSeconds(task, costs) * costs.speed) / KERNELS_SHARE,
  });
  return Number.isFinite(seconds) ? seconds : null;
}

/** The speed of a machine, relative to the one that was measured. */
function rateOf({ costs }: EstimateRequest, { speed }: EstimateOffer): number {
  return (KERNELS_SHARE * speed) / costs.speed;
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
  const own = sum(tasks.map((index) => secondsOf(plan, index, costs))) / rateOf(request, offer);
  const longest = times.find((time) => time.stage === 'quantize')?.seconds ?? own;
  const quantizing = Math.min(own, longest);
  if (measuring === undefined || stage === undefined) return quantizing;
  const { multiplicationsPerSecond } = measuring;
  const team = placed.peers.filter((peer) => stage.peers.includes(peer.offer.peer));
  const speed = sum(team.map((peer) => peer.offer.multiplicationsPerSecond)) / measuring.speed;
  const all = stageWork(measuring, stage) / (multiplicationsPerSecond * speed);
  const measuringSeconds = times.find((time) => time.stage === 'measure')?.seconds ?? all;
  return quantizing + Math.min(all, measuringSeconds);
}

function secondsOf(plan: Plan, index: number, costs: EstimateRequest['costs']): number {
  const task = plan.tasks[index];
  return task === undefined ? 0 : taskSeconds(task, costs);
}

export function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, one) => total + one, 0);
}
