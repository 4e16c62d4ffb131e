/** Opens the outputs of a plan, each on the machine that has space for it. */

import { runId } from '../../core/ids/unit-id.ts';
import type { OutputDirectory } from '../../ports/index.ts';
import {
  type OpenedAssemblers,
  openAssemblers,
  type TakingOver,
} from '../outputs/open-assemblers.ts';
import { PlacementRecord, placedBefore } from '../outputs/placement-record.ts';
import { placesInUse } from './output-paths.ts';
import { isLeft } from './preflight.ts';
import type { PlannedRun } from './run-ports.ts';

/** `release` is the same for every run of the same outputs, so that machines recognize one that resumes. */
export function poolOf({ plan, homes, ports }: PlannedRun) {
  const ids = plan.outputs.map(({ id }) => id);
  const release = runId(ports.sha256, ids);
  return { network: ports.network(), release, run: homes.open(release) };
}

/** Chooses a machine for each output, if there are several, and opens the output there. */
export async function openOutputs(
  planned: PlannedRun,
  directory: OutputDirectory,
  mayOverwrite: boolean,
): Promise<OpenedAssemblers> {
  const { plan, request, place, streaming, ports, report, progress, drain } = planned;
  const { sha256, clock, offer, placements } = ports;
  const { network, run, release } = poolOf(planned);
  // Otherwise a stream would delete the drafts that it has written itself.
  const overwrite = mayOverwrite && streaming?.hasBegun(planned.outputs) !== true;
  const onNotice = (text: string): void => report({ type: 'notice', text });
  const onTaken: TakingOver['onTaken'] = ({ extents: runs, ...taken }) => {
    // A draft is not an earlier output for the user.
    if (!plan.outputs.some(({ draft }) => draft)) report({ type: 'taken-over', ...taken, runs });
  };
  const spread = network && {
    network,
    clock,
    run,
    release,
    offer,
    record: new PlacementRecord(await placements.open(release), place),
    placedBefore: await placedBefore(placements, release, place),
    isWanted: request.kind === 'quantize' && request.assembly !== undefined,
    isLeft: isLeft(planned),
    workBytes: streaming?.workBytes,
    onNotice,
  };
  const places: { name: string; directory: OutputDirectory }[] = [];
  try {
    for (const previous of await placesInUse(planned, planned.outputs, ports)) {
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
