/**
 * Collects what machines offer and how fast this one is, for the estimate of a plan.
 *
 *   Plan + offers + short measurements ──▶ estimating ──▶ the event `estimate`
 *
 * Makes and writes nothing, and reads only samples of the source. Read next:
 * core/estimate/estimate-run.ts.
 */

import type { RunEstimate } from '../../../proto/events/estimate.ts';
import { FaultError } from '../../../proto/fault.ts';
import type { LockedGram } from '../../../proto/formats/lockfile.ts';
import type { QuantizeRequest } from '../../../proto/requests/requests.ts';
import { previewRun } from '../../core/advice/preview.ts';
import type { SourceFile } from '../../core/checkpoint/checkpoint.ts';
import { withDrives } from '../../core/estimate/drives.ts';
import { estimating, wholeSeconds } from '../../core/estimate/estimate-run.ts';
import { slowdownOf, underLoad } from '../../core/estimate/load.ts';
import { estimatePassSpeed } from '../../core/estimate/pass-speed.ts';
import type {
  EstimateOffer,
  EstimateRequest,
  MeasuringWork,
  QuantizeCosts,
} from '../../core/estimate/request.ts';
import { sum } from '../../core/estimate/times.ts';
import { gramBytes, unmeasuredGram } from '../../core/importance/gram.ts';
import type { Forward, Weight } from '../../core/models/forward.ts';
import { weightSources } from '../../core/plan/layer-source.ts';
import { isCompanion } from '../../core/plan/mmproj.ts';
import { type Plan, type PlanRequest, planning } from '../../core/plan/plan.ts';
import { withoutWorkers } from '../../core/run/conditions.ts';
import {
  describeHome,
  describeStrategy,
  forwardedBytes,
} from '../../core/run/describe-strategy.ts';
import type { Passes, PassSpec } from '../../core/run/passes.ts';
import type { RunSpec } from '../../core/run/run-spec.ts';
import { chooseStrategy, comparesPlainTypes } from '../../core/run/strategy.ts';
import { countDownloads } from '../../core/run/stream-plan.ts';
import { listOnDataDisk, listRequired, listWritten } from '../../core/run/work-disk.ts';
import type { Devices } from '../../core/schedule/devices.ts';
import { LAYER_SHARE } from '../../core/schedule/homes.ts';
import { guestGainText } from '../../core/spread/guest-gain.ts';
import type { PlacedWeight } from '../../ports/index.ts';
import { inTurns } from '../../util/in-turns.ts';
import { reportCalibration } from '../inputs/open-calibration.ts';
import {
  benchmarkMatmul,
  describeMatmul,
  multipliedWeights,
  syntheticWeight,
} from '../shared/benchmark-matmul.ts';
import { type BusyClock, benchmarkHashing, benchmarkTypes } from '../shared/benchmark-types.ts';
import {
  devicesOf,
  isRefining,
  isWorking,
  LOCAL_PEER,
  localOffer,
  offerOf,
} from '../shared/offers.ts';
import { doneEvent } from '../shared/progress.ts';
import { recallSpeed, type Speeds } from '../shared/speed-cache.ts';
import { adviseMatrix } from './advice/matrix-advice.ts';
import { filesOf, workersDownload } from './disk-space.ts';
import { residentPart, stageMemory } from './imatrix/memory-use.ts';
import type { Run } from './open-run.ts';
import { layOut, type OutputsPlan, planEvent, planRequest } from './plan-blocks.ts';
import { checkDryRun } from './preflight.ts';
import type { LaterOutput, RunPorts } from './run-ports.ts';
import { guessTypes } from './search/search-mixes.ts';
import { withDisks } from './strategy/machine-shares.ts';
import { estimatePeakMemory, IDLE_DAEMON_BYTES } from './strategy/peak-memory.ts';
import { withSourceReads } from './strategy/source-reads.ts';

/**
 * Reports what the run would write and how long it would take, in place of running it.
 * @param command of a quantization, before `--best` was expanded
 */
export async function reportPlan(run: Run, command?: QuantizeRequest): Promise<void> {
  const { spec, source, described, text, ports, report, startMs } = run;
  await checkDryRun(run);
  if (text !== undefined) reportCalibration(text, report);
  const outputs = layOut(run, guessTypes(run), spec.importance);
  const request = planRequest(run, outputs, spec.importance, expectedGram(spec));
  const plan = await inTurns(planning({ ...request, sketch: 'tasks' }), ports.clock);
  const gpu = spec.request.kind === 'quantize' ? spec.request.gpu : undefined;
  const preview = previewRun(described, outputs, gpu, command);
  report({ ...planEvent(run, { outputs, plan }), preview });
  const timed = await timeRun(run, { outputs, plan }, startMs);
  const estimated = await completeEstimate(run, timed);
  const aloneSeconds = await estimateAlone(run, outputs, timed);
  report({
    type: 'estimate',
    ...estimated,
    aloneSeconds,
    strategy: describeStrategy(spec, run.strategy),
  });
  if (source.remote && ports.network() && ports.guestAccess?.guestNetwork?.network.peers().length)
    report({ type: 'notice', text: guestGainText(estimated, spec.calibration?.moments === true) });
  await adviseMatrix(run, outputs);
  await source.remote?.forget(true);
  report({ ...doneEvent(ports.clock, startMs), sourceBytes: plan.sourceBytes });
}

/** Plans the expected outputs only to time them. Scaling channels takes no time worth counting. */
export async function planExpected(run: Run, options?: Partial<PlanRequest>): Promise<OutputsPlan> {
  const { spec, ports } = run;
  const outputs = [...spec.expected.named, ...spec.expected.mixes.flat()];
  const request = planRequest(run, outputs, spec.importance, expectedGram(spec));
  const steps = planning({ ...request, sketch: 'tasks', ...options, channels: undefined });
  return { outputs, plan: await inTurns(steps, ports.clock) };
}

/** The Gram matrices that the run will measure. */
function expectedGram({ passes }: RunSpec): LockedGram[] {
  return unmeasuredGram(passes.calibration?.model.statistics.flat() ?? []);
}

// A search and a score plan their own files, but reuse the model's description and read a shorter text.
const LATER_PLANNING_SHARE = 0.4;

/** @param begunMs when planning began */
export async function estimate(
  run: Run,
  planned: OutputsPlan,
  begunMs: number,
): Promise<RunEstimate> {
  return await completeEstimate(run, await timeRun(run, planned, begunMs));
}

interface TimedRun {
  readonly request: EstimateRequest;
  /** The seconds of planning in each stage. */
  readonly setup: Readonly<Record<string, number>>;
}

async function timeRun(run: Run, planned: OutputsPlan, begunMs: number): Promise<TimedRun> {
  const elapsed = (): number => (run.ports.clock.now() - begunMs) / 1000;
  const later = LATER_PLANNING_SHARE * elapsed();
  const { request } = await benchmarkRun(run, planned, run.spec.passes);
  return { request, setup: { fingerprint: elapsed(), search: later, score: later } };
}

async function completeEstimate(run: Run, { request, setup }: TimedRun): Promise<RunEstimate> {
  const idle = await inTurns(estimating(request), run.ports.clock);
  const loaded = underLoad(idle, request.slowdown ?? 1);
  const timed = withSetup(await withSourceReads(loaded, request, run), setup);
  const found = withMemory(withDisks(timed, request, run), request.plan, run);
  const { conditions, strategy } = run;
  const { disks } = conditions;
  const required = disks.data?.id === disks.out?.id ? [] : listRequired(conditions, strategy);
  return withDrives(
    run.head ? withHead(found, run.head) : found,
    listWritten(conditions, strategy),
    listOnDataDisk(required, disks),
  );
}

async function estimateAlone(
  run: Run,
  outputs: OutputsPlan['outputs'],
  { request, setup }: TimedRun,
): Promise<RunEstimate['aloneSeconds']> {
  if (run.conditions.machines.members.length === 1) return undefined;
  const alone = { ...run, strategy: chooseStrategy(withoutWorkers(run.conditions)) };
  const benchmarks = { ...request, peers: request.peers.slice(0, 1) };
  const own = await describeRequest(alone, { plan: request.plan, outputs }, benchmarks);
  // The load of other programs must count in both times, or in neither (load.ts).
  const slowdown = request.windowed || request.peers.length === 1 ? request.slowdown : 1;
  const { seconds, faults } = await completeEstimate(alone, {
    request: { ...own, slowdown },
    setup,
  });
  return faults.length > 0 ? null : seconds;
}

function withSetup(estimate: RunEstimate, setup: Readonly<Record<string, number>>): RunEstimate {
  const stages = estimate.stages.map(({ stage, seconds }) => {
    return { stage, seconds: seconds === null ? null : seconds + (setup[stage] ?? 0) };
  });
  return { ...estimate, stages, seconds: estimate.seconds === null ? null : wholeSeconds(stages) };
}

/** Only the least is known of a worker, which may use more of what it offers. */
function withMemory(estimate: RunEstimate, plan: Plan, run: Run): RunEstimate {
  const peers = estimate.peers.map((peer) => {
    const least = IDLE_DAEMON_BYTES + peer.ramBytes;
    const peak = peer.isLocal && peer.ramBytes > 0 ? estimatePeakMemory(run, plan) : 0;
    return { ...peer, ramBytes: Math.max(least, peak), ramBytesMin: peer.ramBytes };
  });
  return { ...estimate, peers };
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

/**
 * @param passes those that are still to run
 * @returns with the wall time of the probe, divided by its CPU time
 */
export async function benchmarkRun(
  run: Run,
  planned: OutputsPlan,
  passes: Passes,
): Promise<{ request: EstimateRequest; crowding: number }> {
  const { request, crowding } = await run.ports.speeds.use(async (speeds) => ({
    request: await estimateRequest(run, planned, passes, speeds),
    crowding: speeds.probe.crowding,
  }));
  // A CPU quota slows the benchmarks too, but the speed that this machine offers already includes it.
  const offered = request.peers.find(({ isLocal }) => isLocal)?.speed || request.costs.speed;
  const quota = Math.min(1, offered / request.costs.speed);
  return { request: { ...request, slowdown: slowdownOf(crowding * quota) }, crowding };
}

async function listUnhashed({ described: { files }, source }: Run) {
  const known = await Promise.all(files.map(({ file }) => source.hasDigest?.(file)));
  return files.filter((_, at) => !known[at]);
}

async function estimateRequest(
  run: Run,
  planned: OutputsPlan,
  { calibration, search, score }: Passes,
  speeds: Speeds,
): Promise<EstimateRequest> {
  const [{ ports }, { plan }] = [run, planned];
  const { kernels } = ports;
  const clock = busyClock(ports, 'kernels');
  const costs = await benchmarkTypes(plan, kernels, clock, { speeds, drain: run.drain });
  const measuring = calibration && (await timePass(run, plan, calibration, speeds));
  const scoring = score && (await timePass(run, plan, score, speeds));
  const searching = search && {
    pass: await timePass(run, plan, search, speeds),
    passes: search.tokens / (search.chunks * search.model.positions),
    skipped: search.skipped,
  };
  const hashing = {
    bytesPerSecond: await recallSpeed(speeds, 'hash', () => benchmarkHashing(kernels, clock)),
    threads: kernels.info.threads,
    files: hashedFiles(await listUnhashed(run), plan),
  };
  const passes = [measuring, scoring, searching?.pass].flatMap((pass) => pass ?? []);
  if (passes.some(({ cardShare }) => cardShare)) await ports.offer.cards?.time('layers');
  if (isRefining(plan)) await ports.offer.cards?.time('weights');
  const peers = offersOf(ports, plan, costs, passes[0]);
  return await describeRequest(run, planned, {
    peers,
    costs,
    hashing,
    measuring,
    scoring,
    searching,
  });
}

type Benchmarks = Pick<
  EstimateRequest,
  'peers' | 'costs' | 'hashing' | 'measuring' | 'scoring' | 'searching'
>;

const NO_DEVICES: Devices = {
  cpu: { threads: 0, bytesPerSecond: 0, multiplicationsPerSecond: 0 },
  cards: [],
};

async function describeRequest(
  run: Run,
  { plan, outputs }: OutputsPlan,
  { peers: offers, costs, hashing, measuring, scoring, searching }: Benchmarks,
): Promise<EstimateRequest> {
  const { spec, described, source, conditions, strategy, ports } = run;
  const { disk, stream } = strategy;
  const windowed = describeWindowedWork(run, offers);
  // The times of a run in windows start from those of the coordinator alone (window-times.ts).
  const peers = offers.map((offer) =>
    windowed && !offer.isLocal ? { ...offer, speed: 0, devices: NO_DEVICES } : offer,
  );
  const missing = (await source.remote?.missingBytes(neededFiles(plan))) ?? 0;
  const downloadBytes = missing + (stream ? stream.downloadBytes - stream.fileBytes : 0);
  const isShared = !windowed && peers.length > 1 && workersDownload(spec.request, source, ports);
  const space = await ports.freeSpaceOf(spec.outDir, filesOf(outputs));
  const beside = disk.temporary.filter((part) => part.disk?.id === space?.disk);
  return {
    plan,
    names: outputs.map(({ name }) => name),
    scored: [
      ...outputs.filter(({ file }) => !isCompanion(file, described.name)),
      ...(comparesPlainTypes(spec, strategy) ? spec.plainTypes.values() : []),
    ].map(({ name }) => name),
    peers,
    costs,
    hashing,
    measuring,
    layers: described.whole.shape.layers,
    scoring,
    searching,
    overlapsPasses: spec.keepsGramAtHomes && !windowed && measuring !== undefined,
    // `--best` scores its files as a release does.
    isRelease: spec.isRelease || (spec.request.kind === 'quantize' && spec.request.best === true),
    downloadBytes,
    workersDownload: isShared && downloadBytes > 0,
    windowed,
    isSpread: spec.keepsOutputsRemote,
    space: space && {
      ...space,
      hasDataDirectory: conditions.disks.data?.id === space.disk,
      hasSource: beside.some(({ name, bytes }) => name === 'download' && bytes > 0),
      otherBytes: beside.reduce((sum, { bytes }) => sum + bytes, run.head?.bytesOn() ?? 0),
    },
  };
}

function describeWindowedWork(
  { spec, strategy }: Run,
  peers: readonly EstimateOffer[],
): EstimateRequest['windowed'] {
  const [first] = strategy.windows;
  if (strategy.windowLayers === undefined || first === undefined) return undefined;
  if (strategy.homes === undefined)
    return { transfers: strategy.stream ? countDownloads(spec) : 1, first, peers };
  const sharedBytes = sum(
    peers.slice(1).map(({ peer }) => describeHome(spec, strategy, peer).fetchBytes),
  );
  return {
    transfers: forwardedBytes(spec, strategy, LOCAL_PEER) / Math.max(1, sharedBytes),
    first,
    peers,
  };
}

/** The kernels for measuring have threads of their own, whose time only the process counts. */
function busyClock({ clock, spentSeconds }: RunPorts, whose: 'kernels' | 'process'): BusyClock {
  return { now: () => clock.now(), cpuSeconds: () => spentSeconds()[whose] };
}

/** The machines that are connected now, this one first. */
function offersOf(
  { offer, memoryBytesMax, network, machine }: RunPorts,
  plan: Plan,
  costs: QuantizeCosts,
  pass: MeasuringWork | undefined,
): EstimateOffer[] {
  const cluster = network();
  // The daemon of a single command has not benchmarked its CPU, since it is never compared with others.
  const isAlone = cluster === undefined && offer.bytesPerSecond > 0;
  const timed = { bytesPerSecond: costs.speed, multiplicationsPerSecond: pass?.speed ?? 0 };
  const own = isAlone ? { ...offer, ...timed } : offer;
  const others = (cluster?.peers() ?? []).filter(isWorking);
  return [
    {
      ...localOffer(own, plan),
      memoryBytes: memoryBytesMax ?? offer.memoryBytes,
      devices: devicesOf(own),
      name: LOCAL_PEER,
      called: machine,
    },
    ...others.map((peer) => ({
      ...offerOf(peer, plan),
      memoryBytes: peer.hello.ramBytesMax ?? peer.hello.ramBytes,
      devices: devicesOf(peer),
      isFar: peer.isFar,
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

/** Benchmarks one matmul of the pass. */
async function timePass(
  { described, source, strategy, ports }: Run,
  { fileDigests }: Plan,
  { forward, model, layers, chunks, replicas }: PassSpec,
  speeds: Speeds,
): Promise<MeasuringWork> {
  const tensors = new Map(described.whole.tensors.map((tensor) => [tensor.name, tensor]));
  const locate = (weight: Weight): PlacedWeight => {
    const pieces = weightSources([weight], tensors, fileDigests).flatMap((found) => found.pieces);
    return {
      weight,
      pieces: pieces.map(({ file, offset, rows }) => {
        return { path: source.path?.(file) ?? file, offset, rows };
      }),
    };
  };
  const speed = await ports.multiplicationsPerSecond();
  const seconds = await speeds.cpuSeconds(describeMatmul(forward), async () => {
    const timedSpeed =
      (await matmulSpeed(forward, locate, ports)) ?? (await syntheticSpeed(forward, ports));
    return timedSpeed && 1 / timedSpeed;
  });
  const inMemory = residentPart(model, strategy.disk.pagesSums);
  return {
    layers,
    mayCut: (boundary) => model.boundaries[boundary] !== undefined,
    stageRam: (from, to, threads) =>
      stageMemory(inMemory, { from, to, chunks, threads }, ports.sizeScratch),
    multiplicationsPerSecond: estimatePassSpeed(
      seconds === undefined ? LAYER_SHARE * speed : 1 / seconds,
      ports.kernels.info.threads,
      forward,
    ),
    speed,
    cardShare: ports.findCardShare(model.layers),
    gramBytes: gramBytes(model.statistics.flat()),
    replicas,
    positions: model.positions,
    chunks,
  };
}

/** For weights that are not here yet. The announced speed would not do: a score is slower, and a large matmul faster. */
async function syntheticSpeed(forward: Forward, ports: RunPorts): Promise<number | undefined> {
  const timing = ports.withWeights(multipliedWeights(), (path) =>
    matmulSpeed(forward, (weight) => syntheticWeight(weight, path), ports),
  );
  // If the disk is full, the plan says so.
  return await timing.catch(() => undefined);
}

async function matmulSpeed(
  forward: Forward,
  locate: (weight: Weight) => PlacedWeight,
  ports: RunPorts,
): Promise<number | undefined> {
  const kernels = ports.openForward();
  try {
    return await benchmarkMatmul(forward, locate, kernels, busyClock(ports, 'process'));
  } catch (error) {
    // The weights are still on the hub. If something else is wrong with them, the run reports it.
    if (error instanceof FaultError) return undefined;
    throw error;
  } finally {
    kernels.close();
  }
}
