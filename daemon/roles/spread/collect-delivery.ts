/**
 * Writes the outputs of a run that other machines have computed.
 *
 *   this machine's own plan + the delivered matrix and mixes ──▶ headers ──▶ missing-blocks.ts ──▶ sealed
 *
 * Only blocks come from the other machines. Headers, with chat template and tokenizer, are made here from the
 * source, and each file must then have the digest that was delivered.
 */

import type { RunEvent } from '../../../proto/events/events.ts';
import { FaultError, reasonOf } from '../../../proto/fault.ts';
import type { Delivery } from '../../../proto/formats/spread-record.ts';
import type { Importance } from '../../core/importance/importance.ts';
import { mergeMatrices } from '../../core/importance/merge-files.ts';
import { matrixName } from '../../core/importance/text-names.ts';
import { bytesOf } from '../../core/mix/targets.ts';
import { type Plan, planning } from '../../core/plan/plan.ts';
import type { RecipeOutput } from '../../core/recipe/recipe.ts';
import { maxImatrixBytes } from '../../core/spread/size-limits.ts';
import type { OutputDirectory } from '../../ports/index.ts';
import { assert } from '../../util/assert.ts';
import { inTurns } from '../../util/in-turns.ts';
import { reportCalibration } from '../inputs/open-calibration.ts';
import { readNamed } from '../inputs/open-recipe.ts';
import { readMatrix } from '../inputs/read-imatrix.ts';
import { Assembler } from '../outputs/assembler.ts';
import { nameTexts } from '../pass/measure.ts';
import { openForKnownBlocks } from '../proof/known-ranges.ts';
import { TaskRunner } from '../quantize/task-runner.ts';
import { type Imatrix, toImportance } from '../runs/imatrix/run-imatrix.ts';
import { writeImatrix } from '../runs/imatrix/write-imatrix.ts';
import type { Run } from '../runs/open-run.ts';
import { type BlockPlan, layOut, planEvent, planRequest, summarize } from '../runs/plan-blocks.ts';
import { claimOutputs } from '../runs/preflight.ts';
import { outputFaults } from '../shared/faults.ts';
import { type CollectedOutput, holdsExtent, MissingBlocks } from './missing-blocks.ts';
import { type Senders, wholeFile } from './senders.ts';

/** The delivery is not a release of this source and request, whoever has signed it. */
export class Rejected extends Error {}

type PlannedOutput = Plan['outputs'][number];
type DeliveredOutput = Delivery['outputs'][number];

export interface Collection {
  readonly delivery: Delivery;
  readonly senders: Senders;
  /** As in core/spread/quick-blocks.ts. */
  readonly remakesQuickBlocks: boolean;
  /** False if files from other inputs may be the user's, not the remains of a rejected delivery. */
  readonly mayReplace: boolean;
}

const VERIFY_ATTEMPTS_MAX = 3;

/** @throws Rejected, Undelivered, or a fault of this machine's disk */
export async function collectOutputs(
  run: Run,
  collection: Collection,
): Promise<{ imatrix: Imatrix; blocks: BlockPlan }> {
  const { delivery, senders, remakesQuickBlocks, mayReplace } = collection;
  const { spec, source, ports, report, progress, drain } = run;
  // Existing files are checked by `openAssembler`, which may replace them.
  await claimOutputs(spec, spec.expected.files, ports);
  const imatrix = await collectMatrix(run, collection);
  const blocks = await planDelivered(run, delivery, imatrix.importance);
  const directory = await ports.openOutputs(spec.outDir);
  const outputs: CollectedOutput[] = [];
  try {
    for (const [at, planned] of blocks.plan.outputs.entries()) {
      const delivered = delivery.outputs[at];
      assert(delivered !== undefined, 'the delivery has the planned files');
      outputs.push({
        delivered,
        assembler: await openAssembler(run, planned, delivered, { directory, mayReplace }),
      });
    }
    // After this event the queue resumes the run without `--overwrite`.
    report(planEvent(run, blocks));
    // Each byte is fetched and then verified.
    const bytes = bytesOf(blocks.outputs);
    const missing = new MissingBlocks(outputs, progress);
    progress.begin('collect', 2 * bytes);
    progress.addEarlier(bytes - missing.bytes);
    const { plan, runner } = blocks;
    if (remakesQuickBlocks && source.remote !== undefined)
      await missing.pullAndRemake(senders, {
        tasks: plan.tasks,
        runner,
        source: openForKnownBlocks(source.remote),
        drain,
      });
    await missing.pull(senders);
    for (const [at, output] of blocks.outputs.entries()) {
      const collected = outputs[at];
      assert(collected !== undefined, 'each output is open');
      await sealOutput(run, collected, senders);
      const path = `${spec.outDir}/${output.file}`;
      report({ type: 'output', ...summarize(output), sha256: collected.delivered.sha256, path });
    }
  } finally {
    // What has arrived counts for the next attempt, if the disk takes it.
    await Promise.allSettled(
      outputs.map(({ assembler }) => assembler.commit().finally(() => assembler.close())),
    );
    await directory.close();
  }
  return { imatrix, blocks };
}

/** The file is written anew from its numbers, so it has no metadata but this machine's own. */
async function collectMatrix(
  run: Run,
  { delivery, senders, mayReplace }: Collection,
): Promise<Imatrix> {
  const { spec, described, text, ports, report } = run;
  const { request, calibration, outDir } = spec;
  if (request.kind !== 'quantize' || calibration === undefined || text === undefined)
    return { importance: undefined, probed: delivery.probed, events: [] };
  const { imatrix, coverage, perplexity } = delivery;
  if (imatrix === undefined) throw new Rejected('it has no imatrix');
  if (imatrix.bytes > maxImatrixBytes(described.model.tensors))
    throw new Rejected(`its imatrix has ${imatrix.bytes} bytes, too many for this model`);
  const file = matrixName(described.name);
  const there = await ports.openFolder(outDir).read(file);
  const isThere = there && (await ports.kernels.sha256(there)).toHex() === imatrix.sha256;
  const bytes = isThere ? there : await senders.read(wholeFile(imatrix));
  const open = async () => ({
    bytes: bytes.length,
    read: async (offset: number, into: Uint8Array) =>
      into.set(bytes.subarray(offset, offset + into.length)),
    close: async () => undefined,
  });
  const { datasets } = nameTexts({ text, calibration, isNamed: request.shareCalibration === true });
  const { matrix, importance } = await orRejected(async () => {
    const read = { ...mergeMatrices([await readMatrix(open, { path: file, file })]), datasets };
    return { matrix: read, importance: await toImportance(read, request, described, ports) };
  });
  const onConflict = mayReplace ? 'replace' : 'keep-both';
  const place = { directory: outDir, file, format: 'gguf', onConflict } as const;
  const written = await writeImatrix(matrix, place, ports);
  if (written.sha256 !== imatrix.sha256) throw new Rejected(`${file} has other metadata`);
  const events: RunEvent[] = [];
  reportCalibration(text, (event) => events.push(event));
  if (coverage) events.push({ type: 'coverage', ...coverage });
  if (perplexity) events.push({ type: 'perplexity', ...perplexity });
  events.push(written);
  for (const event of events) report(event);
  return { importance, events };
}

async function planDelivered(
  run: Run,
  delivery: Delivery,
  importance: Importance | undefined,
): Promise<BlockPlan> {
  const { spec, ports } = run;
  const fileDigests = await run.digests();
  const { chosen, outputs } = await orRejected(async () => {
    const mixes = await findDeliveredMixes(run, delivery);
    const found = spec.expected.search ? spec.outputs.withMixes(mixes) : spec.outputs;
    return { chosen: found, outputs: layOut(run, found, importance, delivery.probed) };
  });
  const request = planRequest(run, outputs, importance, delivery.moments ?? []);
  const plan = await inTurns(planning({ ...request, fileDigests }), ports.clock);
  const listOf = (all: readonly (PlannedOutput | DeliveredOutput)[]): string =>
    JSON.stringify(all.map(({ file, extents }) => [file, extents.length]));
  if (listOf(plan.outputs) !== listOf(delivery.outputs))
    throw new Rejected('it has other files or tensors');
  return { request: chosen.request, outputs, plan, runner: new TaskRunner(ports.kernels) };
}

/** Of the delivered recipe, only the outputs count that this machine would have searched for. */
export async function findDeliveredMixes(
  { spec, ports }: Run,
  { recipe }: Delivery,
): Promise<RecipeOutput[]> {
  const { search } = spec.expected;
  if (search === undefined) return [];
  const reading = recipe && (await readNamed({ plain: recipe }, ports));
  return search.targets.map(({ name }) => {
    const mix = reading?.recipe?.outputs.find((output) => output.name === name);
    if (mix === undefined) throw new Rejected(`it has no mix ${name}`);
    return mix;
  });
}

/** For work on delivered data alone, whose faults are those of the delivery. */
async function orRejected<Result>(work: () => Promise<Result>): Promise<Result> {
  try {
    return await work();
  } catch (error) {
    throw error instanceof FaultError ? new Rejected(reasonOf(error), { cause: error }) : error;
  }
}

/** Reads a complete output back, and pulls again what the disk has damaged. */
async function sealOutput(
  { progress, drain }: Run,
  output: CollectedOutput,
  senders: Senders,
): Promise<void> {
  const { assembler, delivered } = output;
  const { file, sha256 } = delivered;
  for (let attempt = 1; ; attempt++) {
    await assembler.commit();
    if ((await assembler.verify((bytes) => progress.add(bytes), drain)).length === 0) break;
    if (attempt === VERIFY_ATTEMPTS_MAX) throw new FaultError(outputFaults.keepsFailing, { file });
    await new MissingBlocks([output], progress).pull(senders);
  }
  // A header that a crash has torn is repaired by the first reading.
  if (assembler.digestRead === undefined) await assembler.verify(() => undefined, drain);
  if (assembler.digestRead !== sha256)
    throw new Rejected(`the header of ${file} is not that of the source`);
  await assembler.seal();
}

/** Replaces what a rejected delivery has left, and with `--overwrite` any finished file. */
async function openAssembler(
  { spec, ports: { sha256 } }: Run,
  planned: PlannedOutput,
  delivered: DeliveredOutput,
  { directory, mayReplace }: { readonly directory: OutputDirectory; readonly mayReplace: boolean },
): Promise<Assembler> {
  try {
    const found = await Assembler.open(planned, spec.request.overwrite, { directory, sha256 });
    const isRight = [...planned.extents.keys()].every((extent) =>
      holdsExtent({ assembler: found, delivered }, extent),
    );
    if (!found.isSealed || isRight) return found;
    await found.close();
  } catch (error) {
    const isOtherPlan = error instanceof FaultError && error.kind === outputFaults.otherPlan;
    if (!isOtherPlan || !mayReplace) throw error;
  }
  return await Assembler.open(planned, true, { directory, sha256 });
}
