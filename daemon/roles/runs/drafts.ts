/**
 * Writes the outputs while the imatrix is still being computed, for a run that deletes each window's files or Gram matrices.
 *
 *   calibration + drafts, in one sweep ──▶ the plan ──▶ each output takes over its draft
 *
 * Read next: core/plan/draft-output.ts.
 */

import { canonicalJson } from '../../core/ids/canonical.ts';
import { digestFields } from '../../core/ids/unit-id.ts';
import type { Importance } from '../../core/importance/importance.ts';
import { draftOf } from '../../core/plan/draft-output.ts';
import type { OutputPlan } from '../../core/plan/outputs.ts';
import { hasTensorsOf } from '../../core/plan/previous-output.ts';
import type { Outputs } from '../../core/run/outputs.ts';
import type { LayerWindow } from '../../core/run/windows.ts';
import { modelRead } from '../inputs/describe-source.ts';
import { useMatrix } from '../inputs/open-imatrix.ts';
import type { Calibrator } from '../windows/calibrator.ts';
import { WindowBlocks, type WindowImatrix } from '../windows/window-blocks.ts';
import { findOutputs } from './check-outputs.ts';
import type { Imatrix } from './imatrix/run-imatrix.ts';
import { findForeign, type OpenOutputs, type OutputInputs, openOutputs } from './open-outputs.ts';
import type { Run } from './open-run.ts';
import type { BlockPlan, OutputsPlan } from './plan-blocks.ts';

type DraftInputs = OutputInputs & Pick<Run, 'digests' | 'strategy'>;

export interface Drafts {
  readonly blocks: WindowBlocks;
  /** @param isWrong whether they were made with sums that no longer count, and must be deleted */
  close(isWrong: boolean): Promise<void>;
}

/** Returns undefined for a single window, or if other files have the names of all outputs. */
export async function openDrafts(
  run: DraftInputs,
  outputs: Outputs,
  calibrator: Calibrator,
): Promise<Drafts | undefined> {
  const [{ spec, homes }, { draftId }] = [run, calibrator];
  if (draftId === undefined) return undefined;
  const blank = spec.importance && { ...spec.importance, chunks: calibrator.chunks };
  const overwrite = spec.request.overwrite || homes.provenance.hasStaleOutputs;
  const drafts = await planDrafts(run, outputs.plan(blank), draftId, overwrite);
  if (drafts.outputs.length === 0) return undefined;
  const open = await openOutputs(run, drafts, overwrite);
  const seeds = drafts.outputs.map((output) => draftSeed(run, draftId, output));
  const kept = { seeds, on: new Set(run.strategy.keptBlockBytes?.keys()) };
  return {
    blocks: new WindowBlocks({ ...open.request, kept }, (window) =>
      readWindow(run, calibrator, blank, window),
    ),
    close: (isWrong) => (isWrong ? erase(open).finally(open.close) : open.close()),
  };
}

/** Tells the outputs of a plan which drafts they can take over. */
export function withDrafts(run: DraftInputs, blocks: BlockPlan, { measured }: Imatrix): BlockPlan {
  const draftId = measured?.draftId;
  if (draftId === undefined) return blocks;
  const { plan, outputs } = blocks;
  const known = plan.outputs.map((output, at) => {
    return { ...output, draft: outputs[at] && draftSeed(run, draftId, outputs[at]) };
  });
  return { ...blocks, plan: { ...plan, outputs: known } };
}

/** A draft has the usual types, so it is of no use to an output that has since got larger ones against an overflow. */
export async function dropOutgrownDrafts(
  { spec, ports }: DraftInputs,
  outputs: Outputs,
  final: readonly OutputPlan[],
): Promise<void> {
  const isOutgrown = ({ file, layout }: OutputPlan): boolean =>
    final.find((output) => output.file === file)?.layout.fileBytes !== layout.fileBytes;
  const outgrown = outputs.plan(spec.importance).filter(isOutgrown);
  for (const { output, gguf, isSealed } of await findOutputs(spec.outDir, outgrown, ports)) {
    if (isSealed || !hasTensorsOf(gguf, output)) continue;
    const directory = await ports.openOutputs(spec.outDir);
    try {
      await (await directory.open(output.file, 0, { overwrite: true })).close();
    } finally {
      await directory.close();
    }
  }
}

/** An existing file gets no draft: it may turn out to be the output, once the imatrix is known. */
async function planDrafts(
  run: DraftInputs,
  planned: readonly OutputPlan[],
  draftId: string,
  overwrite: boolean,
): Promise<OutputsPlan> {
  const { spec, described, ports } = run;
  const tensors = new Map(modelRead(described).tensors.map((tensor) => [tensor.name, tensor]));
  const all = planned.map((one) =>
    draftOf(one, tensors, draftSeed(run, draftId, one), ports.sha256),
  );
  const directory = await ports.openOutputs(spec.outDir);
  const taken = await findForeign(overwrite ? [] : all, directory, ports).finally(() =>
    directory.close(),
  );
  const outputs = planned.filter(({ file }) => !taken.has(file));
  const drafts = all.filter(({ file }) => !taken.has(file));
  const fileDigests = await run.digests();
  return { outputs, plan: { tasks: [], outputs: drafts, sourceBytes: 0, fileDigests } };
}

/** Covers all that decides the blocks of an output, as its unit ids do once it has been measured. */
function draftSeed(
  { spec, ports }: DraftInputs,
  draftId: string,
  { layout, tied }: OutputPlan,
): Uint8Array {
  const quantize = spec.request.kind === 'quantize' ? spec.request : undefined;
  const { pruneLayers = [], includeWeights = [], excludeWeights = [] } = quantize ?? {};
  const options = [pruneLayers, includeWeights, excludeWeights, tied !== undefined];
  const inputs = canonicalJson([options, ports.selfTests.types]);
  return digestFields(ports.sha256, ['draft', draftId, inputs, layout.header]);
}

async function erase({ opened, directory }: OpenOutputs): Promise<void> {
  for (const { remote } of opened.remotes()) await remote.end(true);
  for (const { output } of opened.assemblers.filter(({ isLocal }) => isLocal)) {
    await (await directory.open(output.file, 0, { overwrite: true })).close();
  }
}

/** @param blank says which tensors the filters of the request leave an entry; a probe has none */
async function readWindow(
  { described, ports }: DraftInputs,
  calibrator: Calibrator,
  blank: Importance | undefined,
  window: LayerWindow,
): Promise<WindowImatrix> {
  if (blank === undefined) return { importance: undefined };
  const { entries, moments } = await calibrator.read(window);
  if (entries.length === 0) return { importance: undefined, moments };
  const matrix = { entries, datasets: [], chunkCount: 0, chunkSize: 0 };
  const unfiltered = { ...blank, filters: { include: [], exclude: [] } };
  const { tensors, tied } = await useMatrix(matrix, unfiltered, described.model.tensors, ports);
  const kept = new Map([...tensors].filter(([name]) => blank.tensors.has(name)));
  return { importance: { tensors: kept, tied }, moments };
}
