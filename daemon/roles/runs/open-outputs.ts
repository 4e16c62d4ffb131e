/** Opens the outputs of a plan, each on the machine that has space for it. */

import { runId } from '../../core/ids/unit-id.ts';
import type { Plan } from '../../core/plan/plan.ts';
import type { OutputDirectory } from '../../ports/index.ts';
import { channelsOf, modelRead } from '../inputs/describe-source.ts';
import {
  type OpenedAssemblers,
  openAssemblers,
  type TakingOver,
} from '../outputs/open-assemblers.ts';
import { PlacementRecord, placedBefore } from '../outputs/placement-record.ts';
import type { RunCoordination } from '../quantize/coordinator.ts';
import { mismatchEvent } from '../quantize/rechecks.ts';
import type { BlocksRequest } from '../windows/window-blocks.ts';
import type { Run } from './open-run.ts';
import { findDirsInUse } from './output-paths.ts';
import type { OutputsPlan } from './plan-blocks.ts';

/** `release` is the same for every run of the same outputs, so that machines recognize one that resumes. */
export function poolOf({ homes, ports }: Run, plan: Plan) {
  const ids = plan.outputs.map(({ id }) => id);
  const release = runId(ports.sha256, ids);
  return { network: ports.network(), release, run: homes.open(release) };
}

/** Chooses a machine for each output, if there are several, and opens the output there. */
export async function openOutputs(
  run: Run,
  { plan, outputs }: OutputsPlan,
  directory: OutputDirectory,
  mayOverwrite: boolean,
): Promise<OpenedAssemblers> {
  const { spec, disk, windows, ports, report, progress, drain } = run;
  const { request, outDir } = spec;
  const { sha256, clock, offer, placements } = ports;
  const { network, run: id, release } = poolOf(run, plan);
  // Otherwise the run would delete the drafts that it has written itself.
  const overwrite = mayOverwrite && !windows.hasBegun(outputs);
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
    isLeft: spec.keepsOutputsRemote,
    workBytes: disk.reservedBytes,
    onNotice,
  };
  const places: { name: string; directory: OutputDirectory }[] = [];
  try {
    for (const previous of await findDirsInUse(spec, outputs, ports)) {
      const name = ports.splitPath(previous).file;
      places.push({ name, directory: await ports.openOutputs(previous) });
    }
    const takingOver = { progress, drain, places, onTaken };
    const parts = { plan, directory, overwrite, sha256, onNotice, takingOver, spread };
    return await openAssemblers(parts);
  } finally {
    await Promise.all(places.map((previous) => previous.directory.close()));
  }
}

/** What every coordinator needs that makes blocks of these outputs. */
export function blocksRequest(
  run: Run,
  { plan, outputs }: OutputsPlan,
  { assemblers, outputBytes }: OpenedAssemblers,
): Omit<BlocksRequest, 'imatrix'> {
  const { source, described, homes, onAttested, ports, report, drain } = run;
  const { offer, kernels, clock, sha256, isSigned, repeats } = ports;
  const { network, run: id } = poolOf(run, plan);
  const coordination: RunCoordination = {
    offer,
    kernels,
    clock,
    provenance: homes.provenance,
    cluster: network && { network, run: id, isSigned },
    repeats: repeats && { ...repeats, onMismatch: (found) => report(mismatchEvent(found)) },
    outputBytes,
    onAttested,
    checkSource: () => source.checkUnchanged(),
    onNotice: (text, kind) => report({ type: 'notice', text, kind }),
  };
  const tensors = {
    tensors: modelRead(described).tensors,
    fileDigests: plan.fileDigests,
    sha256,
    channels: () => channelsOf(described),
  };
  return { source, tensors, outputs, mapped: plan.outputs, assemblers, coordination, homes, drain };
}
