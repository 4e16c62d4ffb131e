/**
 * The stages of a run, from its source to its sealed outputs. `run` calls them in order, and so does a release.
 *
 *   checkRequest ──▶ withSource ──▶ describeRun ──▶ openRun ──▶ planStages ──▶ makeStage ──▶ endRun
 *                                                               (measure, search, plan)
 */

import type { CompatVersion } from '../../../proto/corrections.ts';
import type { Report } from '../../../proto/events/events.ts';
import type { LockedGram } from '../../../proto/formats/lockfile.ts';
import type { ModelRequest, QuantizeRequest } from '../../../proto/requests/requests.ts';
import { modelSizes } from '../../core/advice/choose-type.ts';
import { checkRunRequest } from '../../core/calibration/check-request.ts';
import { gramOf } from '../../core/importance/gram.ts';
import { coverageNotices, type Importance } from '../../core/importance/importance.ts';
import { findOverflows, overflowWarnings } from '../../core/importance/overflow.ts';
import { matrixName } from '../../core/importance/text-names.ts';
import { planMmproj } from '../../core/plan/mmproj.ts';
import {
  type OutputOptions,
  type OutputPlan,
  planConversion,
  planOutputs,
} from '../../core/plan/outputs.ts';
import { type PlanRequest, planning } from '../../core/plan/plan.ts';
import { idleOptions } from '../../core/plan/unused-options.ts';
import { expandBest } from '../../core/recipe/best.ts';
import { type CompleteRequest, withMixes } from '../../core/recipe/complete-request.ts';
import { parseFtype } from '../../core/recipe/ftypes.ts';
import type { RecipeOutput } from '../../core/recipe/recipe.ts';
import { checkRefined } from '../../core/recipe/refined.ts';
import { assert } from '../../util/assert.ts';
import { inTurns } from '../../util/in-turns.ts';
import { once } from '../../util/once.ts';
import {
  channelsOf,
  type DescribedSource,
  describeSource,
  modelRead,
} from '../inputs/describe-source.ts';
import { reportRepository } from '../inputs/fetch-source.ts';
import { fingerprint } from '../inputs/fingerprint.ts';
import { mmprojOutputs, withEncoders } from '../inputs/open-encoders.ts';
import { openRecipe } from '../inputs/open-recipe.ts';
import { optionsOf } from '../inputs/output-options.ts';
import { Homes } from '../measure/homes.ts';
import { TaskRunner } from '../quantize/task-runner.ts';
import { isLeftAlone } from '../shared/offers.ts';
import { doneEvent, Progress } from '../shared/progress.ts';
import { findCompatVersion } from './compat-version.ts';
import { estimate } from './estimate.ts';
import { forecast } from './forecast.ts';
import { adviseGrid } from './grid-advice.ts';
import { makeImatrix } from './make-imatrix.ts';
import { type Made, type Making, makeOutputs, planEvent } from './make-outputs.ts';
import { adviseMatrix, scalingNotices } from './matrix-advice.ts';
import { type OutputPlaces, placesOf } from './output-paths.ts';
import { filesOf, mixesOf, preflight } from './preflight.ts';
import { keepDefaultText } from './previous-calibration.ts';
import { recommend } from './recommend.ts';
import { importanceOf, type Weighed } from './run-importance.ts';
import type { PlannedRun, Run, RunPorts } from './run-ports.ts';
import { searchMixes } from './search-mixes.ts';

/** A run whose source is open. */
export interface BegunRun
  extends Pick<Run, 'request' | 'source' | 'ports' | 'report' | 'progress' | 'drain' | 'homes'> {
  readonly startMs: number;
}

export type OpenedRun = Run & BegunRun;
export type ReadyRun = PlannedRun & BegunRun & Weighed & Pick<Making, 'runner'>;
export type FinishedRun = ReadyRun & Made;

// Digests that an earlier run has stored come sooner than this; then there is nothing to gain.
const AHEAD_AFTER_MS = 200;

/**
 * Executes the request; resolves when every output is sealed.
 * @throws FaultError if the run cannot finish; the same request resumes unfinished outputs
 */
export async function run(
  asked: ModelRequest,
  ports: RunPorts,
  report: Report,
  drain: AbortSignal,
): Promise<void> {
  const { request } = await checkRequest(asked, ports);
  if (request.kind === 'imatrix') return await makeImatrix(request, ports, report, drain);
  await withSource({ request, ports, report, drain }, async (begun) => {
    const latest = await describeRun(begun);
    const places = placesOf(request, latest, begun.source, ports);
    const described = await keepEarlierResults(begun, asked, latest, places);
    const ready = await planStages(await openCommand(begun, asked, described, places));
    const made = isDryRun(request) ? undefined : await makeStage(ready);
    if (made !== undefined && asked.kind === 'quantize') await recommend(made, asked.sizes);
    await endRun(ready, made);
  });
}

type Places = ReturnType<typeof placesOf>;

export async function openCommand(
  begun: BegunRun,
  asked: ModelRequest,
  described: DescribedSource,
  places: Places,
): Promise<OpenedRun> {
  const wanted = asked.kind === 'quantize' ? withBest(asked, described, begun.report) : asked;
  const { requested } = await checkRequest(wanted, begun.ports);
  return await openRun(begun, described, { ...places, requested, asked: requested?.recipe });
}

/**
 * The source as the version that began the command's outputs read it.
 * @param locked that version, if a lockfile names it
 */
export async function keepEarlierResults(
  begun: BegunRun,
  asked: ModelRequest,
  latest: DescribedSource,
  places: Places,
  locked?: CompatVersion,
): Promise<DescribedSource> {
  const { request, source, ports, drain } = begun;
  const silent = { ...begun, report: () => undefined };
  const command = { request, outDir: places.place, ports, locked };
  const compatVersion = await findCompatVersion(command, latest, (described) =>
    openCommand(silent, asked, described, places),
  );
  if (compatVersion === request.compatVersion) return latest;
  return await describeSource(source, { ...request, compatVersion }, ports, drain);
}

/** The request with the types and sizes that `--best` stands for with this model. */
export function withBest(
  asked: QuantizeRequest,
  { model, name, measured, corrections }: DescribedSource,
  report: Report,
): QuantizeRequest {
  // `--refine` has its own error for such a source.
  if (measured === undefined && !asked.best) return asked;
  const { request, notices } = expandBest(asked, modelSizes(model, name, corrections));
  for (const text of notices) report({ type: 'notice', text });
  return request;
}

/** Opens the source for `use`. If that does not end the run, the machines keep what the same request needs. */
export async function withSource<Result>(
  of: Pick<Run, 'request' | 'ports' | 'report' | 'drain'>,
  use: (begun: BegunRun) => Promise<Result>,
): Promise<Result> {
  const { request, ports, report, drain } = of;
  const [startMs, progress] = [ports.clock.now(), new Progress(ports.clock, report)];
  const source = await ports.openSource(request.source, { ...request, signal: drain });
  const homes = new Homes({ ...ports, network: ports.network() }, report);
  try {
    return await use({ ...of, source, progress, homes, startMs });
  } finally {
    await homes.end(false);
    await source.close();
  }
}

/** Reads the headers of the source. */
export async function describeRun(begun: BegunRun): Promise<DescribedSource> {
  const { request, source, ports, report, progress, drain } = begun;
  const found = await describeSource(source, request, { ...ports, progress }, drain);
  reportRepository(source, report);
  return found;
}

/** The stages before any block of an output is made. A dry run only learns their sizes. */
export async function planStages(opened: OpenedRun): Promise<ReadyRun> {
  const weighed = await importanceOf(opened);
  const { importance, measured, moments, streaming } = weighed;
  opened.homes.downloads = measured?.chains;
  if (!isDryRun(opened.request)) await forecast({ ...opened, streaming }, importance);
  const mixes = await searchMixes({ ...opened, streaming }, importance);
  const runner = new TaskRunner(opened.ports.kernels);
  const planned = await plan({ ...opened.withMixes(mixes), moments, streaming }, weighed, runner);
  if (isDryRun(opened.request)) {
    const { request, startMs } = opened;
    opened.report(planEvent(planned, []));
    const { calibration } = weighed;
    const searched = mixesOf(opened, importance);
    const estimated = await estimate(
      { ...planned, request, calibration, mixes: searched },
      startMs,
    );
    opened.report({ type: 'estimate', ...estimated });
  }
  return { ...opened, ...weighed, ...planned, runner };
}

/** Quantizes, and seals every output. */
export async function makeStage(ready: ReadyRun): Promise<FinishedRun> {
  const made = await makeOutputs({ ...ready, offloading: ready.ports.offloading });
  return { ...ready, ...made };
}

/** Once the outputs are sealed, nothing needs the measurement again. @param made undefined in a dry run */
export async function endRun(ready: ReadyRun, made: Made | undefined): Promise<void> {
  const { request, source, homes, measured, moments, ports, report, startMs } = ready;
  await adviseMatrix(ready);
  await adviseGrid(ready);
  await homes.end(true);
  await measured?.forget();
  await moments?.forget(request.kind === 'quantize' && request.keepMoments === true);
  if (made !== undefined)
    await Promise.all([ready.measurement?.drop(), ready.streaming?.files.drop()]);
  await source.remote?.forget(isDryRun(request));
  report({ ...doneEvent(ports.clock, startMs), ...totalsOf(ready, made) });
}

/** The outputs that a quantization wants, as far as they are known without its source. */
interface ReleaseOptions extends CompleteRequest {
  readonly options: Omit<OutputOptions, 'importance'>;
}

/**
 * Completes the request with the recipe that it names, and refuses what is wrong with any source.
 * @param isWhole false if a release will add the outputs that its folder has already
 */
export async function checkRequest(
  asked: ModelRequest,
  ports: RunPorts,
  isWhole = true,
): Promise<{ readonly request: ModelRequest; readonly requested?: ReleaseOptions }> {
  const read = asked.kind === 'quantize' ? await openRecipe(asked, ports) : undefined;
  const request = read?.request ?? asked;
  checkRunRequest(request);
  if (read !== undefined) checkRefined(read, isWhole);
  return { request, requested: read && { ...read, options: optionsOf(read.request) } };
}

interface Destination
  extends OutputPlaces,
    Partial<Pick<Run, 'isRelease' | 'head' | 'onAttested'>> {
  readonly previousNames: readonly string[];
  readonly requested: ReleaseOptions | undefined;
  /** The recipe of the command, without what a release's folder adds to it. */
  readonly asked: ReleaseOptions['recipe'] | undefined;
}

/** Decides what is made of the source, and where. */
export async function openRun(
  begun: BegunRun,
  found: DescribedSource,
  { previousNames, requested: stated, isRelease = false, ...destination }: Destination,
): Promise<OpenedRun> {
  const { source, ports, report, progress, drain } = begun;
  const request = stated?.request ?? begun.request;
  const matrix = `${destination.place}/${matrixName(found.name)}`;
  const requested = stated && {
    ...stated,
    request: await keepDefaultText(stated.request, matrix, ports, report),
  };
  const described = await withEncoders(found, request, source, drain);
  const { model, whole, name, files } = described;
  const isBest = request.kind === 'quantize' && request.best;
  const notices = [
    ...described.notices,
    ...idleOptions(model, isBest ? request : begun.request, destination.asked),
  ];
  for (const text of notices) report({ type: 'notice', text });
  const outputsOf =
    (wanted: ReleaseOptions | undefined): Run['outputsWith'] =>
    (importance, trial) => {
      if (request.kind === 'convert') {
        const { file } = ports.splitPath(request.out);
        if (request.mmproj) return [planMmproj(model, file, request.type)];
        return [planConversion(model, file, parseFtype(request.type))];
      }
      assert(wanted !== undefined, 'a quantization has its options');
      const options = { ...wanted.options, previousNames, importance };
      // The header of a refined twin is longer, and must fit too.
      const { refine } = wanted.request;
      if (trial)
        return planOutputs(model, name, [{ ...trial, refine: refine ?? trial.refine }], {
          ...options,
          dryRun: true,
        });
      const own = planOutputs(model, name, wanted.recipe.outputs, options);
      return [...own, ...mmprojOutputs(described)];
    };
  // A measurement includes the layers that the outputs leave out.
  const read = modelRead({ ...described, model: isCalibrated(request) ? whole : model });
  const digests = once(() => fingerprint(source, read, files, progress, drain));
  const runOf = (wanted: ReleaseOptions | undefined): Run => {
    const own = { request: wanted?.request ?? request, outputsWith: outputsOf(wanted) };
    return {
      ...begun,
      ...destination,
      ...own,
      isRelease,
      described,
      digests,
      withMixes: withFound,
    };
  };
  const withFound = (mixes: readonly RecipeOutput[]): Run =>
    runOf(
      requested && mixes.length > 0 ? { ...requested, ...withMixes(requested, mixes) } : requested,
    );
  return { ...begun, ...runOf(requested) };
}

/** Chooses the types, checks that the outputs can be written, and hashes the source for the ids. */
async function plan(
  opened: Run & Pick<PlannedRun, 'moments'>,
  { importance, unmeasured = [] }: Weighed,
  runner: TaskRunner,
): Promise<PlannedRun> {
  const { request, source, described, ports, report } = opened;
  const { tensors } = modelRead(described);
  const outputs = opened.outputsWith(importance);
  const notices = new Set([
    ...(importance?.notices ?? []),
    ...(importance === undefined ? [] : coverageNotices(importance, tensors, outputs)),
    ...outputs.flatMap((output) => output.notices),
    ...scalingNotices(opened, outputs),
    ...outputs.flatMap(({ file, types }) =>
      overflowWarnings(file, findOverflows(types, importance)),
    ),
  ]);
  for (const text of notices) report({ type: 'notice', text });
  const wanted = planRequest(opened, outputs, importance, opened.moments?.entries ?? unmeasured);
  if (isDryRun(request))
    return { ...opened, outputs, plan: await inTurns(planning(wanted), ports.clock) };
  // A run that measures was checked and hashed before its measurement.
  if (!isCalibrated(request)) {
    await preflight(opened, importance);
    await whileHashing(opened, outputs, async (stop) => {
      const unhashed = planning({ ...wanted, order: 'source' });
      const ahead = await inTurns(unhashed, ports.clock);
      if (!isLeftAlone(ahead, ports.offer, ports.network()?.peers() ?? [])) return;
      await runner.runAhead(ahead.tasks, source, ports.offer, stop);
    });
  }
  return {
    ...opened,
    outputs,
    plan: await inTurns(planning({ ...wanted, fileDigests: await opened.digests() }), ports.clock),
  };
}

/** The source is not hashed yet, so the ids of this request's plan are not those of the outputs. */
export function planRequest(
  { source, described, ports }: Run,
  outputs: readonly OutputPlan[],
  importance: Importance | undefined,
  grams: readonly LockedGram[],
): PlanRequest {
  return {
    tensors: modelRead(described).tensors,
    outputs,
    fileDigests: new Map(described.files.map(({ file }) => [file, 'not read'])),
    importance: importance?.tensors,
    sha256: ports.sha256,
    selfTests: ports.selfTests,
    // Files on a hub are hashed while they arrive, from their beginning.
    order: source.remote === undefined ? 'outputs' : 'source',
    gramOf: gramOf(grams),
    channels: () => channelsOf(described),
  };
}

/**
 * Hashing a file takes one core, so a machine that makes new outputs alone works meanwhile. It
 * quantizes the hashed bytes if the source does not change, which is checked before sealing.
 */
async function whileHashing(
  { source, place, digests, ports }: Run,
  outputs: readonly OutputPlan[],
  work: (stop: AbortSignal) => Promise<void>,
): Promise<void> {
  const isAble = !source.remote && ports.offer.bytesPerSecond > 0;
  if (!isAble || (await ports.freeSpaceOf(place, filesOf(outputs)))?.allocatedBytes) return;
  const stop = new AbortController();
  let working: Promise<unknown> | undefined;
  const cancel = ports.clock.after(AHEAD_AFTER_MS, () => {
    // If an error matters, the run will hit it again.
    working = work(stop.signal).catch(() => undefined);
  });
  try {
    await digests();
  } finally {
    cancel();
    stop.abort();
    await working;
  }
}

function totalsOf({ plan: { sourceBytes }, outputs, head }: PlannedRun, made: Made | undefined) {
  if (made === undefined) return { sourceBytes };
  const { unitsMade, peers } = made;
  const sourceBytesRead = peers.reduce((sum, peer) => sum + peer.sourceBytes, 0);
  return {
    sourceBytes,
    sourceBytesRead,
    unitsMade,
    peers,
    outputs: outputs.length + (head ? 1 : 0),
  };
}

function isDryRun(request: ModelRequest): boolean {
  return request.kind === 'quantize' && request.dryRun;
}

function isCalibrated(request: ModelRequest): boolean {
  return request.kind === 'quantize' && request.calibration !== undefined;
}
