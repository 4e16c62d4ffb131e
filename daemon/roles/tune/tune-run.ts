/**
 * Executes a TuneRequest.
 *
 *   open-inputs.ts ──▶ check-output.ts ──▶ one pass through the source ──▶ train.ts ──▶ the tuned file, or none
 */

import type { Report } from '../../../proto/events/events.ts';
import type { TuneRequest } from '../../../proto/requests/requests.ts';
import { runId } from '../../core/ids/unit-id.ts';
import { IMPROVED_SCORE } from '../../core/score/score-settings.ts';
import { temporaryBytes } from '../../core/tune/estimate.ts';
import { FIRST_POSITION, isWorse } from '../../core/tune/judge.ts';
import { hiddenInputsId, planTunedFiles, TUNE_METHOD } from '../../core/tune/tuned-files.ts';
import { tunedModel } from '../../core/tune/tuned-model.ts';
import type { OutputDirectory, Source } from '../../ports/index.ts';
import { fetchSource } from '../inputs/fetch-source.ts';
import { reportCalibration } from '../inputs/open-calibration.ts';
import { Homes } from '../pass/homes.ts';
import { copyInto } from '../runs/copy-gguf.ts';
import { recordOutputs } from '../runs/output-records.ts';
import { prepareScored, type Scoring } from '../score/pass.ts';
import { openReference } from '../score/reference.ts';
import { readModelInfo } from '../score/score-files.ts';
import { Opened } from '../score/score-run.ts';
import { doneEvent, Progress } from '../shared/progress.ts';
import { dropChecked, findChecked, keepChecked } from '../sums/finished-matrices.ts';
import { singleWindow } from '../windows/windows.ts';
import { checkNotInput, checkSpace, type ExistingOutput, findExisting } from './check-output.ts';
import { foldedFile } from './folded-file.ts';
import { estimate, forecast, openInputs, type TuneInputs } from './open-inputs.ts';
import { decodeState, encodeState } from './stored-state.ts';
import { type Outcome, train } from './train.ts';
import type { TunePorts, TuneRun } from './tune-ports.ts';
import { Tuning } from './tuning.ts';

/** @throws FaultError if the run cannot finish; the same request resumes it */
export async function tuneRun(
  request: TuneRequest,
  ports: TunePorts,
  report: Report,
  drain: AbortSignal,
): Promise<void> {
  const startMs = ports.clock.now();
  const opened = (path: string, name: string): Opened =>
    new Opened(name, () => ports.openSource(path, { ...request, signal: drain }));
  const source = opened(request.source, request.source);
  const file = opened(request.file.path, request.file.given);
  const run = { request, source, file, ports, report, drain };
  const homes = new Homes(ports, report);
  let outputs = 0;
  try {
    const inputs = await openInputs(run);
    reportCalibration(inputs.own, report);
    if (request.dryRun) report({ type: 'estimate', ...(await estimate(inputs.work, ports)) });
    else {
      await forecast(inputs.work, ports);
      const prepared = await prepare(run, inputs, homes);
      await checkNotInput(run, prepared.outputs);
      // The folder stays locked, so that no other run takes the output's name during the training.
      const directory = await ports.openOutputs(ports.splitPath(request.out).directory);
      try {
        await recordOutputs(directory.path, prepared.outputs, request, ports);
        outputs = await tune(prepared, directory);
      } finally {
        await directory.close();
      }
    }
  } finally {
    homes.close(false);
    for (const each of [source, file]) await each.close();
  }
  report({ ...doneEvent(ports.clock, startMs), outputs });
}

const WORSE_ELSEWHERE =
  'the tuned file is worse than the input on the scoring text: keep the input, unless you use the model only on text like the calibration text';

type PreparedRun = Awaited<ReturnType<typeof prepare>>;

/** Hashes the inputs, which names the passes, the checkpoint and the output's header. */
async function prepare(run: TuneRun, inputs: TuneInputs, homes: Homes) {
  const { request, ports, report, drain } = run;
  const progress = new Progress(ports.clock, report);
  const context = { report, drain, homes, progress, windows: singleWindow };
  const counted = { ...IMPROVED_SCORE.counted, firstScored: FIRST_POSITION };
  const steps = new Progress(ports.clock, report);
  const { calibration } = inputs.text;
  const scoring: Scoring = { stage: 'score', counted, calibration, ports, steps, context };
  const source = await run.source.use(async (open) => {
    const info = await readModelInfo(run.source.name, open, inputs.source, context);
    const pass = { kind: 'reference', ...counted } as const;
    return { info, pass: await prepareScored({ ...info, source: open }, scoring, pass) };
  }, false);
  const file = await run.file.use(async (open) => {
    const info = await readModelInfo(run.file.name, open, inputs.file, context);
    const pass = { kind: 'comparison', ...counted, against: source.pass.description } as const;
    return {
      info,
      pass: await prepareScored({ ...info, source: open }, scoring, pass, source.pass),
    };
  }, false);
  const outputs = planTunedFiles(inputs.file.parts, ports.splitPath(request.out).file, {
    ...request,
    source: [...source.info.fileDigests.values()].sort(),
    input: [...file.info.fileDigests.values()].sort(),
    texts: inputs.own.files.map(({ sha256 }) => sha256),
  });
  const fields = ['tune', TUNE_METHOD, source.pass.id, file.pass.id, request.steps];
  const id = runId(ports.sha256, fields);
  return { run, inputs, scoring, source, file, outputs, id, model: tunedModel(file.pass.model) };
}

/** @returns the number of files that were written */
async function tune(prepared: PreparedRun, directory: OutputDirectory): Promise<number> {
  const { run, inputs, scoring, source, file, outputs, id, model } = prepared;
  const { request, ports, report, drain } = run;
  const { progress, homes } = scoring.context;
  const inputsId = hiddenInputsId(ports.sha256, source.pass.forward, inputs.text);
  const existing = await findExisting(run, directory, outputs, inputsId);
  const stored = await findStored(prepared, existing);
  const isBegun = stored !== undefined || (await source.pass.files.list()).length > 0;
  await checkSpace(run, outputs, isBegun ? 0 : temporaryBytes(inputs.work));

  const withFile = <Result>(work: (open: Source) => Promise<Result>): Promise<Result> =>
    run.file.use(async (open) => {
      await fetchSource(open, file.info.described, progress, drain);
      return await work(open);
    }, true);
  const fold = (open: Source, factors: Float32Array): Source =>
    foldedFile(open, inputs.file.parts, model, factors);
  const write = async (open: Source, trained: Outcome): Promise<number> => {
    const outcome = unlessWorse(trained, run);
    const [factors] = outcome.arrays;
    if (factors !== undefined) {
      const copy = {
        source: fold(open, factors),
        files: outputs,
        directory: directory.path,
        inPlace: false,
        overwrite: request.overwrite,
        inputsId,
      };
      await copyInto(directory, copy, ports, report, drain);
    }
    reportOutcome(prepared, outcome, existing);
    return factors === undefined ? 0 : outputs.length;
  };
  if (stored !== undefined) return await withFile((open) => write(open, decodeState(stored.bytes)));

  scoring.steps.begin(
    'measure',
    source.pass.model.layers.length * scoring.calibration.chunks.length,
  );
  const { name, use } = run.source;
  const scored = { ...source.info, name, use, keepSource: request.keepSource === true };
  const reference = await openReference(scored, source.pass, { ...scoring, copiesHead: true });
  homes.close(true);
  const checkpoints = await ports.measurements.open(id);
  return await withFile(async (open) => {
    const parts = { model, reference, prepared: file.pass, file: open, text: inputs.text };
    const tuning = new Tuning({ ...parts, ports, progress, report, drain });
    const outcome = await train(tuning, {
      name: run.file.name,
      steps: request.steps,
      kinds: inputs.kinds,
      checkpoints,
      id,
      fold: (factors) => fold(open, factors),
    }).finally(() => tuning.close());
    await open.checkUnchanged();
    // What the training needed makes room for the output, once its result is safe.
    const isKept = await keepChecked(id, encodeState(outcome), ports);
    const dropAll = async (): Promise<void> => {
      for (const each of [reference, source.pass.files, checkpoints]) await each.drop();
    };
    if (isKept) await dropAll();
    const written = await write(open, outcome);
    if (!isKept) await dropAll();
    return written;
  });
}

/** The default text stands for all use, so a file that has become worse on other text is of use to nobody. */
function unlessWorse(outcome: Outcome, { request, report }: TuneRun): Outcome {
  const { result, before, after } = outcome.values;
  if (request.texts.length > 0 || !before || !after || !isWorse(before.all.kld, after.all.kld))
    return outcome;
  const [old, tuned] = [before, after].map(({ all }) => all.kld.value.toPrecision(3));
  const text = `tuning has raised the KL divergence on the scoring text from ${old} to ${tuned}`;
  report({ type: 'notice', text });
  return { ...outcome, values: { result: { ...result, tuned: undefined }, before }, arrays: [] };
}

/** Returns the cached result. `--overwrite` discards it, unless the run was interrupted while writing it out. */
async function findStored({ run, id }: PreparedRun, existing: readonly ExistingOutput[]) {
  const stored = await findChecked(id, run.ports);
  const wasWriting = existing.some(
    ({ state, hasSameInputs }) => state === 'partial' && hasSameInputs,
  );
  if (stored === undefined || !run.request.overwrite || wasWriting) return stored;
  await dropChecked(id, run.ports);
  return undefined;
}

function reportOutcome(
  { run, inputs, outputs }: PreparedRun,
  { values }: Outcome,
  existing: readonly ExistingOutput[],
): void {
  const { request, file, ports, report } = run;
  const { result, before, after } = values;
  const path = `${ports.splitPath(request.out).directory}/${outputs[0]?.file}`;
  const bytes = outputs.reduce((sum, { layout }) => sum + layout.fileBytes, 0);
  report({ type: 'tuned', ...result, ...(result.tuned && { path }) });
  if (before) report({ type: 'score', file: file.name, bytes: inputs.work.fileBytes, ...before });
  if (after) report({ type: 'score', file: path, bytes, ...after });
  if (before && after && isWorse(before.all.kld, after.all.kld))
    report({ type: 'notice', text: WORSE_ELSEWHERE });
  if (!result.tuned && existing.some(({ state }) => state !== 'partial'))
    report({ type: 'notice', text: `${path} is an older file: this run has not replaced it` });
}
