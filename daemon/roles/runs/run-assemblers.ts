/**
 * Run assemblers: chooses the machine for each output as the request wants, and lists those that stay there.
 *
 *   request, plan ──▶ openAll ──▶ OpenedAssemblers ──▶ leftOf: outputs on other machines in the end
 */

import type { RunEvent } from '../../../proto/api.ts';
import type { LeftRecord } from '../../../proto/left-record.ts';
import type { ModelRequest } from '../../../proto/requests.ts';
import { hex, runId, type Sha256 } from '../../core/ids/unit-id.ts';
import type { Plan } from '../../core/plan/plan.ts';
import type { Clock, DurableFolders, Network, OutputDirectory } from '../../ports.ts';
import {
  type OpenedAssemblers,
  openAssemblers,
  type TakingOver,
} from '../outputs/open-assemblers.ts';
import type { OutputAssembler } from '../outputs/output-assembler.ts';
import { PlacementRecord, placedBefore } from '../outputs/placement-record.ts';
import type { MadeEarly } from '../quantize/while-hashing.ts';
import { LOCAL_PEER, type Offer } from '../shared/offers.ts';
import type { Telling } from './run-ports.ts';

interface Planned {
  readonly request: ModelRequest;
  readonly plan: Plan;
  /** The directory of the outputs. */
  readonly place: string;
  /** Directories that may have outputs under earlier names. */
  readonly formerPlaces: readonly string[];
  /** By the name of an output: the extents that its unfinished file has already. */
  readonly early: Pick<MadeEarly, 'extents'>;
}

interface Where {
  readonly ports: {
    readonly openOutputs: (directory: string) => Promise<OutputDirectory>;
    readonly sha256: Sha256;
    readonly clock: Clock;
    readonly offer: Offer;
    readonly placements: Pick<DurableFolders, 'list' | 'open'>;
  };
  readonly network: Network | undefined;
  readonly run: string;
  readonly release: string;
  readonly telling: Telling;
}

/** Chooses a machine for each output, if there are several, and opens the output there. */
export async function openAll(
  planned: Planned,
  directory: OutputDirectory,
  where: Where,
): Promise<OpenedAssemblers> {
  const places: { name: string; directory: OutputDirectory }[] = [];
  try {
    for (const place of planned.formerPlaces) {
      const name = place.replace(/^.*[/\\]/, '');
      places.push({ name, directory: await where.ports.openOutputs(place) });
    }
    return await openIn(planned, directory, places, where);
  } finally {
    await Promise.all(places.map((place) => place.directory.close()));
  }
}

async function openIn(
  planned: Planned,
  directory: OutputDirectory,
  places: TakingOver['places'],
  { ports, network, run, release, telling }: Where,
): Promise<OpenedAssemblers> {
  const { plan, request } = planned;
  const { sha256, clock, offer } = ports;
  const { overwrite } = request;
  const { report } = telling;
  const onNotice = (text: string): void => report({ type: 'notice', text });
  const takingOver: TakingOver = {
    ...telling,
    places,
    onTaken: ({ extents: runs, ...taken }) => report({ type: 'taken-over', ...taken, runs }),
  };
  const drafted = planned.early.extents;
  const own = { plan, directory, overwrite, sha256, onNotice, drafted, takingOver };
  if (network === undefined) return await openAssemblers(own);
  return await openAssemblers({
    ...own,
    spread: {
      network,
      clock,
      run,
      release,
      offer,
      record: new PlacementRecord(await ports.placements.open(release), planned.place),
      placedBefore: await placedBefore(ports.placements, release, planned.place),
      isWanted: request.kind === 'quantize' && request.assembly !== undefined,
      isLeft: isLeft(planned),
      onNotice,
    },
  });
}

export function isLeft({ request }: Pick<Planned, 'request'>): boolean {
  return request.kind === 'quantize' && request.assembly === 'left';
}

/** The same for every run of the same outputs, so that machines recognize a run that resumes. */
export function releaseOf({ outputs }: Plan, sha256: Sha256): string {
  return runId(
    sha256,
    outputs.map(({ id }) => id),
  );
}

export function assemblyEvent({ assemblers, remotes }: OpenedAssemblers): RunEvent {
  const machines = new Map(remotes().map(({ index, remote }) => [index, remote.name]));
  const outputs = assemblers.map(({ output }, index) => {
    return { file: output.file, machine: machines.get(index) ?? LOCAL_PEER };
  });
  return { type: 'assembly', outputs };
}

/** A complete output on another machine is not read back there again. */
export function isMadeAlready(assembler: OutputAssembler): boolean {
  const { isSealed, isLocal, output } = assembler;
  return isSealed || (!isLocal && assembler.storedExtents().length === output.extents.length);
}

/** The sealed outputs that stay on other machines. */
export function leftOf(opened: OpenedAssemblers): LeftRecord['outputs'] {
  return opened.remotes().map(({ remote }) => {
    const { output, sha256, peer, name, path } = remote;
    const { file, id, layout } = output;
    return { file, bytes: layout.fileBytes, sha256, id: hex(id), machine: name, peer, path };
  });
}
