/** Opens the outputs of a plan, each on the machine that has space for it. */

import { FaultError } from '../../../proto/fault.ts';
import { runId } from '../../core/ids/unit-id.ts';
import type { Importance } from '../../core/importance/importance.ts';
import type { ChannelGroup } from '../../core/models/forward/channel-groups.ts';
import type { Plan, PlannedOutput } from '../../core/plan/plan.ts';
import type { OutputDirectory } from '../../ports/index.ts';
import { channelsOf, modelRead } from '../inputs/describe-source.ts';
import { findPrevious } from '../outputs/find-previous.ts';
import {
  type OpenedAssemblers,
  openAssemblers,
  type TakingOver,
} from '../outputs/open-assemblers.ts';
import { storedBytes } from '../outputs/output-assembler.ts';
import { PlacementRecord, placedBefore } from '../outputs/placement-record.ts';
import type { RunCoordination } from '../quantize/coordinator.ts';
import { mismatchEvent } from '../quantize/rechecks.ts';
import { outputFaults } from '../shared/faults.ts';
import type { BlocksRequest } from '../windows/window-blocks.ts';
import { ADAPTER_CHANGED } from './check-outputs.ts';
import type { Run } from './open-run.ts';
import { updateRecords } from './output-records.ts';
import type { OutputsPlan } from './plan-blocks.ts';
import { digestInputs } from './tensor-inputs.ts';

export type CoordinationInputs = Pick<Run, 'source' | 'homes' | 'ports' | 'report'>;
export type OutputInputs = CoordinationInputs &
  Pick<
    Run,
    | 'spec'
    | 'described'
    | 'strategy'
    | 'state'
    | 'onAttested'
    | 'progress'
    | 'drain'
    | 'text'
    | 'digests'
  >;

export interface OpenOutputs {
  readonly directory: OutputDirectory;
  readonly opened: OpenedAssemblers;
  readonly request: BlocksRequest;
  /** For each output, the bytes that earlier runs have written. */
  readonly earlierBytes: readonly number[];
  close(): Promise<void>;
}

/** `release` is the same for every run of the same outputs, so that machines recognize one that resumes. */
export function openPool({ homes, ports }: CoordinationInputs, plan: Plan) {
  const ids = plan.outputs.map(({ id }) => id);
  const release = runId(ports.sha256, ids);
  const run = homes.open(runId(ports.sha256, [...ids, ...homes.generation]));
  return { network: ports.network(), release, run };
}

/**
 * Locks the directory until `close`.
 * @param importance undefined for drafts
 */
export async function openOutputs(
  run: OutputInputs,
  planned: OutputsPlan,
  mayOverwrite: boolean,
  importance?: Importance,
): Promise<OpenOutputs> {
  const { spec, state, homes, ports } = run;
  const directory = await ports.openOutputs(spec.outDir);
  let opened: OpenedAssemblers | undefined;
  const close = async (): Promise<void> => {
    await opened?.close();
    await directory.close();
  };
  try {
    // A run must not delete the drafts that it has written itself.
    const isOwn =
      mayOverwrite &&
      state?.hasBegun(planned.outputs) &&
      (await findForeign(planned.plan.outputs, directory, ports)).size === 0;
    opened = await placeOutputs(run, planned, directory, mayOverwrite && !isOwn);
    ports.quarantine.followOutputs(opened.assemblers);
    const inputs = await digestInputs(run, planned.outputs, importance);
    const updates = planned.outputs.map(({ file }, at) => ({ file, inputs: inputs[at] }));
    await updateRecords(spec.outDir, updates, spec.request, ports);
    const { release } = openPool(run, planned.plan);
    const before = (await state?.begin(planned.outputs, release, homes.provenance)) ?? release;
    if (before !== release && planned.plan.outputs.some(({ draft }) => draft))
      await (await ports.placements.open(before)).drop();
    const earlierBytes = opened.assemblers.map((each) =>
      homes.provenance.noteOpened(each.output.file, storedBytes(each)),
    );
    const request = describeBlocks(run, planned, opened);
    return { directory, opened, request, earlierBytes, close };
  } catch (error) {
    await close();
    throw run.source.merged === undefined ? error : blameAdapter(error);
  }
}

function blameAdapter(error: unknown): unknown {
  if (!(error instanceof FaultError) || error.kind !== outputFaults.otherPlan) return error;
  return new FaultError(error.kind, { why: ADAPTER_CHANGED, ...error.detail });
}

/** The names of the outputs under which the directory has files that were made from other inputs. */
export async function findForeign(
  outputs: readonly PlannedOutput[],
  directory: OutputDirectory,
  { sha256 }: Run['ports'],
): Promise<Set<string>> {
  const foreign = new Set<string>();
  for (const output of outputs) {
    const { file } = output;
    const there = await directory.open(file, 0, { overwrite: false });
    await there.close();
    if (there.state !== 'new' && !(await findPrevious(output, { directory, file }, { sha256 })))
      foreign.add(file);
  }
  return foreign;
}

/** Chooses a machine for each output, if there are several, and opens the output there. */
async function placeOutputs(
  run: OutputInputs,
  { plan }: OutputsPlan,
  directory: OutputDirectory,
  overwrite: boolean,
): Promise<OpenedAssemblers> {
  const { spec, strategy, ports, report, progress, drain } = run;
  const { request, outDir } = spec;
  const { sha256, clock, offer, placements } = ports;
  const { network, run: id, release } = openPool(run, plan);
  const onNotice = (text: string): void => report({ type: 'notice', text });
  const onTaken: TakingOver['onTaken'] = ({ extents: runs, ...taken }) => {
    // A draft is not an earlier output for the user.
    if (!plan.outputs.some(({ draft }) => draft)) report({ type: 'taken-over', ...taken, runs });
  };
  const spread = network && {
    network,
    clock,
    run: id,
    release,
    offer,
    record: new PlacementRecord(await placements.open(release), outDir),
    placedBefore: await placedBefore(placements, release, outDir),
    isWanted: request.kind === 'quantize' && request.assembly !== undefined,
    keepsOutputsRemote: spec.keepsOutputsRemote,
    workBytes: strategy.disk.reservedBytes,
    undoLog: ports.undoLog,
    onNotice,
  };
  const takingOver = {
    progress,
    drain,
    onTaken,
    memory: ports.kernels.memory,
    keepsSealed: request.keepExisting,
  };
  const { checksums } = run.homes.provenance;
  const parts = { plan, directory, overwrite, sha256, checksums, onNotice, takingOver, spread };
  return await openAssemblers({ ...parts, download: await ports.quarantine.findDownload() });
}

/** The parts that all coordinators of a plan share. */
export function coordinate(run: CoordinationInputs, plan: Plan): RunCoordination {
  const { source, homes, ports, report } = run;
  const { offer, kernels, clock, isSigned, repeats } = ports;
  const { network, run: id } = openPool(run, plan);
  return {
    offer,
    kernels,
    clock,
    provenance: homes.provenance,
    cluster: network && { network, run: id, isSigned },
    repeats: repeats && { ...repeats, onMismatch: (found) => report(mismatchEvent(found)) },
    checkSource: () => source.checkUnchanged(),
    onNotice: (text, kind) => report({ type: 'notice', text, kind }),
  };
}

function describeBlocks(
  run: OutputInputs,
  { plan, outputs }: OutputsPlan,
  { assemblers, outputBytes }: OpenedAssemblers,
): BlocksRequest {
  const { source, described, homes, onAttested, ports, drain } = run;
  const coordination = { ...coordinate(run, plan), outputBytes, onAttested };
  // Every window needs the channel groups of the whole model, so they are computed once.
  let channels: readonly ChannelGroup[] | undefined;
  const tensors = {
    tensors: modelRead(described).tensors,
    fileDigests: plan.fileDigests,
    sha256: ports.sha256,
    channels: () => {
      channels ??= channelsOf(described);
      return channels;
    },
  };
  return { source, tensors, outputs, mapped: plan.outputs, assemblers, coordination, homes, drain };
}
