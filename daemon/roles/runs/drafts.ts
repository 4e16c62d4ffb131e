/**
 * Writes the outputs while the imatrix is still being computed, for a run that deletes each window's files or Gram matrices.
 *
 *   calibration + drafts, in one sweep ──▶ the plan ──▶ each output takes over its draft
 *
 * Read next: core/plan/draft-output.ts.
 */

import { canonicalJson } from '../../core/ids/canonical.ts';
import { digestFields } from '../../core/ids/unit-id.ts';
import { METHOD_3 } from '../../core/importance/channel-scales.ts';
import type { Importance } from '../../core/importance/importance.ts';
import { draftOf } from '../../core/plan/draft-output.ts';
import type { OutputPlan } from '../../core/plan/outputs.ts';
import type { PlannedOutput } from '../../core/plan/plan.ts';
import type { Outputs } from '../../core/run/outputs.ts';
import type { LayerWindow } from '../../core/run/windows.ts';
import type { OutputDirectory } from '../../ports/index.ts';
import { assert } from '../../util/assert.ts';
import { modelRead } from '../inputs/describe-source.ts';
import { useMatrix } from '../inputs/open-imatrix.ts';
import { findPrevious } from '../outputs/find-previous.ts';
import type { OpenedAssemblers } from '../outputs/open-assemblers.ts';
import { WindowBlocks, type WindowImatrix } from '../windows/window-blocks.ts';
import { ChunksLeftOut } from '../windows/windowed-measurement.ts';
import type { PartialImatrix, Sweep } from '../windows/windows.ts';
import type { Imatrix } from './imatrix/run-imatrix.ts';
import { blocksRequest, openOutputs, poolOf } from './open-outputs.ts';
import type { Run } from './open-run.ts';
import type { OutputsPlan } from './plan-blocks.ts';
import { referenceTasks } from './score-stage.ts';

/** Opens the drafts, and calls `sweep` with the tasks that write them. */
export async function withDraftTasks(
  run: Run,
  outputs: Outputs,
  imatrix: PartialImatrix,
  sweep: Sweep,
): Promise<void> {
  const { spec, windows, homes, ports } = run;
  assert(spec.importance !== undefined, 'a run that calibrates has a blank importance');
  const blank = { ...spec.importance, chunks: imatrix.chunks };
  const overwrite = spec.request.overwrite || homes.provenance.hasStaleOutputs;
  const directory = await ports.openOutputs(spec.outDir);
  let opened: OpenedAssemblers | undefined;
  try {
    const drafts = await planDrafts(
      run,
      outputs.plan(blank),
      imatrix.id,
      overwrite ? undefined : directory,
    );
    opened = await openOutputs(run, drafts, directory, overwrite);
    await windows.beginOutputs(drafts.outputs, poolOf(run, drafts.plan).release);
    const request = blocksRequest(run, drafts, opened);
    const blocks = new WindowBlocks(request, (window) => readWindow(run, imatrix, blank, window));
    await sweep([blocks], async () => (drafts.outputs.length > 0 ? referenceTasks(run) : []));
  } catch (error) {
    const hasWrongSums = error instanceof ChunksLeftOut || homes.provenance.hasTaintedPasses;
    if (hasWrongSums && opened !== undefined) await erase(opened, directory);
    throw error;
  } finally {
    await opened?.close();
    await directory.close();
  }
}

/** The same plan, whose outputs know their drafts. */
export function withDrafts(
  run: Run,
  { plan, outputs }: OutputsPlan,
  { draftId }: Imatrix,
): OutputsPlan {
  if (draftId === undefined) return { plan, outputs };
  const known = plan.outputs.map((output, at) => {
    return { ...output, draft: outputs[at] && draftSeed(run, draftId, outputs[at]) };
  });
  return { outputs, plan: { ...plan, outputs: known } };
}

/** @param directory if given, outputs whose names other files have there get no draft */
async function planDrafts(
  run: Run,
  planned: readonly OutputPlan[],
  draftId: string,
  directory: OutputDirectory | undefined,
): Promise<OutputsPlan> {
  const { described, ports } = run;
  const tensors = new Map(modelRead(described).tensors.map((tensor) => [tensor.name, tensor]));
  const outputs: OutputPlan[] = [];
  const drafts: PlannedOutput[] = [];
  for (const output of planned) {
    const draft = draftOf(output, tensors, draftSeed(run, draftId, output), ports.sha256);
    if (directory !== undefined && (await isTaken(draft, directory, run))) continue;
    outputs.push(output);
    drafts.push(draft);
  }
  const fileDigests = await run.digests();
  return { outputs, plan: { tasks: [], outputs: drafts, sourceBytes: 0, fileDigests } };
}

/** Covers all that decides the blocks of an output, as its unit ids do once it has been measured. */
function draftSeed(
  { spec, ports }: Run,
  draftId: string,
  { layout, tied, method }: OutputPlan,
): Uint8Array {
  assert(spec.request.kind === 'quantize', 'only a quantization calibrates');
  const { pruneLayers, includeWeights, excludeWeights } = spec.request;
  const options = [pruneLayers, includeWeights, excludeWeights, tied !== undefined];
  // The drafts that 0.4.0 has begun know nothing of this self-test.
  const { [METHOD_3]: _, ...released } = ports.selfTests.types;
  const inputs = canonicalJson([options, method === 3 ? { ...ports.selfTests.types } : released]);
  return digestFields(ports.sha256, ['draft', draftId, inputs, layout.header]);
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
async function readWindow(
  { described, ports }: Run,
  imatrix: PartialImatrix,
  blank: Importance,
  window: LayerWindow,
): Promise<WindowImatrix> {
  const { entries, moments } = await imatrix.read(window);
  if (entries.length === 0) return { importance: undefined, moments };
  const matrix = { entries, datasets: [], chunkCount: 0, chunkSize: 0 };
  const unfiltered = { ...blank, filters: { include: [], exclude: [] } };
  const { tensors, tied } = await useMatrix(matrix, unfiltered, described.model.tensors, ports);
  const kept = new Map([...tensors].filter(([name]) => blank.tensors.has(name)));
  return { importance: { tensors: kept, tied }, moments };
}
