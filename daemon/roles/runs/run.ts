/**
 * The stages of a run, from its source to its scored files. A release calls the same ones.
 *
 *   choose types ──▶ for each window: calibrate, quantize ──▶ seal ──▶ score
 *
 * Only a run with sizes chooses types, and only one with a text calibrates. One without may probe for overflows instead.
 * In a single window, a cluster also has two more passes running, for machines that would wait:
 *
 *   choose types ─────────────┬─▶ quantize ──▶ seal ─┬─▶ score
 *   calibrate ────────────────┘                      │
 *   the source's pass of the score ──────────────────┘
 *
 * A single machine with several threads quantizes each window while it calibrates the next, and runs the source's pass
 * while it seals.
 */

import type { Report } from '../../../proto/events/events.ts';
import { exitCodes, FaultError } from '../../../proto/fault.ts';
import type { ModelRequest } from '../../../proto/requests/requests.ts';
import { isEmbedder } from '../../core/advice/model-use.ts';
import type { Outputs, OutputsRequest } from '../../core/run/outputs.ts';
import { comparesPlainTypes } from '../../core/run/strategy.ts';
import { withGivenMmproj } from '../inputs/open-encoders.ts';
import type { Measured } from '../pass/measure.ts';
import { withoutUnverified } from '../proof/quarantine.ts';
import { doneEvent } from '../shared/progress.ts';
import type { BadChunks, Calibrator } from '../windows/calibrator.ts';
import { runTasks, type SweepContext, type WindowTask } from '../windows/sweep.ts';
import {
  type BlocksRequest,
  blocksLost,
  WindowBlocks,
  type WindowImatrix,
} from '../windows/window-blocks.ts';
import { calibrate, runWindows } from '../windows/window-loop.ts';
import { verifyWeights } from '../windows/windows.ts';
import { adviseGrid } from './advice/grid-advice.ts';
import { adviseMatrix } from './advice/matrix-advice.ts';
import { beginCalibration, saveImatrix } from './calibrate.ts';
import { copyMmproj, planMmprojCopy } from './companions/copy-mmproj.ts';
import { dropOutgrownDrafts, openDrafts, withDrafts } from './drafts.ts';
import { reportPlan } from './estimate.ts';
import { forecast } from './forecast.ts';
import { Lookahead } from './lookahead.ts';
import { makeImatrix } from './make-imatrix.ts';
import { openRun, type Run } from './open-run.ts';
import { findDestination } from './output-paths.ts';
import { planBlocks } from './plan-blocks.ts';
import { preflight } from './preflight.ts';
import { recommend, reportReady, reportUnmeasured, scoreOutputs } from './recommend.ts';
import type { RunPorts } from './run-ports.ts';
import { overlapsPasses, referenceTasks, runReference, runReferenceAlone } from './score-stage.ts';
import { canSealFromSource, openFinalOutputs, type RunResult, seal } from './seal.ts';
import { beginProbe, finishProbe } from './search/overflow-probe.ts';
import { addBetterPlainTypes } from './search/plain-fallback.ts';
import { beginSearch, chooseTypes, fetchForSearch, leaveHeads } from './search/search-mixes.ts';
import { beginShortPass } from './search/short-pass.ts';
import { checkRequest, selectCommand } from './select-outputs.ts';
import { readHeaders, type Session, withSession } from './session.ts';
import { writeLayoutRecipe } from './write-recipe.ts';

// A machine may lose an output while later windows run, which takes one more sweep.
const SWEEPS_MAX = 3;

/**
 * Executes the request; resolves when every output is sealed.
 * @throws FaultError if the run cannot finish; the same request resumes unfinished outputs
 */
export async function runCommand(
  command: ModelRequest,
  ports: RunPorts,
  report: Report,
  drain: AbortSignal,
): Promise<void> {
  if (command.kind === 'imatrix')
    return await makeImatrix(command, withoutUnverified(ports), report, drain);
  const { request } = await checkRequest(command, ports);
  await withSession(request, { ports, report, drain }, async (session) => {
    const run = await openCommand(session, command);
    const { givenMmproj } = run.described;
    if (command.kind === 'quantize' && command.dryRun) return await reportPlan(run, command);
    let result = await makeOutputs(run);
    if (givenMmproj) await copyMmproj(run, givenMmproj);
    await writeLayoutRecipe(run);
    if (command.kind === 'quantize' && (command.best || command.gpu)) {
      reportReady(run, result, command.sizes);
      const scores = await scoreOutputs(run, result);
      const all = await addBetterPlainTypes(run, { result, scores }, makeAndFinish);
      result = all.result;
      recommend(run, result, all.scores, command.sizes);
    } else if (isEmbedder(run.described.model) || 'context' in command || 'cacheType' in command)
      recommend(run, result);
    await finishRun(run, result);
  });
}

async function openCommand(session: Session, command: OutputsRequest): Promise<Run> {
  const { request, source, ports, drain } = session;
  const headers = await readHeaders(session);
  // The coordinator of assigned work collects only the files of its own plan.
  const takesMmproj =
    command.kind === 'quantize' &&
    (command.mmproj ?? 'auto') === 'auto' &&
    ports.command !== undefined;
  const described = takesMmproj ? await withGivenMmproj(headers, source, drain) : headers;
  const destination = findDestination(request, ports);
  const selection = await selectCommand(session, command, described, destination);
  const { givenMmproj } = described;
  const head = givenMmproj && (await planMmprojCopy(session, givenMmproj, destination.outDir));
  return await openRun(session, selection, { head });
}

async function makeAndFinish(run: Run): Promise<RunResult> {
  const result = await makeOutputs(run);
  await finishRun(run, result);
  return result;
}

/** @param onPlanned called before the first block of a final output is written */
export async function makeOutputs(run: Run, onPlanned?: () => Promise<void>): Promise<RunResult> {
  await preflight(run);
  if (run.strategy.countsOnWorkers) await run.strategyRecord.noteCluster();
  const lookahead = new Lookahead(run);
  try {
    const chosen = run.spec.isProbed ? await probe(run) : await chooseAndCalibrate(run, lookahead);
    const result = await quantize(run, chosen, onPlanned);
    await chosen.joinReference?.();
    // The score uses their space for larger windows.
    if (run.windows.overlap === 'blocks') await chosen.imatrix.moments?.forget(false);
    if (!comparesPlainTypes(run.spec, run.strategy)) await dropKeptWeights(run);
    return result;
  } catch (error) {
    // A wrong download is the better explanation for a NaN.
    if (error instanceof FaultError && error.kind.exit === exitCodes.input)
      await verifyWeights(run.windows);
    throw error;
  } finally {
    await lookahead.stop();
  }
}

/** Workers need the space for the files that they score. */
async function dropKeptWeights({ homes, windows }: Run): Promise<void> {
  homes.endPlan(true);
  await windows.drop?.();
}

interface Chosen extends Required<Pick<RunResult, 'imatrix' | 'calibrators'>> {
  readonly outputs: Outputs;
  /** Set if the source's pass of the score has begun. */
  readonly joinReference?: (() => Promise<void>) | undefined;
}

async function quantize(
  run: Run,
  { outputs, imatrix, calibrators }: Chosen,
  onPlanned: (() => Promise<void>) | undefined,
): Promise<RunResult> {
  const blocks = withDrafts(run, await planBlocks(run, outputs, imatrix), imatrix);
  if (imatrix.measured?.draftId) await dropOutgrownDrafts(run, outputs, blocks.outputs);
  await onPlanned?.();
  const open = await openFinalOutputs(run, blocks, imatrix);
  try {
    await quantizeRest(run, open.request, imatrix, calibrators.at(-1), await referenceTasks(run));
    await verifyWeights(run.windows);
    return { imatrix, blocks, calibrators, files: await seal(run, blocks, imatrix, open) };
  } finally {
    await open.close();
  }
}

async function probe(run: Run): Promise<Chosen> {
  const { outputs, passes } = run.spec;
  const calibrator = await beginProbe(run);
  const isDue = calibrator !== undefined && calibrator.cached === undefined;
  run.homes.work = await forecast(run, isDue ? passes : { ...passes, calibration: undefined });
  if (calibrator === undefined)
    return { outputs, imatrix: { importance: undefined, events: [] }, calibrators: [] };
  const imatrix = await finishProbe(run, calibrateAndQuantize(run, calibrator, outputs));
  return { outputs, imatrix, calibrators: [calibrator] };
}

/** The types are known before the calibration, so that each window is quantized at once. */
async function chooseAndCalibrate(run: Run, lookahead: Lookahead): Promise<Chosen> {
  const { spec, homes, windows } = run;
  const searches = spec.expected.search !== undefined;
  // Without a search, a cached imatrix leaves no pass to place the layers for.
  const opened = !searches && spec.calibration ? await beginCalibration(run) : undefined;
  const passes = opened?.cached ? { ...spec.passes, calibration: undefined } : spec.passes;
  homes.work = await forecast(run, passes);
  const searched = searches ? await search(run, lookahead) : undefined;
  const { outputs = spec.outputs, calibrators = [] } = searched ?? {};
  if (spec.calibration === undefined)
    return { outputs, imatrix: { importance: spec.importance, events: [] }, calibrators };
  const { calibrator, measured } = await (searched?.joinCalibration?.() ??
    calibrateAll(run, outputs, opened));
  // Verifying the outputs keeps only one core busy.
  const isIdle = windows.overlap === 'blocks' && !windows.sharesSweeps;
  const joinReference =
    isIdle && measured.measuredAt === undefined
      ? lookahead.start(runReferenceAlone)
      : searched?.joinReference;
  const imatrix = await saveImatrix(run, measured);
  return { outputs, imatrix, calibrators: [...calibrators, calibrator], joinReference };
}

interface Searched extends Omit<Chosen, 'imatrix'> {
  /** Set if the calibration has begun. */
  readonly joinCalibration?: (() => ReturnType<typeof calibrateAll>) | undefined;
}

/** Chooses the types of the mixes, with the given imatrix or with the estimate of a short pass. */
async function search(run: Run, lookahead: Lookahead): Promise<Searched> {
  const { spec, windows } = run;
  const probes = await fetchForSearch(run);
  const steps = await beginSearch(run);
  if (!spec.hasShortPass)
    return { outputs: await chooseTypes(run, spec.importance), calibrators: [] };
  const { calibrator, estimateImportance } = await beginShortPass(run, steps);
  const overlaps = overlapsPasses(run);
  const joinCalibration = overlaps ? lookahead.start(calibrateAll) : undefined;
  const joinReference = overlaps ? lookahead.start(runReference) : undefined;
  // The first sweep of a pipelined stream waits for the download, so its machines have time for more.
  const hasTime = windows.overlap === 'all' && windows.deletesFiles && probes.length > 0;
  const ahead = leaveHeads(run, [...probes, ...(hasTime ? await referenceTasks(run) : [])]);
  const measured = await calibrate(calibrator, () => runWindows(calibrator, { calibrator, ahead }));
  const importance = await estimateImportance(measured);
  const outputs = await chooseTypes(run, importance);
  return { outputs, calibrators: [calibrator], joinCalibration, joinReference };
}

/** @param outputs are quantized meanwhile, if the run has several windows */
async function calibrateAll(run: Run, outputs?: Outputs, opened?: Calibrator) {
  const calibrator = opened ?? (await beginCalibration(run));
  return { calibrator, measured: await calibrateAndQuantize(run, calibrator, outputs) };
}

/** Quantizes each window into drafts before its Gram matrices and files are deleted. A single window deletes nothing. */
function calibrateAndQuantize(
  run: Run,
  calibrator: Calibrator,
  outputs: Outputs | undefined,
): Promise<Measured> {
  return calibrate(calibrator, async () => {
    const drafts = outputs && (await openDrafts(run, outputs, calibrator));
    let bad: BadChunks | undefined;
    try {
      const ahead = drafts && !run.strategy.defersScore ? await referenceTasks(run) : [];
      bad = await runWindows(calibrator, { calibrator, blocks: drafts?.blocks, ahead });
      return bad;
    } finally {
      await drafts?.close(bad !== undefined || run.homes.provenance.hasTaintedPasses);
    }
  });
}

/** Quantizes the windows that the drafts lack. If it can, `seal` does that, so that each output is sealed as soon as it is complete. */
async function quantizeRest(
  { windows, homes }: SweepContext,
  request: BlocksRequest,
  imatrix: WindowImatrix,
  calibrator: Calibrator | undefined,
  ahead: readonly WindowTask[],
): Promise<void> {
  const { early } = windows;
  const isLeftToSeal = canSealFromSource(windows, request.outputs);
  if (isLeftToSeal && !early) return;
  const blocks = new WindowBlocks(request, async () => imatrix);
  if (isLeftToSeal && early) return await runTasks({ windows: early, homes }, [blocks]);
  for (let sweeps = 0; windows.all.some((window) => blocks.needs(window));) {
    if (sweeps === SWEEPS_MAX) throw new FaultError(blocksLost);
    // Gram matrices that have been deleted are computed again.
    const lacksGram = !calibrator?.hasAllGram && windows.all.some((each) => blocks.needsGram(each));
    const work = { calibrator: lacksGram ? calibrator : undefined, blocks, ahead };
    const bad = await runWindows({ windows, homes }, work);
    if (bad === undefined) sweeps++;
    else await calibrator?.restart(bad);
  }
}

/** Once the outputs are sealed and scored, nothing that would resume the run is needed again. */
export async function finishRun(run: Run, result: RunResult): Promise<void> {
  const { imatrix, blocks, files, calibrators = [] } = result;
  const { spec, source, homes, state, head, ports, report, startMs } = run;
  const { request } = spec;
  await adviseMatrix(run, blocks.outputs);
  await adviseGrid(run, blocks.outputs);
  reportUnmeasured(run, result);
  await homes.end(true);
  await run.windows.drop?.();
  await imatrix.measured?.forget();
  await imatrix.moments?.forget(request.kind === 'quantize' && request.keepMoments === true);
  for (const calibrator of calibrators) await calibrator.drop();
  await run.strategyRecord.forgetCluster();
  await state?.drop();
  await source.remote?.forget(false);
  const { unitsMade, peers } = files;
  report({
    ...doneEvent(ports.clock, startMs),
    sourceBytes: blocks.plan.sourceBytes,
    sourceBytesRead: peers.reduce((sum, peer) => sum + peer.sourceBytes, 0),
    unitsMade,
    peers,
    contribution: homes.provenance.contribution,
    outputs: blocks.outputs.length + (head ? 1 : 0),
  });
}
