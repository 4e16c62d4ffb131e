/**
 * Opens the outputs of a plan, has their missing blocks computed, and seals them.
 *
 *   PlannedRun ──▶ an assembler for each output ──▶ Coordinator ──▶ sealed; collected, or left where they are
 */

import type { OutputSummary, PeerWork, RunEvent } from '../../../proto/events/events.ts';
import type { RemoteOutputsRecord } from '../../../proto/formats/remote-outputs-record.ts';
import { fitsGb, sizedFile } from '../../core/advice/memory.ts';
import { hex } from '../../core/ids/unit-id.ts';
import { elementsOf } from '../../core/models/metadata/size-label.ts';
import { isCompanion } from '../../core/plan/mmproj.ts';
import type { OutputPlan } from '../../core/plan/outputs.ts';
import type { Guests, Offloading } from '../guests/offloading.ts';
import type { Measured } from '../measure/measure.ts';
import { finishOutputs } from '../outputs/collect-outputs.ts';
import type { OpenedAssemblers } from '../outputs/open-assemblers.ts';
import { isWhole, type OutputAssembler, storedBytes } from '../outputs/output-assembler.ts';
import { PlacementRecord } from '../outputs/placement-record.ts';
import { provideSource } from '../proof/open-proof.ts';
import { Coordinator, type CoordinatorParts } from '../quantize/coordinator.ts';
import { type Mismatch, mismatchEvent } from '../quantize/rechecks.ts';
import { placesIn } from '../quantize/task-runner.ts';
import { LOCAL_PEER } from '../shared/offers.ts';
import { openOutputs, poolOf } from './open-outputs.ts';
import { isLeft, isScored } from './preflight.ts';
import type { PlannedRun } from './run-ports.ts';
import { deletedSource, type StreamedMaking, streamOutputs, withDrafts } from './stream-outputs.ts';

export interface Making extends StreamedMaking {
  readonly measured?: Measured;
  /** Without it no guest gets any of these tasks. */
  readonly offloading?: Offloading;
}

export interface Made {
  readonly unitsMade: number;
  readonly peers: readonly PeerWork[];
  /** The SHA-256 of each output, by its file. */
  readonly sealed: ReadonlyMap<string, string>;
  /** Outputs that stay on other machines, with the name of their folder there. */
  readonly left: Omit<RemoteOutputsRecord, 'schema'>;
}

export async function makeOutputs(making: Making): Promise<Made> {
  const { plan, outputs, place, measured, source, ports, report, progress, drain } = making;
  const sealed = new Map<string, string>();
  const pool = poolOf(making);
  const { network, run, release } = pool;
  const onNotice: CoordinatorParts['onNotice'] = (text, kind) =>
    report({ type: 'notice', text, kind });
  const onOutput = (index: number, sha256: string, machine?: string, there?: string): void => {
    const output = outputs[index];
    if (output === undefined) return;
    const path = there ?? `${place}/${output.file}`;
    sealed.set(output.file, sha256);
    report({ type: 'output', ...summary(output), sha256, path, machine });
  };
  const directory = await ports.openOutputs(place);
  let opened: OpenedAssemblers | undefined;
  try {
    opened = await openOutputs(withDrafts(making), directory, overwrites(making));
    const { assemblers, outputBytes } = opened;
    report(planEvent(making, assemblers));
    await streamOutputs(making, opened);
    const isMade = making.streaming !== undefined || assemblers.every(isMadeAlready);
    const wanted = { ...making, ...pool, assemblers, isMade, chains: measured?.chains };
    const proof = await provideSource(wanted, ports, making);
    if (opened.remotes().length > 0) report(assemblyEvent(opened));
    const { runner, homes } = making;
    runner.placeOf = placesIn(plan);
    if (!isMade) homes.settle('quantize', proof !== undefined);
    const mismatches: Mismatch[] = [];
    const coordinator = new Coordinator({
      offer: ports.offer,
      plan,
      ...(making.streaming
        ? deletedSource(assemblers, ports.clock)
        : { source, moments: making.moments }),
      runner,
      kernels: ports.kernels,
      assemblers,
      outputBytes,
      progress,
      watch: ports.watch,
      proof,
      clock: ports.clock,
      cluster: network && { network, run, isSigned: ports.isSigned },
      repeats: ports.repeats && {
        ...ports.repeats,
        onMismatch: (found) => {
          mismatches.push(found);
          report(mismatchEvent(found));
        },
      },
      guests: await guestsOf(making),
      ...atHomes(making),
      onAttested: making.onAttested,
      onNotice,
      onPlaced: (peers) => {
        if (peers.length > 1) report({ type: 'placement', peers });
      },
      checkSource: () => source.checkUnchanged(),
      onSealed: (index, sha256) => {
        if (assemblers[index]?.isLocal === true) onOutput(index, sha256);
      },
    });
    await coordinator.run(drain);
    homes.downloads = proof?.chains ?? homes.downloads;
    if (!isScored(making)) await homes.downloads?.end(true);
    // No score may come from the blocks that a faulty machine has kept.
    if (mismatches.length > 0) homes.close(true);
    if (network !== undefined) {
      const record = new PlacementRecord(await ports.placements.open(release));
      const overwrite = overwrites(making);
      const parts = { ...ports, network, run, directory, overwrite, record, progress, drain };
      await finishOutputs(opened, isLeft(making), parts, { onOutput, onNotice });
    }
    const left = { release, outputs: isLeft(making) ? leftOf(opened) : [] };
    return { ...totalsOf(making, coordinator), sealed, left };
  } finally {
    await opened?.close();
    await directory.close();
  }
}

/** If no other machine has layers, the schedule is free to use them where it can. */
function atHomes(making: Making) {
  const { plan, source, homes, measured } = making;
  const extents = plan.tasks.flatMap((task) => [...task.extents]);
  const blocks = extents.reduce((sum, { bytes }) => sum + bytes, 0);
  return {
    holds: homes.isShared || measured?.chains ? homes.holds : undefined,
    fragments: homes.fragmentsOf(source),
    keepers: isScored(making) ? homes.reserve(blocks / plan.sourceBytes) : undefined,
  };
}

async function guestsOf({
  plan,
  source,
  described,
  offloading,
}: Making): Promise<Guests | undefined> {
  const units = plan.tasks.flatMap(({ extents }) => extents.map(({ unit }) => unit));
  return await offloading?.open(source, described.files, units);
}

/** Also if withdrawn sums were wrong: what this run has made with its first matrix is in the way. */
function overwrites({ request, ports }: PlannedRun): boolean {
  const isMeasured = request.kind === 'quantize' && request.calibration !== undefined;
  return request.overwrite || (isMeasured && (ports.offloading?.matrices.size ?? 0) > 1);
}

function totalsOf(
  { streaming, measured }: Making,
  coordinator: Coordinator,
): Pick<Made, 'unitsMade' | 'peers'> {
  if (streaming !== undefined) return streaming.totals();
  const pulled = new Map(measured?.shares.map(({ peer, sourceBytes }) => [peer, sourceBytes]));
  const peers = coordinator.shares().map(({ peer, sourceBytes, ...work }) => {
    // A machine quantizes with the weights that it got for measuring.
    return { ...work, sourceBytes: sourceBytes + (pulled.get(peer) ?? 0) };
  });
  return { unitsMade: coordinator.unitsMade, peers };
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
function leftOf(opened: OpenedAssemblers): RemoteOutputsRecord['outputs'] {
  return opened.remotes().map(({ remote }) => {
    const { output, sha256, peer, name, path } = remote;
    const { file, id, layout } = output;
    return { file, bytes: layout.fileBytes, sha256, id: hex(id), machine: name, peer, path };
  });
}

function summary({ file, ftype, layout, bitsPerWeight }: OutputPlan): OutputSummary {
  return { file, ftype: ftype.name, bytes: layout.fileBytes, bitsPerWeight };
}

export function planEvent(
  { plan, outputs, described, ports, head }: PlannedRun,
  assemblers: readonly OutputAssembler[],
): RunEvent {
  const { model, name, called } = described;
  const { kernels, offer } = ports;
  const elements = model.tensors.reduce((sum, { shape }) => sum + elementsOf(shape), 0);
  const fileOf = (type: string) => sizedFile(...outputs.filter((one) => one.name === type));
  return {
    type: 'plan',
    model: name,
    modelFrom: called?.from,
    architecture: model.shape.architecture,
    tensors: model.tensors.length,
    elements,
    sourceBytes: plan.sourceBytes,
    tasks: plan.tasks.length,
    units: plan.tasks.reduce((sum, { extents }) => sum + extents.length, 0),
    outputs: [
      ...outputs.map((output, index) => ({
        ...summary(output),
        bytesDone: storedBytes(assemblers[index]),
        fitsGb: isCompanion(output.file, name) ? undefined : fitsGb(model, fileOf(output.name)),
        fallbacks: output.fallbacks,
      })),
      ...(head ? [head.output] : []),
    ],
    isa: kernels.info.isa,
    // Without an offer this machine still hashes, but has no worker threads.
    threads: offer.bytesPerSecond > 0 ? kernels.info.threads : 0,
  };
}
