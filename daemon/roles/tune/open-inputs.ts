/** Reads the headers and texts of a tuning, refuses what cannot be tuned, and estimates the rest. */

import type { RunEstimate } from '../../../proto/events/estimate.ts';
import { FaultError } from '../../../proto/fault.ts';
import { hintOf } from '../../../proto/remedy.ts';
import { calibrationRequest } from '../../../proto/requests/requests.ts';
import { forwardOf, tensorsOf } from '../../core/models/families.ts';
import type { Model } from '../../core/models/family.ts';
import { describeGguf } from '../../core/models/from-gguf/gguf-model.ts';
import { markUnappliedKey } from '../../core/models/from-gguf/unapplied-keys.ts';
import { weightBytes } from '../../core/plan/layer-source.ts';
import {
  checkReference,
  checkSameModel,
  companionKind,
  whyNotScored,
} from '../../core/score/comparable.ts';
import { scoreFaults } from '../../core/score/faults.ts';
import { scoredModel } from '../../core/score/passes.ts';
import { IMPROVED_SCORE, scoredChunks } from '../../core/score/score-settings.ts';
import { estimateTuning, type TuningWork } from '../../core/tune/estimate.ts';
import { FIRST_POSITION } from '../../core/tune/judge.ts';
import { placeLayers } from '../../core/tune/placement.ts';
import { checkTunable, tunedModel } from '../../core/tune/tuned-model.ts';
import { arrangeText, chunksWanted } from '../../core/tune/tuning-text.ts';
import type { Source } from '../../ports/index.ts';
import { checkArrived, storedInGguf } from '../inputs/check-arrived.ts';
import { checkpointOfGguf } from '../inputs/describe-source.ts';
import { openCalibration } from '../inputs/open-calibration.ts';
import { openGguf } from '../inputs/open-gguf.ts';
import { openText } from '../score/score-files.ts';
import { describeScoredSource } from '../score/score-run.ts';
import { checkTeacher, swapHint } from './check-teacher.ts';
import { listMachines, localMachine } from './pipeline.ts';
import type { TunePorts, TuneRun } from './tune-ports.ts';

export type TuneInputs = Awaited<ReturnType<typeof openInputs>>;

// Chunks are picked from all parts of this many.
const OWN_CHUNKS = 2000;

/** @throws FaultError if the file is of another model or family, or a text cannot be used */
export async function openInputs(run: TuneRun) {
  const { request, ports, report, drain } = run;
  const file = await run.file.use((open) => readFile(run, open), false);
  const source = await run.source.use(async (open) => {
    const described = await describeScoredSource(open, request, ports, report, drain);
    return { described, downloadBytes: await missingBytes(open, described.files) };
  }, false);
  checkSameModel(run.file.name, file.whole, source.described.whole);
  checkTunable(run.file.name, file.whole);
  await checkTeacher(run, file.whole, source.described.whole);
  checkReference(run.source.name, source.described.whole);

  const texts = await openTexts(run, source.described.whole);
  const checkpoint = file.checkpointOf();
  const forward = forwardOf(checkpoint);
  const tensors = new Map(tensorsOf(checkpoint).map((tensor) => [tensor.name, tensor]));
  const chunk = { positions: request.ctx, firstScored: FIRST_POSITION };
  const sizeOf = (files: readonly { readonly bytes: number }[]): number =>
    files.reduce((sum, { bytes }) => sum + bytes, 0);
  const work: TuningWork = {
    model: tunedModel(scoredModel(forward, chunk, forward)),
    text: texts.text,
    steps: request.steps,
    layerBytes: forward.layers.map(({ weights }) => weightBytes(weights, tensors)),
    outputShape: [forward.hiddenWidth, forward.vocabulary],
    sourceBytes: sizeOf(source.described.files),
    fileBytes: sizeOf(file.files),
    downloadBytes: source.downloadBytes + file.downloadBytes,
  };
  return { file: { ...file, checkpoint }, source: source.described, ...texts, work };
}

export async function estimate(work: TuningWork, ports: TunePorts): Promise<RunEstimate> {
  const local = localMachine(ports, await ports.multiplicationsPerSecond());
  const stages = placeLayers(work.layerBytes, listMachines(ports, local));
  const space = await ports.freeSpaceOf(ports.dataDirectory, []);
  return estimateTuning(work, stages, { ...local, freeBytes: space?.freeBytes });
}

/** Gives the run its initial time left. Benchmarking needs a file, so a full disk loses only that. */
export async function forecast(work: TuningWork, ports: TunePorts): Promise<void> {
  const expected = await estimate(work, ports).catch(() => undefined);
  if (expected === undefined) return;
  const { stages } = expected;
  ports.watch?.expect({ estimate: expected, stages, secondsOf: () => 0, crowding: 1 });
}

async function readFile({ request, file: { name }, drain }: TuneRun, open: Source) {
  const refuse = (why: string, hint: string = hintOf(scoreFaults.unscorable)): FaultError =>
    new FaultError(scoreFaults.unscorable, { file: name, why, hint });
  if (open.named === undefined) {
    const hint = /\.gguf$/i.test(request.source) ? swapHint(request) : undefined;
    throw refuse('it is not a GGUF', hint);
  }
  const parts = await openGguf(open, open.named, drain);
  const kind = companionKind(parts);
  if (kind !== undefined) throw refuse(`it is ${kind}`);
  const whole = markUnappliedKey(describeGguf(parts));
  const why = whyNotScored(whole);
  if (why !== undefined) throw refuse(why);
  if (open.isAt !== undefined) await checkArrived(open, storedInGguf(parts), drain);
  const files = parts.map(({ file, gguf }) => ({ file, bytes: gguf.fileBytes }));
  const checkpointOf = await checkpointOfGguf(whole, files, open, drain);
  return { parts, whole, files, checkpointOf, downloadBytes: await missingBytes(open, files) };
}

async function missingBytes({ remote }: Source, files: readonly { readonly file: string }[]) {
  return (await remote?.missingBytes(files.map(({ file }) => file))) ?? 0;
}

async function openTexts({ request, ports, drain }: TuneRun, model: Model) {
  const { texts: files, steps, ctx, scoreChunks } = request;
  const wanted = chunksWanted(steps);
  const chosen =
    files.length === 0
      ? { default: true, chunks: wanted }
      : { files, recognize: true, chunks: Math.max(wanted, OWN_CHUNKS) };
  const own = await openCalibration(
    calibrationRequest.parse({ ...chosen, ctx }),
    model,
    ports,
    drain,
  );
  const chunks = scoreChunks && scoredChunks(IMPROVED_SCORE, scoreChunks);
  const human = { chunks, ctx, isHuman: true };
  const scoring = chunks === undefined ? undefined : await openText(human, model, ports, drain);
  const text = arrangeText(own.calibration, scoring?.calibration, steps, ports.sha256);
  return { own, text, kinds: scoring?.kinds ?? [] };
}
