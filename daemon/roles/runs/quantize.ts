/**
 * Opens the outputs of a plan, has their missing blocks computed, and seals them.
 *
 *   BlockPlan ──▶ an assembler for each output ──▶ Coordinator ──▶ sealed; collected, or left where they are
 */

import type { EventOf, PeerWork, RunEvent } from '../../../proto/events/events.ts';
import type { RemoteOutputsRecord } from '../../../proto/formats/remote-outputs-record.ts';
import { hex } from '../../core/ids/unit-id.ts';
import type { Plan } from '../../core/plan/plan.ts';
import type { OutputDirectory } from '../../ports/index.ts';
import type { Guests } from '../guests/offloading.ts';
import type { Measured } from '../measure/measure.ts';
import { finishOutputs } from '../outputs/collect-outputs.ts';
import type { OpenedAssemblers } from '../outputs/open-assemblers.ts';
import { isWhole, type OutputAssembler, storedBytes } from '../outputs/output-assembler.ts';
import { PlacementRecord } from '../outputs/placement-record.ts';
import { provideSource } from '../proof/open-proof.ts';
import { Coordinator } from '../quantize/coordinator.ts';
import { placesIn } from '../quantize/task-runner.ts';
import { LOCAL_PEER } from '../shared/offers.ts';
import { withDrafts } from './drafts.ts';
import type { Imatrix } from './imatrix/run-imatrix.ts';
import { blocksRequest, openOutputs, poolOf } from './open-outputs.ts';
import type { Run } from './open-run.ts';
import { type BlockPlan, planEvent, summarize } from './plan-blocks.ts';
import { referenceTasks } from './score-stage.ts';

export interface SealedOutputs {
  readonly unitsMade: number;
  readonly peers: readonly PeerWork[];
  /** The SHA-256 of each output, by its file. */
  readonly sealed: ReadonlyMap<string, string>;
  /** Outputs that stay on other machines, with the name of their folder there. */
  readonly left: Omit<RemoteOutputsRecord, 'schema'>;
}

/** What the stages have made. */
export interface RunResult {
  readonly imatrix: Imatrix;
  readonly blocks: BlockPlan;
  readonly files: SealedOutputs;
}

type OnOutput = (index: number, sha256: string, machine?: string, path?: string) => void;

/** @throws FaultError if an output cannot be finished; the same request resumes it */
export async function quantize(
  run: Run,
  blocks: BlockPlan,
  imatrix: Imatrix,
): Promise<SealedOutputs> {
  const { spec, homes, ports, report } = run;
  const sealed = new Map<string, string>();
  const onOutput: OnOutput = (index, sha256, machine, remotePath) => {
    const output = blocks.outputs[index];
    if (output === undefined) return;
    const path = remotePath ?? `${spec.outDir}/${output.file}`;
    sealed.set(output.file, sha256);
    report({ type: 'output', ...summarize(output), sha256, path, machine });
  };
  const directory = await ports.openOutputs(spec.outDir);
  let opened: OpenedAssemblers | undefined;
  try {
    opened = await openOutputs(run, withDrafts(run, blocks, imatrix), directory, overwrites(run));
    homes.provenance.noteOutputs();
    report(planEvent(run, blocks, opened.assemblers.map(storedBytes)));
    await makeBlocks(run, blocks, imatrix, opened, onOutput);
    await collectOutputs(run, blocks.plan, { opened, directory }, onOutput);
    const { release } = poolOf(run, blocks.plan);
    const left = { release, outputs: spec.keepsOutputsRemote ? listRemote(opened) : [] };
    const { unitsMade } = homes.provenance;
    return { unitsMade, peers: peerWork(run, imatrix.measured), sealed, left };
  } finally {
    await opened?.close();
    await directory.close();
  }
}

async function makeBlocks(
  run: Run,
  blocks: BlockPlan,
  imatrix: Imatrix,
  opened: OpenedAssemblers,
  onOutput: OnOutput,
): Promise<void> {
  const { spec, source, described, windows, homes, ports, report, progress, drain } = run;
  const { plan, outputs, runner } = blocks;
  const { assemblers } = opened;
  const pool = poolOf(run, plan);
  const ofDrafts = await windows.beginOutputs(outputs, pool.release);
  if (ofDrafts !== pool.release) await (await ports.placements.open(ofDrafts)).drop();
  const request = { ...blocksRequest(run, blocks, opened), imatrix };
  const inputs = await windows.makeBlocks(request, () => referenceTasks(run));
  const isMade = inputs.isMade || assemblers.every(isMadeAlready);
  const chains = imatrix.measured?.chains;
  const proven = { ...pool, request: spec.request, plan, described, source, assemblers, chains };
  const proof = await provideSource({ ...proven, isMade }, ports, run);
  if (opened.remotes().length > 0) report(assemblyEvent(opened));
  runner.placeOf = placesIn(plan);
  if (!isMade) homes.settle('quantize', proof !== undefined);
  const expelledBefore = homes.provenance.expelled.size;
  const coordinator = new Coordinator({
    ...request.coordination,
    ...atHomes(run, plan, chains !== undefined),
    plan,
    source: inputs.source,
    moments: inputs.moments,
    runner,
    assemblers,
    progress,
    watch: ports.watch,
    proof,
    guests: await openGuests(run, plan),
    onPlaced: (peers) => {
      if (peers.length > 1) report({ type: 'placement', peers });
    },
    onSealed: (index, sha256) => {
      if (assemblers[index]?.isLocal === true) onOutput(index, sha256);
    },
  });
  await coordinator.run(drain);
  homes.downloads = proof?.chains ?? homes.downloads;
  if (spec.scoreChunks === undefined) await homes.downloads?.end(true);
  // No score may come from the blocks that a faulty machine has kept.
  if (homes.provenance.expelled.size > expelledBefore) homes.close(true);
}

async function collectOutputs(
  run: Run,
  plan: Plan,
  { opened, directory }: { opened: OpenedAssemblers; directory: OutputDirectory },
  onOutput: OnOutput,
): Promise<void> {
  const { spec, ports, report, progress, drain } = run;
  const { network, run: id, release } = poolOf(run, plan);
  if (network === undefined) return;
  const record = new PlacementRecord(await ports.placements.open(release));
  const overwrite = overwrites(run);
  const parts = { ...ports, network, run: id, directory, overwrite, record, progress, drain };
  await finishOutputs(opened, spec.keepsOutputsRemote, parts, {
    onOutput,
    onNotice: (text) => report({ type: 'notice', text }),
  });
}

/** If no other machine has layers, the schedule is free to use them where it can. */
function atHomes({ spec, source, homes }: Run, plan: Plan, workersDownload: boolean) {
  const extents = plan.tasks.flatMap((task) => [...task.extents]);
  const blocks = extents.reduce((sum, { bytes }) => sum + bytes, 0);
  return {
    holds: homes.isShared || workersDownload ? homes.holds : undefined,
    fragments: homes.fragmentsOf(source),
    keepers: spec.scoreChunks === undefined ? undefined : homes.reserve(blocks / plan.sourceBytes),
  };
}

async function openGuests(
  { source, described, ports }: Run,
  plan: Plan,
): Promise<Guests | undefined> {
  const units = plan.tasks.flatMap(({ extents }) => extents.map(({ unit }) => unit));
  return await ports.offloading?.open(source, described.files, units);
}

/** Also after a restart: what this run has made with wrong sums is in the way. */
function overwrites({ spec, homes, ports }: Run): boolean {
  const hasNewMatrix = spec.calibration !== undefined && (ports.offloading?.matrices.size ?? 0) > 1;
  return spec.request.overwrite || homes.provenance.hasStaleOutputs || hasNewMatrix;
}

function peerWork({ homes }: Run, measured: Measured | undefined): PeerWork[] {
  const pulled = new Map(measured?.shares.map(({ peer, sourceBytes }) => [peer, sourceBytes]));
  // A machine quantizes with the weights that it got for measuring.
  return homes.provenance.shares.map(({ peer, sourceBytes, ...work }) => ({
    ...work,
    sourceBytes: sourceBytes + (pulled.get(peer) ?? 0),
  }));
}

function assemblyEvent({ assemblers, remotes }: OpenedAssemblers): RunEvent {
  const machines = new Map(remotes().map(({ index, remote }) => [index, remote.name]));
  const outputs = assemblers.map(({ output }, index) => {
    return { file: output.file, machine: machines.get(index) ?? LOCAL_PEER };
  });
  return { type: 'assembly', outputs };
}

/** A complete output on another machine is not read back there again. */
function isMadeAlready(assembler: OutputAssembler): boolean {
  return assembler.isSealed || (!assembler.isLocal && isWhole(assembler));
}

/** The sealed outputs that stay on other machines. */
function listRemote(opened: OpenedAssemblers): RemoteOutputsRecord['outputs'] {
  return opened.remotes().map(({ remote }) => {
    const { output, sha256, peer, name, path } = remote;
    const { file, id, layout } = output;
    return { file, bytes: layout.fileBytes, sha256, id: hex(id), machine: name, peer, path };
  });
}

/** What was reported about the calibration. */
export function findEvent<Type extends RunEvent['type']>(
  { imatrix }: RunResult,
  type: Type,
): EventOf<Type> | undefined {
  return imatrix.events.find((event): event is EventOf<Type> => event.type === type);
}
