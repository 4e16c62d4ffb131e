/**
 * Collects what machines offer and how fast this one is, for the estimate of a plan.
 *
 *   Plan + offers + short measurements ──▶ estimating ──▶ the event `estimate`
 *
 * Makes and writes nothing, and reads at most one matrix of the source. Read next:
 * core/estimate/estimate-run.ts.
 */

import type { EstimatedPeer, RunEstimate } from '../../../proto/events/estimate.ts';
import { FaultError } from '../../../proto/fault.ts';
import { type CalibrationRequest, calibrationRequest } from '../../../proto/requests/requests.ts';
import { GROUP_CHUNKS } from '../../core/calibration/chunks.ts';
import type { SourceFile } from '../../core/checkpoint/checkpoint.ts';
import type { WrittenPart } from '../../core/estimate/disk-space.ts';
import { estimating, wholeSeconds } from '../../core/estimate/estimate-run.ts';
import { RESERVE_BYTES } from '../../core/estimate/fit.ts';
import { underLoad } from '../../core/estimate/load.ts';
import type {
  EstimateOffer,
  EstimateRequest,
  MeasuringWork,
  QuantizeCosts,
} from '../../core/estimate/request.ts';
import { spreadOutputs } from '../../core/estimate/spread-outputs.ts';
import { GRAM_COPIES, gramBytes } from '../../core/importance/gram.ts';
import { FINALIST_TOKENS, FINALISTS_MAX, probesOf, searchTokens } from '../../core/mix/probes.ts';
import { mayBeQuantized } from '../../core/models/categories.ts';
import { forwardOf } from '../../core/models/families.ts';
import type { Precision } from '../../core/models/forward/description.ts';
import { headOptionsOf, measuredModel } from '../../core/models/forward/measured-model.ts';
import type { Forward, Weight } from '../../core/models/forward.ts';
import { weightBytes, weightSources } from '../../core/plan/layer-source.ts';
import { isCompanion } from '../../core/plan/mmproj.ts';
import type { OutputPlan } from '../../core/plan/outputs.ts';
import type { Plan } from '../../core/plan/plan.ts';
import { LAYER_SHARE } from '../../core/schedule/homes.ts';
import { whyNotScored } from '../../core/score/comparable.ts';
import { inPrecision } from '../../core/score/passes.ts';
import type { PlacedWeight } from '../../ports/index.ts';
import { inTurns } from '../../util/in-turns.ts';
import { layerCosts } from '../measure/layer-costs.ts';
import { benchmarkMatmul } from '../shared/benchmark-matmul.ts';
import { type BusyClock, benchmarkHashing, benchmarkTypes } from '../shared/benchmark-types.ts';
import { isWorking, localOffer, offerOf } from '../shared/offers.ts';
import { workParts } from './disk-use.ts';
import { residentPart, stageMemory } from './memory-use.ts';
import { filesOf, isLeft, sourceParts } from './preflight.ts';
import type { LaterOutput, PlannedRun, RunPorts } from './run-ports.ts';

export interface EstimatedRun extends PlannedRun {
  /** The calibration, if the run measures first. */
  readonly calibration?: { readonly request: CalibrationRequest; readonly chunks: number };
  /** Those of the outputs that a search finds. */
  readonly mixes?: readonly OutputPlan[];
}

/** @param begunMs when the dry run began */
export async function estimate(run: EstimatedRun, begunMs: number): Promise<RunEstimate> {
  const { clock, spentSeconds } = run.ports;
  const [startMs, spent] = [clock.now(), spentSeconds().process];
  const request = await estimateRequest(run);
  const crowding = (clock.now() - startMs) / 1000 / (spentSeconds().process - spent);
  // A CPU quota slows the benchmarks too, but the speed that this machine offers already includes it.
  const offered = request.peers.find(({ isLocal }) => isLocal)?.speed || request.costs.speed;
  const quota = Math.min(1, offered / request.costs.speed);
  const loaded = underLoad(await inTurns(estimating(request), clock), crowding * quota);
  const found = await withDisks(withPlanning(loaded, (clock.now() - begunMs) / 1000), request, run);
  return run.head ? withHead(found, run.head) : found;
}

// Each of these describes the model, reads a text and plans, as the dry run has done.
const PLANNING_STAGES = new Set(['fingerprint', 'search', 'score']);

function withPlanning(estimate: RunEstimate, planning: number): RunEstimate {
  const stages = estimate.stages.map(({ stage, seconds }) => {
    const isPlanned = seconds !== null && PLANNING_STAGES.has(stage);
    return { stage, seconds: isPlanned ? seconds + planning : seconds };
  });
  return { ...estimate, stages, seconds: estimate.seconds === null ? null : wholeSeconds(stages) };
}

/** What this machine stores besides the outputs and the pieces that it downloads as one of several. */
async function temporaryParts(run: EstimatedRun): Promise<readonly WrittenPart[]> {
  const { streaming, mixes = [], calibration, ports } = run;
  if (streaming !== undefined) return streaming.parts;
  return [
    ...(await sourceParts(run, ports)),
    ...(await workParts(run, mixes, calibration?.chunks)),
  ];
}

async function withDisks(
  estimate: RunEstimate,
  request: EstimateRequest,
  run: EstimatedRun,
): Promise<RunEstimate> {
  const bytes = (await temporaryParts(run)).reduce((sum, part) => sum + part.bytes, 0);
  const peers = estimate.peers.map((peer) => ({
    ...peer,
    diskBytes: peer.diskBytes + (peer.isLocal ? bytes : keptBytes(peer, estimate, request)),
  }));
  if (run.streaming === undefined) return { ...estimate, peers };
  const spread = request.isSpread
    ? spreadOutputs(request, { peers: [] }, RESERVE_BYTES)
    : undefined;
  const others = request.peers.flatMap(({ peer, name, isLocal, diskBytes, memoryBytes }) => {
    const offered = { diskOffered: diskBytes, ramOffered: memoryBytes };
    const idle = { share: 0, fetchBytes: 0, ramBytes: 0, seconds: 0 };
    return isLocal
      ? []
      : { name, isLocal, diskBytes: spread?.bytes.get(peer) ?? 0, ...offered, ...idle };
  });
  return { ...estimate, peers: [...peers, ...others], stream: run.streaming.summary };
}

/** The Gram matrices and blocks that a worker keeps beside the weights of its layers, as far as it has the space. */
function keptBytes(
  { share, diskBytes, diskOffered }: EstimatedPeer,
  { outputBytes }: RunEstimate,
  { measuring, searching, isRelease }: EstimateRequest,
): number {
  const blocks = (isRelease ? outputBytes : 0) + (searching ? FINALISTS_MAX * outputBytes : 0);
  const wanted = share * (GRAM_COPIES * (measuring?.gramBytes ?? 0) + blocks);
  return Math.round(Math.max(0, Math.min(wanted, (diskOffered ?? 0) - diskBytes)));
}

/** The times are unchanged: a head takes less time than their margin of error. */
function withHead(estimate: RunEstimate, head: LaterOutput): RunEstimate {
  const { bytes } = head.output;
  return {
    ...estimate,
    peers: estimate.peers.map((peer) =>
      peer.isLocal ? { ...peer, diskBytes: peer.diskBytes + bytes } : peer,
    ),
    sourceBytes: estimate.sourceBytes + head.sourceBytes,
    outputBytes: estimate.outputBytes + bytes,
    downloadBytes: estimate.downloadBytes + head.downloadBytes,
  };
}

export async function estimateRequest(run: EstimatedRun): Promise<EstimateRequest> {
  const { plan, outputs, described, place, source, streaming, ports } = run;
  const { kernels } = ports;
  const clock = busyClock(ports, 'kernels');
  const costs = await benchmarkTypes(plan, kernels, clock);
  const measuring = await measuringOf(run, ports);
  const scoring = await scoringOf(run, ports);
  const searching = await searchingOf(run);
  // In a stream the others may help with the tasks of a step, but nothing counts on that.
  const peers = offersOf(ports, costs, measuring ?? scoring ?? searching?.pass).map((offer) =>
    streaming && !offer.isLocal ? { ...offer, speed: 0, multiplicationsPerSecond: 0 } : offer,
  );
  const missing = (await source.remote?.missingBytes(neededFiles(plan))) ?? 0;
  const downloadBytes = missing + ((streaming?.summary.downloads ?? 1) - 1) * plan.sourceBytes;
  // As open-proof.ts decides.
  const isWhole = run.request.keepSource || source.merged !== undefined;
  const isFetchedApart =
    downloadBytes > 0 && !isWhole && !searching && !streaming && peers.length > 1;
  const space = await ports.freeSpaceOf(place, filesOf(outputs));
  const beside = (await temporaryParts(run)).filter(({ disk }) => disk?.id === space?.disk);
  return {
    plan,
    names: outputs.map(({ name }) => name),
    scored: outputs
      .filter(({ file }) => !isCompanion(file, described.name))
      .map(({ name }) => name),
    peers,
    costs,
    hashing: {
      bytesPerSecond: await benchmarkHashing(kernels, clock),
      threads: kernels.info.threads,
      files: hashedFiles(described.files, plan),
    },
    measuring,
    layers: described.whole.shape.layers,
    scoring,
    searching,
    // `--best` scores its files as a release does.
    isRelease: run.isRelease || (run.request.kind === 'quantize' && run.request.best === true),
    downloadBytes,
    isFetchedApart,
    isSpread: isLeft(run),
    space: space && {
      ...space,
      hasSource: beside.some(({ name, bytes }) => name === 'SOURCE' && bytes > 0),
      otherBytes: beside.reduce((sum, { bytes }) => sum + bytes, run.head?.bytesOn() ?? 0),
    },
  };
}

/** The kernels for measuring have threads of their own, whose time only the process counts. */
function busyClock({ clock, spentSeconds }: RunPorts, whose: 'kernels' | 'process'): BusyClock {
  return { now: () => clock.now(), cpuSeconds: () => spentSeconds()[whose] };
}

/** The machines that are connected now, this one first. */
function offersOf(
  { offer, memoryBytesMax, network, machine }: RunPorts,
  costs: QuantizeCosts,
  measuring: MeasuringWork | undefined,
): EstimateOffer[] {
  const cluster = network();
  const local = { ...localOffer(offer), memoryBytes: memoryBytesMax ?? offer.memoryBytes };
  // The daemon of a single command has not benchmarked itself, since it is never compared with others.
  const isAlone = cluster === undefined && local.speed > 0;
  const speed = isAlone ? costs.speed : local.speed;
  const multiplicationsPerSecond = isAlone
    ? (measuring?.speed ?? 0)
    : offer.multiplicationsPerSecond;
  const others = (cluster?.peers() ?? []).filter(isWorking);
  return [
    { ...local, speed, multiplicationsPerSecond, name: local.peer, called: machine },
    ...others.map((peer) => ({
      ...offerOf(peer),
      memoryBytes: peer.hello.ramBytesMax ?? peer.hello.ramBytes,
      isFar: peer.isFar,
      multiplicationsPerSecond: peer.hello.multiplicationsPerSecond,
      name: peer.hello.name,
    })),
  ];
}

/** The files of the tensors that are made. */
function neededFiles({ tasks }: Plan): string[] {
  return [...new Set(tasks.flatMap(({ group }) => group.ranges.map(({ file }) => file)))];
}

/** The files that have needed bytes; others are not hashed. */
function hashedFiles(files: readonly SourceFile[], { fileDigests }: Plan): number[] {
  return files.flatMap(({ file, bytes }) => (fileDigests.has(file) ? [bytes] : []));
}

/** A pass of a score is as much work as a measurement with perplexity. */
async function scoringOf(run: EstimatedRun, ports: RunPorts): Promise<MeasuringWork | undefined> {
  const chunks = run.request.kind === 'quantize' ? run.request.scoreChunks : undefined;
  if (chunks === undefined || whyNotScored(run.described.whole) !== undefined) return undefined;
  const calibration = { request: calibrationRequest.parse({ ppl: true }), chunks };
  try {
    return await measuringOf({ ...run, calibration }, ports, 'F32');
  } catch (error) {
    // The release goes without scores then.
    if (error instanceof FaultError) return undefined;
    throw error;
  }
}

async function searchingOf(run: EstimatedRun): Promise<EstimateRequest['searching']> {
  const sizes = run.request.kind === 'quantize' ? run.request.sizes?.length : undefined;
  if (sizes === undefined) return undefined;
  const request = calibrationRequest.parse({ ppl: true, ctx: FINALIST_TOKENS });
  const pass = await measuringOf(
    { ...run, calibration: { request, chunks: GROUP_CHUNKS } },
    run.ports,
    'BF16',
  );
  const { tensors, shape } = run.described.model;
  const matrices = tensors.filter((one) => mayBeQuantized(one.name, one.shape, shape.architecture));
  const { probes, finalists } = searchTokens(probesOf(matrices.map(({ name }) => name)).length);
  const passes = (probes + sizes * finalists) / (GROUP_CHUNKS * FINALIST_TOKENS);
  return pass && { pass, passes, sizes };
}

async function measuringOf(
  { calibration, described, plan, source, streaming }: EstimatedRun,
  ports: RunPorts,
  precision?: Precision,
): Promise<MeasuringWork | undefined> {
  const { measured: checkpointOf, whole } = described;
  if (calibration === undefined || checkpointOf === undefined) return undefined;
  const { ctx: positions, replicas } = calibration.request;
  const plain = forwardOf(checkpointOf());
  const forward = precision === undefined ? plain : inPrecision(precision, plain);
  const measured = measuredModel(forward, positions, headOptionsOf(calibration.request, forward));
  const tensors = new Map(whole.tensors.map((tensor) => [tensor.name, tensor]));
  const place = (weight: Weight): PlacedWeight => {
    const pieces = weightSources([weight], tensors, plan.fileDigests).flatMap(
      (found) => found.pieces,
    );
    return {
      weight,
      pieces: pieces.map(({ file, offset, rows }) => {
        return { path: source.path?.(file) ?? file, offset, rows };
      }),
    };
  };
  const speed = await ports.multiplicationsPerSecond();
  const inMemory = streaming ? residentPart(measured, ports) : measured;
  const { chunks } = calibration;
  return {
    layers: layerCosts(
      measured,
      measured.layers.map(({ weights }) => weightBytes(weights, tensors)),
    ),
    mayCut: (boundary) => measured.boundaries[boundary] !== undefined,
    stageRam: (from, to, threads) => stageMemory(inMemory, { from, to, chunks, threads }),
    // Where the weights are not here yet, synthetic ones give nearly the same result.
    multiplicationsPerSecond: (await matmulSpeed(forward, place, ports)) ?? LAYER_SHARE * speed,
    speed,
    gramBytes: gramBytes(measured.statistics.flat()),
    replicas,
    positions,
    chunks,
  };
}

async function matmulSpeed(
  forward: Forward,
  place: (weight: Weight) => PlacedWeight,
  ports: RunPorts,
): Promise<number | undefined> {
  const kernels = ports.openForward();
  try {
    return await benchmarkMatmul(forward, place, kernels, busyClock(ports, 'process'));
  } catch (error) {
    // The weights are still on the hub. If something else is wrong with them, the run reports it.
    if (error instanceof FaultError) return undefined;
    throw error;
  } finally {
    kernels.close();
  }
}
