/**
 * Executes one request of the user, from its source to its sealed outputs.
 *
 *   check ──▶ open the source ──▶ measure ──▶ search ──▶ plan ──▶ quantize and seal ──▶ forget what is no longer needed
 */

import type { Report } from '../../../proto/events/events.ts';
import type { ModelRequest, QuantizeRequest } from '../../../proto/requests/requests.ts';
import { checkRunRequest } from '../../core/calibration/check-request.ts';
import { gramOf } from '../../core/importance/gram.ts';
import { coverageNotices } from '../../core/importance/importance.ts';
import { matrixName } from '../../core/importance/text-names.ts';
import { planMmproj } from '../../core/plan/mmproj.ts';
import {
  type OutputOptions,
  type OutputPlan,
  planConversion,
  planOutputs,
} from '../../core/plan/outputs.ts';
import { planning, type TaskOrder } from '../../core/plan/plan.ts';
import { idleOptions } from '../../core/plan/unused-options.ts';
import { type CompleteRequest, withMixes } from '../../core/recipe/complete-request.ts';
import { parseFtype } from '../../core/recipe/ftypes.ts';
import type { RecipeOutput } from '../../core/recipe/recipe.ts';
import { checkRefined } from '../../core/recipe/refined.ts';
import { assert } from '../../util/assert.ts';
import { inTurns } from '../../util/in-turns.ts';
import { once } from '../../util/once.ts';
import { type DescribedSource, describeSource, modelRead } from '../inputs/describe-source.ts';
import { reportRepository } from '../inputs/fetch-source.ts';
import { fingerprint } from '../inputs/fingerprint.ts';
import { mmprojOutputs, withEncoders } from '../inputs/open-encoders.ts';
import { openRecipe } from '../inputs/open-recipe.ts';
import { optionsOf } from '../inputs/output-options.ts';
import type { FileChains } from '../proof/file-chains.ts';
import type { CoordinatorParts } from '../quantize/coordinator.ts';
import { TaskRunner } from '../quantize/task-runner.ts';
import { isLeftAlone } from '../shared/offers.ts';
import { doneEvent, Progress } from '../shared/progress.ts';
import { estimate } from './estimate.ts';
import { forecast } from './forecast.ts';
import { makeImatrix } from './make-imatrix.ts';
import { type Made, makeOutputs, planEvent } from './make-outputs.ts';
import { adviseMatrix } from './matrix-advice.ts';
import { type ChoosePlaces, placesOf } from './output-paths.ts';
import { filesOf, preflight } from './preflight.ts';
import { keepDefaultText } from './previous-calibration.ts';
import { importanceOf, type Weighed } from './run-importance.ts';
import type { PlannedRun, Run, RunPorts } from './run-ports.ts';
import { searchMixes } from './search-mixes.ts';

/** What a release adds to the run that makes its files. */
interface RunHooks {
  /** Chooses the directory of the outputs, in place of the request. */
  readonly place?: ChoosePlaces;
  /** Gives the request again once that directory is known, with what follows from its content. */
  readonly complete?: (place: string, described: DescribedSource) => Promise<QuantizeRequest>;
  /** Called for each extent that was made and written; with the signature of other machines. */
  readonly onAttested?: CoordinatorParts['onAttested'];
  /** Called when every output is sealed, before the source is closed and `done` is reported. */
  readonly finish?: (made: FinishedRun) => Promise<void>;
}

export type FinishedRun = PlannedRun & Made;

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
  hooks: RunHooks = {},
): Promise<void> {
  const { request, requested } = await check(asked, ports, hooks.complete === undefined);
  if (request.kind === 'imatrix') return await makeImatrix(request, ports, report, drain);
  const startMs = ports.clock.now();
  const source = await ports.openSource(request.source, { ...request, signal: drain });
  let chains: FileChains | undefined;
  try {
    const { opened, withFound } = await open(
      { request, source, ports, report, drain },
      requested,
      hooks,
    );

    const weighed = await importanceOf(opened);
    const { importance, measured, moments, calibration } = weighed;
    chains = measured?.chains;
    if (!isDryRun(request)) await forecast(opened, importance);

    // A release has one recipe for all its outputs.
    const mixes = await searchMixes(opened, importance, hooks.finish === undefined);

    const runner = new TaskRunner(ports.kernels);
    const planned = await plan({ ...withFound(mixes), moments }, weighed, runner);

    let made: Made | undefined;
    if (isDryRun(request)) {
      report(planEvent(planned, []));
      report(await estimate({ ...planned, request: opened.request, calibration }));
    } else {
      const [{ onAttested }, { offloading }] = [hooks, ports];
      made = await makeOutputs({ ...planned, runner, measured, onAttested, offloading });
      await hooks.finish?.({ ...planned, ...made });
    }
    await adviseMatrix(planned);

    // Once the outputs are sealed, nothing needs the measurement again.
    await chains?.end(true);
    await measured?.forget();
    await moments?.forget(request.kind === 'quantize' && request.keepMoments === true);
    await source.remote?.forget(isDryRun(request));
    report({ ...doneEvent(ports.clock, startMs), ...totalsOf(planned, made) });
  } finally {
    await chains?.end(false);
    await source.close();
  }
}

/** The outputs that a quantization wants, as far as they are known without its source. */
interface ReleaseOptions extends CompleteRequest {
  readonly options: Omit<OutputOptions, 'importance'>;
}

/** Completes the request with the recipe that it names, and refuses what is wrong with any source. */
async function check(
  asked: ModelRequest,
  ports: RunPorts,
  isWhole: boolean,
): Promise<{ readonly request: ModelRequest; readonly requested?: ReleaseOptions }> {
  const read = asked.kind === 'quantize' ? await openRecipe(asked, ports) : undefined;
  const request = read?.request ?? asked;
  checkRunRequest(request);
  if (read !== undefined) checkRefined(read, isWhole);
  return { request, requested: read && { ...read, options: optionsOf(read.request) } };
}

/** Reads the headers of the source, and finds the directory of the outputs. */
async function open(
  begun: Pick<Run, 'request' | 'source' | 'ports' | 'report' | 'drain'>,
  asked: ReleaseOptions | undefined,
  hooks: RunHooks,
): Promise<{ readonly opened: Run; readonly withFound: (mixes: readonly RecipeOutput[]) => Run }> {
  const { request, source, ports, report, drain } = begun;
  const progress = new Progress(ports.clock, report);
  const found = await describeSource(source, request, { ...ports, progress }, drain);
  reportRepository(source, report);
  const { place, previous, previousNames } = placesOf(request, found, source, ports, hooks.place);
  const completed = await hooks.complete?.(place, found);
  const matrix = `${place}/${matrixName(found.name)}`;
  const stated = completed ? (await check(completed, ports, true)).requested : asked;
  const requested = stated && {
    ...stated,
    request: await keepDefaultText(stated.request, matrix, ports, report),
  };
  const described = await withEncoders(found, completed ?? request, source, drain);
  const { model, whole, name, files } = described;
  const notices = [...described.notices, ...idleOptions(model, request, asked?.recipe)];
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
        return planOutputs(model, name, [{ ...trial, refine }], { ...options, dryRun: true });
      const own = planOutputs(model, name, wanted.recipe.outputs, options);
      return [...own, ...mmprojOutputs(described)];
    };
  // A measurement includes the layers that the outputs leave out.
  const read = modelRead({ ...described, model: isCalibrated(request) ? whole : model });
  const digests = once(() => fingerprint(source, read, files, progress, drain));
  const runOf = (wanted: ReleaseOptions | undefined): Run => {
    const own = { request: wanted?.request ?? request, outputsWith: outputsOf(wanted) };
    return { ...begun, ...own, progress, described, place, previous, digests };
  };
  const withFound = (mixes: readonly RecipeOutput[]): Run =>
    runOf(
      requested && mixes.length > 0 ? { ...requested, ...withMixes(requested, mixes) } : requested,
    );
  return { opened: runOf(requested), withFound };
}

/** Chooses the types, checks that the outputs can be written, and hashes the source for the ids. */
async function plan(
  opened: Run & Pick<PlannedRun, 'moments'>,
  { importance, unmeasured = [] }: Weighed,
  runner: TaskRunner,
): Promise<PlannedRun> {
  const { request, source, described, ports, report } = opened;
  const { sha256, selfTests } = ports;
  const { tensors } = modelRead(described);
  const outputs = opened.outputsWith(importance);
  const notices = new Set([
    ...(importance?.notices ?? []),
    ...(importance === undefined ? [] : coverageNotices(importance, tensors, outputs)),
    ...outputs.flatMap((output) => output.notices),
  ]);
  for (const text of notices) report({ type: 'notice', text });
  // Files on a hub are hashed while they arrive, from their beginning.
  const order: TaskOrder = source.remote === undefined ? 'outputs' : 'source';
  const fileDigests = new Map(described.files.map(({ file }) => [file, 'not read']));
  const wanted = {
    tensors,
    outputs,
    importance: importance?.tensors,
    sha256,
    selfTests,
    order,
    gramOf: gramOf(opened.moments?.entries ?? unmeasured),
  };
  if (isDryRun(request))
    return {
      ...opened,
      outputs,
      plan: await inTurns(planning({ ...wanted, fileDigests }), ports.clock),
    };
  // A run that measures was checked and hashed before its measurement.
  if (!isCalibrated(request)) {
    await preflight(opened, outputs);
    await whileHashing(opened, outputs, async (stop) => {
      const unhashed = planning({ ...wanted, fileDigests, order: 'source' });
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

function totalsOf({ plan: { sourceBytes }, outputs }: PlannedRun, made: Made | undefined) {
  if (made === undefined) return { sourceBytes };
  const { unitsMade, peers } = made;
  const sourceBytesRead = peers.reduce((sum, peer) => sum + peer.sourceBytes, 0);
  return { sourceBytes, sourceBytesRead, unitsMade, peers, outputs: outputs.length };
}

function isDryRun(request: ModelRequest): boolean {
  return request.kind === 'quantize' && request.dryRun;
}

function isCalibrated(request: ModelRequest): boolean {
  return request.kind === 'quantize' && request.calibration !== undefined;
}
