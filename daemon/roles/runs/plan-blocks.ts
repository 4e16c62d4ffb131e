/**
 * Lays out the outputs with their final types, and cuts them into tasks.
 *
 *   Outputs + imatrix + digests of the source ──▶ planBlocks ──▶ BlockPlan  (read next: seal.ts)
 */

import type { EventOf } from '../../../proto/events/events.ts';
import { admitNotices } from '../../../proto/events/notices.ts';
import type { LockedGram } from '../../../proto/formats/lockfile.ts';
import { fitsGb, sizedFile } from '../../core/advice/memory.ts';
import { placeFile } from '../../core/advice/offload.ts';
import { gramOf } from '../../core/importance/gram.ts';
import { coverageNotices, type Importance } from '../../core/importance/importance.ts';
import { elementsOf } from '../../core/models/metadata/size-label.ts';
import { isCompanion } from '../../core/plan/mmproj.ts';
import type { OutputPlan } from '../../core/plan/outputs.ts';
import { type Plan, type PlanRequest, planning } from '../../core/plan/plan.ts';
import type { Outputs, OutputsRequest } from '../../core/run/outputs.ts';
import { inTurns } from '../../util/in-turns.ts';
import { channelsOf, modelRead } from '../inputs/describe-source.ts';
import { isTextOnly } from '../inputs/open-encoders.ts';
import { TaskRunner } from '../quantize/task-runner.ts';
import { isLeftAlone, localOffer } from '../shared/offers.ts';
import { scalingNotices } from './advice/matrix-advice.ts';
import { allocatedBytes } from './disk-space.ts';
import type { Imatrix } from './imatrix/run-imatrix.ts';
import type { Run } from './open-run.ts';

type PlanInputs = Pick<
  Run,
  'spec' | 'source' | 'described' | 'digests' | 'head' | 'ports' | 'report'
>;

export interface OutputsPlan {
  readonly outputs: readonly OutputPlan[];
  readonly plan: Plan;
}

export interface BlockPlan extends OutputsPlan {
  /** The request's recipe includes the mixes that were found. */
  readonly request: OutputsRequest;
  /** The runner may have made some blocks already. */
  readonly runner: TaskRunner;
}

// Digests that an earlier run has stored come sooner than this; then there is nothing to gain.
const AHEAD_AFTER_MS = 200;

export async function planBlocks(
  run: PlanInputs,
  chosen: Outputs,
  { importance, probed, moments }: Imatrix,
): Promise<BlockPlan> {
  const { source, ports } = run;
  const outputs = layOut(run, chosen, importance, probed);
  const unhashed = planRequest(run, outputs, importance, moments?.entries ?? []);
  const runner = new TaskRunner(ports.kernels);
  await whileHashing(run, outputs, async (stop) => {
    const ahead = await inTurns(planning({ ...unhashed, order: 'source' }), ports.clock);
    if (!isLeftAlone(ahead, ports.offer, ports.network()?.peers() ?? [])) return;
    await runner.runAhead(ahead.tasks, source, localOffer(ports.offer, ahead), stop);
  });
  const hashed = planning({ ...unhashed, fileDigests: await run.digests() });
  return { request: chosen.request, outputs, plan: await inTurns(hashed, ports.clock), runner };
}

/** Also reports what the user should know about the outputs. */
export function layOut(
  run: PlanInputs,
  chosen: Outputs,
  importance: Importance | undefined,
  probed?: Imatrix['probed'],
): readonly OutputPlan[] {
  const outputs = chosen.plan(importance, probed);
  const { tensors } = modelRead(run.described);
  const notices = new Set([
    ...(importance?.notices ?? []),
    ...(importance === undefined ? [] : coverageNotices(importance, tensors, outputs)),
    ...outputs.flatMap((output) => output.notices),
  ]);
  for (const event of admitNotices([...notices], chosen.request.allow)) run.report(event);
  for (const notice of scalingNotices(run, outputs)) run.report(notice);
  return outputs;
}

/** The source is not hashed yet, so the ids of this request's plan are not those of the outputs. */
export function planRequest(
  { source, described, ports }: PlanInputs,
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

/** Hashing a file takes one core, so a machine that makes new outputs alone works meanwhile. */
async function whileHashing(
  { spec, source, digests, ports }: PlanInputs,
  outputs: readonly OutputPlan[],
  work: (stop: AbortSignal) => Promise<void>,
): Promise<void> {
  const isAble = !source.remote && ports.offer.bytesPerSecond > 0;
  if (!isAble || (await allocatedBytes(spec.outDir, outputs, ports)) > 0) return;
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

export function summarize({ file, ftype, layout, bitsPerWeight }: OutputPlan) {
  return { file, ftype: ftype.name, bytes: layout.fileBytes, bitsPerWeight };
}

/** @param bytesDone by output */
export function planEvent(
  { spec, described, ports, head }: PlanInputs,
  { plan, outputs }: OutputsPlan,
  bytesDone: readonly number[] = [],
): EventOf<'plan'> {
  const { model, name, called } = described;
  const { kernels, offer } = ports;
  const elements = model.tensors.reduce((sum, { shape }) => sum + elementsOf(shape), 0);
  const firstGpu = spec.request.kind === 'quantize' ? spec.request.gpu : undefined;
  const memoryOf = (output: OutputPlan) => {
    if (isCompanion(output.file, name)) return {};
    const file = sizedFile(...outputs.filter((part) => part.name === output.name));
    const target = spec.expected.search?.targets.find(({ name }) => name === output.name);
    const gpu = target?.gpu ?? firstGpu;
    return {
      fitsGb: fitsGb(model, file),
      offload: gpu && placeFile(model, file.types, gpu).offload,
    };
  };
  return {
    type: 'plan',
    ...(spec.isRelease && { isRelease: true }),
    model: name,
    modelFrom: called?.from,
    architecture: model.shape.architecture,
    isTextOnly: isTextOnly(described) || undefined,
    tensors: model.tensors.length,
    elements,
    sourceBytes: plan.sourceBytes,
    tasks: plan.tasks.length,
    units: plan.tasks.reduce((sum, { extents }) => sum + extents.length, 0),
    outputs: [
      ...outputs.map((output, index) => ({
        ...summarize(output),
        bytesDone: bytesDone[index] ?? 0,
        ...memoryOf(output),
        fallbacks: output.fallbacks,
      })),
      ...(head ? [head.output] : []),
    ],
    isa: kernels.info.isa,
    // Without an offer this machine still hashes, but has no worker threads.
    threads: offer.bytesPerSecond > 0 ? kernels.info.threads : 0,
  };
}
