/**
 * Completes and seals the open outputs of a run.
 *
 *   Coordinator: makes the blocks that no window has made, verifies, seals ──▶ collected, or left where they are
 */

import type { EventOf, PeerWork, RunEvent } from '../../../proto/events/events.ts';
import type { RemoteOutputsRecord } from '../../../proto/formats/remote-outputs-record.ts';
import type { OutputRequest, Plan } from '../../core/plan/plan.ts';
import type { Guests } from '../guests/offloading.ts';
import { finishOutputs } from '../outputs/collect-outputs.ts';
import type { OpenedAssemblers } from '../outputs/open-assemblers.ts';
import { isWhole, type OutputAssembler } from '../outputs/output-assembler.ts';
import { PlacementRecord } from '../outputs/placement-record.ts';
import type { Measured } from '../pass/measure.ts';
import type { FileChains } from '../proof/file-chains.ts';
import { provideSource } from '../proof/open-proof.ts';
import { Coordinator } from '../quantize/coordinator.ts';
import { LOCAL_PEER } from '../shared/offers.ts';
import type { Calibrator } from '../windows/calibrator.ts';
import { deletedSource } from '../windows/window-blocks.ts';
import { isSingle } from '../windows/windows.ts';
import type { Imatrix } from './imatrix/run-imatrix.ts';
import { type OpenOutputs, type OutputInputs, openOutputs, openPool } from './open-outputs.ts';
import type { Run } from './open-run.ts';
import { type BlockPlan, planEvent, summarize } from './plan-blocks.ts';

export interface SealedOutputs {
  readonly unitsMade: number;
  readonly peers: readonly PeerWork[];
  /** The SHA-256 of each output, by its file. */
  readonly sealed: ReadonlyMap<string, string>;
  /** Outputs that stay on other machines, with the name of their folder there. */
  readonly left: Omit<RemoteOutputsRecord, 'schema'>;
  /** The weights that machines have downloaded themselves, which the score can use. */
  readonly downloads?: FileChains | undefined;
}

/** What the stages have made. */
export interface RunResult {
  readonly imatrix: Imatrix;
  readonly blocks: BlockPlan;
  readonly files: SealedOutputs;
  /** They keep what would resume them until the run is finished. */
  readonly calibrators?: readonly Calibrator[];
}

type OnOutput = (index: number, sha256: string, machine?: string, path?: string) => void;

type SealInputs = OutputInputs & Pick<Run, 'windows' | 'digests' | 'head'>;

/** Whether the weights and Gram matrices of all blocks are at hand together, so that no sweep has to make them first. */
export function canSealFromSource(
  windows: Run['windows'],
  outputs: readonly Pick<OutputRequest, 'isRefined'>[],
): boolean {
  return isSingle(windows) || !(windows.deletesFiles || outputs.some(({ isRefined }) => isRefined));
}

/** The outputs take over their drafts. */
export async function openFinalOutputs(
  run: SealInputs,
  blocks: BlockPlan,
  imatrix: Imatrix,
): Promise<OpenOutputs> {
  const open = await openOutputs(run, blocks, overwrites(run, imatrix), imatrix.importance);
  run.homes.provenance.noteOutputs();
  run.report(planEvent(run, blocks, open.earlierBytes));
  return open;
}

/** @throws FaultError if an output cannot be finished; the same request resumes it */
export async function seal(
  run: SealInputs,
  blocks: BlockPlan,
  imatrix: Imatrix,
  open: OpenOutputs,
): Promise<SealedOutputs> {
  const { spec, homes, ports, report, progress, drain } = run;
  const { opened, directory } = open;
  const sealed = new Map<string, string>();
  const onOutput: OnOutput = (index, sha256, machine, remotePath) => {
    const output = blocks.outputs[index];
    if (output === undefined) return;
    const path = remotePath ?? `${spec.outDir}/${output.file}`;
    sealed.set(output.file, sha256);
    report({ type: 'output', ...summarize(output), sha256, path, machine });
  };
  const downloads = await completeOutputs(run, blocks, imatrix, open, onOutput);
  const { network, run: id, release } = openPool(run, blocks.plan);
  if (network !== undefined) {
    const record = new PlacementRecord(await ports.placements.open(release));
    const overwrite = overwrites(run, imatrix);
    const parts = { ...ports, network, run: id, directory, overwrite, record, progress, drain };
    const { onNotice } = open.request.coordination;
    await finishOutputs(opened, spec.keepsOutputsRemote, parts, { onOutput, onNotice });
  }
  const left = { release, outputs: spec.keepsOutputsRemote ? listRemote(opened) : [] };
  const { unitsMade } = homes.provenance;
  return { unitsMade, peers: peerWork(run, imatrix.measured), sealed, left, downloads };
}

async function completeOutputs(
  run: SealInputs,
  { plan, outputs, runner }: BlockPlan,
  imatrix: Imatrix,
  { opened, request }: OpenOutputs,
  onOutput: OnOutput,
): Promise<FileChains | undefined> {
  const { spec, source, described, windows, homes, ports, report, progress, drain } = run;
  const { assemblers } = opened;
  const pool = openPool(run, plan);
  const hasInputs = canSealFromSource(windows, outputs);
  const isMade = !hasInputs || assemblers.every(isMadeAlready);
  const chains = imatrix.measured?.chains;
  const proven = { ...pool, request: spec.request, plan, described, source, assemblers, chains };
  const proof = await provideSource({ ...proven, isMade }, ports, run);
  if (opened.remotes().length > 0) report(assemblyEvent(opened));
  if (!isMade) homes.settle('quantize', proof !== undefined);
  const coordinator = new Coordinator({
    ...request.coordination,
    ...atHomes(run, plan, chains !== undefined),
    plan,
    source: hasInputs ? source : deletedSource(assemblers, ports.clock),
    fragments: windows.deletesFiles ? undefined : homes.fragmentsOf(source),
    moments: hasInputs ? imatrix.moments : undefined,
    pinning: spec.keepsGramAtHomes ? 'tight' : 'loose',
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
  const work = await coordinator.run(drain);
  homes.provenance.noteWork(work);
  const downloads = proof?.chains ?? chains;
  homes.endLater(downloads);
  if (spec.scoreChunks === undefined) await downloads?.end(true);
  // No score may come from the blocks that a faulty machine has kept.
  if (work.hasExpelled) homes.close(true);
  return downloads;
}

/** If no other machine has layers, the schedule is free to use them where it can. */
function atHomes({ spec, homes }: SealInputs, plan: Plan, workersDownload: boolean) {
  const extents = plan.tasks.flatMap((task) => [...task.extents]);
  const blocks = extents.reduce((sum, { bytes }) => sum + bytes, 0);
  return {
    holds: homes.isShared || workersDownload ? homes.holdsTensors : undefined,
    keepers: spec.scoreChunks === undefined ? undefined : homes.reserve(blocks / plan.sourceBytes),
  };
}

async function openGuests(
  { source, described, ports }: SealInputs,
  plan: Plan,
): Promise<Guests | undefined> {
  const units = plan.tasks.flatMap(({ extents }) => extents.map(({ unit }) => unit));
  return await ports.offloading?.open(source, described.files, units);
}

/** After a restart, the files that this run has made with wrong sums are in the way. */
function overwrites({ spec, homes }: SealInputs, { replacesEarlier = false }: Imatrix): boolean {
  return spec.request.overwrite || homes.provenance.hasStaleOutputs || replacesEarlier;
}

function peerWork({ homes }: SealInputs, measured: Measured | undefined): PeerWork[] {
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
    return { file, bytes: layout.fileBytes, sha256, id: id.toHex(), machine: name, peer, path };
  });
}

/** What was reported about the calibration. */
export function findEvent<Type extends RunEvent['type']>(
  { imatrix }: RunResult,
  type: Type,
): EventOf<Type> | undefined {
  return imatrix.events.find((event): event is EventOf<Type> => event.type === type);
}
