/**
 * Makes the outputs of a run whose source is streamed.
 *
 *   with a calibration:  measure + drafts, in one download ──▶ the plan ──▶ each output takes over its draft
 *   otherwise:           the plan ──▶ its outputs, in one download
 *
 * make-outputs.ts then verifies and seals them as in any run. Read next: roles/stream/README.md.
 */

import { exitCodes, FaultError, type FaultKind } from '../../../proto/fault.ts';
import type { QuantizeRequest } from '../../../proto/requests/requests.ts';
import { canonicalJson } from '../../core/ids/canonical.ts';
import { digestFields } from '../../core/ids/unit-id.ts';
import type { Importance } from '../../core/importance/importance.ts';
import { draftOf } from '../../core/plan/draft-output.ts';
import type { OutputPlan } from '../../core/plan/outputs.ts';
import type { PlannedOutput } from '../../core/plan/plan.ts';
import type { StreamStep } from '../../core/plan/stream-steps.ts';
import type { Clock, OutputDirectory, Source } from '../../ports/index.ts';
import { channelsOf, modelRead } from '../inputs/describe-source.ts';
import { useMatrix } from '../inputs/open-imatrix.ts';
import { findPrevious } from '../outputs/find-previous.ts';
import type { OpenedAssemblers } from '../outputs/open-assemblers.ts';
import { isWhole, type OutputAssembler } from '../outputs/output-assembler.ts';
import type { CoordinatorParts } from '../quantize/coordinator.ts';
import { mismatchEvent } from '../quantize/rechecks.ts';
import { referenceJobs } from '../score/reference-jobs.ts';
import { ChunksLeftOut, type StreamedMeasurement } from '../stream/measure-job.ts';
import { OutputsJob, type StepImportance } from '../stream/outputs-job.ts';
import type { StreamJob } from '../stream/source-stream.ts';
import type { Streaming } from '../stream/streaming.ts';
import { openOutputs, poolOf } from './open-outputs.ts';
import { isScored } from './preflight.ts';
import type { PlannedRun, Run } from './run-ports.ts';

export interface StreamedMaking extends PlannedRun, Pick<CoordinatorParts, 'runner'> {
  readonly importance: Importance | undefined;
  /** Set if the source is streamed and calibrated. */
  readonly measurement?: StreamedMeasurement | undefined;
}

type Streamed = Run & { readonly streaming: Streaming };

// A machine may lose an output while later steps run, which takes one more download.
const DOWNLOADS_MAX = 3;
const LOOK_MS = 100;

const blocksLost = {
  code: 'QD-6007',
  areas: ['disk', 'cluster'],
  exit: exitCodes.environment,
  what: 'some blocks were damaged or lost after their part of the source had been deleted',
  hint: 'check the disks of the outputs; the same command downloads that part again',
} as const satisfies FaultKind;

/**
 * Measures, and meanwhile writes the drafts of the outputs.
 * @param blank an importance with the right entries and number of chunks
 */
export async function measureAndDraft(
  run: Streamed,
  measurement: StreamedMeasurement,
  blank: Importance,
): Promise<void> {
  const { request, described, streaming, place, ports } = run;
  const tensors = new Map(modelRead(described).tensors.map((tensor) => [tensor.name, tensor]));
  const directory = await ports.openOutputs(place);
  let opened: OpenedAssemblers | undefined;
  try {
    const outputs: OutputPlan[] = [];
    const drafts: PlannedOutput[] = [];
    for (const output of run.outputsWith(blank)) {
      const draft = draftOf(output, tensors, seedOf(run, measurement, output), ports.sha256);
      if (!request.overwrite && (await isTaken(draft, directory, run))) continue;
      outputs.push(output);
      drafts.push(draft);
    }
    const plan = { tasks: [], outputs: drafts, sourceBytes: 0, fileDigests: await run.digests() };
    const planned = { ...run, outputs, plan };
    opened = await openOutputs(planned, directory, request.overwrite);
    await streaming.begin(outputs, poolOf(planned).release);
    const job = outputsJob(planned, opened, (step) => importanceOf(step, measurement, blank, run));
    const refined = streaming.stream.steps.find((step) => job.refines(step));
    const scoring = outputs.length > 0 ? await scoringJobs(planned) : [];
    await streaming.stream.run([await measurement.job(refined), job, ...scoring]);
  } catch (error) {
    if (error instanceof ChunksLeftOut && opened !== undefined) await erase(opened, directory);
    throw error;
  } finally {
    await opened?.close();
    await directory.close();
  }
}

/** Repeats `work` for as long as it finds chunks to leave out. */
export async function leavingOut(
  measurement: StreamedMeasurement | undefined,
  work: () => Promise<void>,
): Promise<void> {
  for (;;) {
    try {
      return await work();
    } catch (error) {
      if (!(error instanceof ChunksLeftOut) || measurement === undefined) throw error;
      await measurement.leaveOut(error);
    }
  }
}

/** The same run, whose outputs know their drafts. */
export function withDrafts(making: StreamedMaking): PlannedRun {
  const { plan, outputs, measurement } = making;
  if (measurement === undefined) return making;
  const known = plan.outputs.map((output, at) => {
    return { ...output, draft: outputs[at] && seedOf(making, measurement, outputs[at]) };
  });
  return { ...making, plan: { ...plan, outputs: known } };
}

/** Makes every block that the outputs lack; does nothing unless the source is streamed. */
export async function streamOutputs(
  making: StreamedMaking,
  opened: OpenedAssemblers,
): Promise<void> {
  const { streaming, outputs, measurement, importance, moments, ports } = making;
  if (streaming === undefined) return;
  const { release } = poolOf(making);
  const ofDrafts = await streaming.begin(outputs, release);
  if (ofDrafts !== release) await (await ports.placements.open(ofDrafts)).drop();
  const { stream } = streaming;
  const job = outputsJob({ ...making, streaming }, opened, async () => ({ importance, moments }));
  for (let downloads = 0; stream.steps.some((step) => job.needs(step)); downloads++) {
    if (downloads === DOWNLOADS_MAX) throw new FaultError(blocksLost);
    await leavingOut(measurement, async () => {
      const refined = stream.steps.find((step) => job.refines(step));
      const measuring = refined && measurement ? [await measurement.job(refined)] : [];
      await stream.run([...measuring, job, ...(await scoringJobs({ ...making, streaming }))]);
    });
  }
}

/** In place of a streamed source while the outputs are verified: blocks that turn out damaged are left to the next run. */
export function deletedSource(
  assemblers: readonly OutputAssembler[],
  clock: Clock,
): Pick<CoordinatorParts, 'source'> {
  const read: Source['read'] = async (_file, _offset, _into, signal) => {
    // The others may turn out damaged too, and one more download should repair them all.
    while (assemblers.some((each) => !each.isSealed && isWhole(each))) {
      signal?.throwIfAborted();
      await new Promise<void>((resolve) => clock.after(LOOK_MS, resolve));
    }
    for (const each of assemblers) {
      await each.invalidate?.([...each.output.extents.keys()].filter((at) => !each.holds(at)));
    }
    throw new FaultError(blocksLost);
  };
  return { source: { read } };
}

/** Covers all that decides the blocks of an output, as its unit ids do once it has been measured. */
function seedOf(
  { request, ports }: Run,
  { opened }: StreamedMeasurement,
  { layout, tied }: OutputPlan,
): Uint8Array {
  const { pruneLayers, includeWeights, excludeWeights } = request as QuantizeRequest;
  const options = [pruneLayers, includeWeights, excludeWeights, tied !== undefined];
  const kernels = { ...ports.selfTests.types };
  return digestFields(ports.sha256, [
    'draft',
    opened.name,
    canonicalJson([options, kernels]),
    layout.header,
  ]);
}

/** Another file of that name may turn out to be this output, once the importance is known. */
async function isTaken(
  draft: PlannedOutput,
  directory: OutputDirectory,
  { ports }: Run,
): Promise<boolean> {
  const there = await directory.open(draft.file, 0, { overwrite: false });
  await there.close();
  if (there.state === 'new') return false;
  return (await findPrevious(draft, { directory, file: draft.file }, ports.sha256)) === undefined;
}

async function erase(opened: OpenedAssemblers, directory: OutputDirectory): Promise<void> {
  for (const { remote } of opened.remotes()) await remote.end(true);
  for (const { output } of opened.assemblers.filter(({ isLocal }) => isLocal)) {
    await (await directory.open(output.file, 0, { overwrite: true })).close();
  }
}

/** @param blank says which tensors the filters of the request leave an entry */
async function importanceOf(
  step: StreamStep,
  measurement: StreamedMeasurement,
  blank: Importance,
  { described, ports }: Run,
): Promise<StepImportance> {
  const { entries, moments } = await measurement.resultsOf(step);
  if (entries.length === 0) return { importance: undefined, moments };
  const matrix = { entries, datasets: [], chunkCount: 0, chunkSize: 0 };
  const unfiltered = { ...blank, filters: { include: [], exclude: [] } };
  const { tensors, tied } = await useMatrix(matrix, unfiltered, described.model.tensors, ports);
  const kept = new Map([...tensors].filter(([name]) => blank.tensors.has(name)));
  return { importance: { tensors: kept, tied }, moments };
}

function outputsJob(
  run: PlannedRun & Streamed,
  { assemblers }: OpenedAssemblers,
  importanceOf: (step: StreamStep) => Promise<StepImportance>,
): OutputsJob {
  const { plan, outputs, described, source, streaming, onAttested, ports, report, drain } = run;
  const { offer, kernels, clock, sha256, isSigned, repeats } = ports;
  const { tensors } = modelRead(described);
  return new OutputsJob({
    ...{ source, offer, kernels, clock, isSigned, drain, onAttested, importanceOf },
    ...{ outputs, mapped: plan.outputs, assemblers, network: ports.network() },
    wanted: {
      tensors,
      fileDigests: plan.fileDigests,
      sha256,
      channels: () => channelsOf(described),
    },
    repeats: repeats && { ...repeats, onMismatch: (found) => report(mismatchEvent(found)) },
    checkSource: () => source.checkUnchanged(),
    onNotice: (text, kind) => report({ type: 'notice', text, kind }),
    onShares: (shares) => streaming.count(shares),
  });
}

/** The source's pass of the scores, which would otherwise take a download of its own. */
async function scoringJobs(run: PlannedRun & Streamed): Promise<StreamJob[]> {
  const { request, outputs } = run;
  if (request.kind !== 'quantize' || !isScored(run)) return [];
  const text = { chunks: request.scoreChunks, isHuman: outputs.some(({ method }) => method === 2) };
  const context = { ...run, stream: run.streaming.stream };
  return await referenceJobs(
    run,
    { text, stage: 'score' },
    { ...run.ports, network: undefined },
    context,
  );
}
