/**
 * Run: carries out one request of the user, from its source to its sealed outputs.
 *
 *   RunRequest ──▶ source ──▶ model ──▶ outputs ──▶ plan ──▶ Coordinator ──▶ RunEvents
 */

import type { EventOf, OutputSummary, PeerWork, Report, RunEvent } from '../../../proto/api.ts';
import { assert } from '../../../proto/assert.ts';
import type { LeftRecord } from '../../../proto/left-record.ts';
import type { ModelRequest } from '../../../proto/requests.ts';
import { checkRunRequest } from '../../core/calibration/check-request.ts';
import type { SourceFile } from '../../core/checkpoint/checkpoint.ts';
import { coverageNotices, type Importance } from '../../core/importance/importance.ts';
import type { Model } from '../../core/models/family.ts';
import { elementsOf } from '../../core/models/size-label.ts';
import { idleOptions } from '../../core/plan/idle-options.ts';
import {
  type OutputOptions,
  type OutputPlan,
  planConversion,
  planOutputs,
} from '../../core/plan/outputs.ts';
import { type Plan, planRun, type TaskOrder } from '../../core/plan/plan.ts';
import { parseFtype } from '../../core/recipe/ftypes.ts';
import type { Recipe } from '../../core/recipe/recipe.ts';
import { encodeAttestation } from '../../core/release/attestations.ts';
import type { Source } from '../../ports.ts';
import { type DescribedSource, describeSource } from '../inputs/describe-source.ts';
import { tellRepository } from '../inputs/fetch-source.ts';
import { fingerprint } from '../inputs/fingerprint.ts';
import { openRecipe } from '../inputs/open-recipe.ts';
import { optionsOf } from '../inputs/output-options.ts';
import type { Measured } from '../measure/measure.ts';
import { finishOutputs } from '../outputs/collect-outputs.ts';
import type { OpenedAssemblers } from '../outputs/open-assemblers.ts';
import type { OutputAssembler } from '../outputs/output-assembler.ts';
import { PlacementRecord } from '../outputs/placement-record.ts';
import type { FileChains } from '../proof/file-chains.ts';
import { provideSource } from '../proof/open-proof.ts';
import { Coordinator, type CoordinatorParts } from '../quantize/coordinator.ts';
import type { Mismatch } from '../quantize/repeats.ts';
import { placesIn, TaskMaker } from '../quantize/task-maker.ts';
import {
  addShares,
  attestable,
  type MadeEarly,
  quantizeMeanwhile,
} from '../quantize/while-hashing.ts';
import { once } from '../shared/once.ts';
import { Progress } from '../shared/progress.ts';
import { type Beginning, checkFirst } from './check-first.ts';
import { type EstimatedRun, estimate } from './estimate.ts';
import { makeImatrix } from './make-imatrix.ts';
import { adviseMatrix } from './matrix-advice.ts';
import { type ChoosePlaces, placesInUse, placesOf } from './output-places.ts';
import {
  assemblyEvent,
  isLeft,
  isMadeAlready,
  leftOf,
  openAll,
  releaseOf,
} from './run-assemblers.ts';
import { importanceOf } from './run-importance.ts';
import type { RunPorts, Telling } from './run-ports.ts';

/** What a release adds to the run that makes its files. */
interface RunHooks {
  /** Chooses the directory of the outputs, in place of the request. */
  readonly place?: ChoosePlaces;
  /** Gives the request again once that directory is known, with what follows from its content. */
  readonly complete?: (place: string) => Promise<ModelRequest>;
  /** Called for each extent that was made and written; with the signature of other machines. */
  readonly onAttested?: CoordinatorParts['onAttested'];
  /** Called when every output is sealed, before the source is closed and `done` is reported. */
  readonly finish?: (made: FinishedRun) => Promise<void>;
}

export interface FinishedRun {
  readonly source: Source;
  readonly described: DescribedSource;
  readonly plan: Plan;
  readonly outputs: readonly OutputPlan[];
  readonly place: string;
  readonly peers: readonly PeerWork[];
  /** Outputs that stay on other machines, with the name of their folder there. */
  readonly left: Omit<LeftRecord, 'schema'>;
}

/**
 * Carries out the request; resolves when every output is sealed.
 * @throws FaultError if the run cannot end; the same request continues unfinished outputs
 */
export async function run(
  asked: ModelRequest,
  ports: RunPorts,
  report: Report,
  drain: AbortSignal,
  hooks: RunHooks = {},
): Promise<void> {
  const { request, recipe } = await withRecipe(asked, ports);
  checkRunRequest(request);
  if (request.kind === 'imatrix') {
    await makeImatrix(request, ports, report, drain);
    return;
  }
  const startMs = ports.clock.now();
  const progress = new Progress(ports.clock, report);
  // Checked before anything is read: an option can be wrong whatever the source is.
  const options = request.kind === 'quantize' ? optionsOf(request) : undefined;
  const source = await ports.openSource(request.source, { ...request, signal: drain });
  let chains: FileChains | undefined;
  try {
    const described = await describeSource(source, request, { ...ports, progress }, drain);
    const { model, name, files, notices } = described;
    tellRepository(source, report);
    const told = [...notices, ...idleOptions(model, request, recipe)];
    for (const text of told) report({ type: 'notice', text });
    const isDryRun = options?.dryRun ?? false;
    const read = readModel(request, described);
    const digests = once(() =>
      isDryRun ? unread(files) : fingerprint(source, read, files, progress, drain),
    );
    const telling = { report, progress, drain };
    const places = placesOf(request, described, source, ports, hooks.place);
    const { place } = places;
    const wanted = request.kind === 'quantize' ? { ...request, out: place } : request;
    const sought = await soughtOf({ request, recipe }, places, hooks, ports);
    const from = { described, digests, source };
    const weighed = await importanceOf(wanted, sought, from, ports, telling);
    const { importance, measured, calibration } = weighed;
    chains = measured?.chains;
    const chosen = sought && { ...sought, options: { ...sought.options, importance } };
    const outputs = outputsOf(request, model, name, ports, chosen);
    for (const text of new Set(outputNotices(importance, model, outputs))) {
      report({ type: 'notice', text });
    }
    const buffers: ArrayBuffer[] = [];
    const wanting = { tensors: model.tensors, outputs, importance: importance?.tensors };
    const formerPlaces = await placesInUse(places, outputs, ports);
    await checkUnmeasured({ request, place, outputs, described, source }, ports);
    const canBeEarly = !isDryRun && isNew(measured, formerPlaces) && isAlone(source, ports);
    const { fileDigests, madeOf } = await quantizeMeanwhile(digests(), {
      ...{ ...ports, ...wanting, source, canBeEarly, buffers },
      files: files.map(({ file }) => file),
      openDirectory: () => ports.openOutputs(place),
    });
    const { sha256, selfTests } = ports;
    const plan = planRun({ ...wanting, fileDigests, sha256, selfTests, order: orderOf(source) });
    const early = madeOf(plan);
    attest(early, hooks.onAttested);
    const planned: Planned = {
      ...{ request, plan, outputs, described, measured, place, formerPlaces },
      ...{ early, buffers },
      onAttested: hooks.onAttested,
    };
    const { left, ...made } = isDryRun
      ? await tellPlan(planned, { source, calibration }, ports, report)
      : await make(planned, source, ports, telling);
    if (!isDryRun)
      await hooks.finish?.({ source, described, plan, outputs, place, peers: made.peers, left });
    await adviseMatrix(planned, ports, report);
    // Once the outputs are sealed, nothing needs the measurement again.
    await chains?.end(true);
    await measured?.forget();
    await source.remote?.forget(isDryRun);
    report({
      type: 'done',
      seconds: (ports.clock.now() - startMs) / 1000,
      sourceBytes: plan.sourceBytes,
      ...made,
      outputs: isDryRun ? 0 : outputs.length,
    });
  } finally {
    await chains?.end(false);
    await source.close();
  }
}

/** A measurement includes the layers that the outputs leave out. */
function readModel(request: ModelRequest, { model, whole }: DescribedSource): Model {
  return isCalibrated(request) ? whole : model;
}

/** A run that measures was checked before its measurement. */
async function checkUnmeasured(beginning: Beginning, ports: RunPorts): Promise<void> {
  const { request } = beginning;
  const isDryRun = request.kind === 'quantize' && request.dryRun;
  if (!isDryRun && !isCalibrated(request)) await checkFirst(beginning, ports);
}

function isCalibrated(request: ModelRequest): boolean {
  return request.kind === 'quantize' && request.calibration !== undefined;
}

/** Files of a hub are hashed while they arrive, from their beginning. */
function orderOf({ remote }: Source): TaskOrder {
  return remote === undefined ? 'outputs' : 'source';
}

/** The request, completed with the recipe that it names; the recipe, if it is a quantization. */
async function withRecipe(
  asked: ModelRequest,
  ports: RunPorts,
): Promise<{ readonly request: ModelRequest; readonly recipe?: Recipe }> {
  return asked.kind === 'quantize' ? await openRecipe(asked, ports) : { request: asked };
}

/** The outputs and their options, with those that a release has in its folder already. */
async function soughtOf(
  asked: { readonly request: ModelRequest; readonly recipe: Recipe | undefined },
  { place, formerNames }: ReturnType<typeof placesOf>,
  { complete }: RunHooks,
  ports: RunPorts,
) {
  const { request, recipe } = complete ? await withRecipe(await complete(place), ports) : asked;
  if (request.kind !== 'quantize' || recipe === undefined) return undefined;
  return { recipe, options: { ...optionsOf(request), formerNames } };
}

interface Planned {
  readonly request: ModelRequest;
  /** The directory of the outputs. */
  readonly place: string;
  /** Other directories, which have some of the outputs under earlier names. */
  readonly formerPlaces: readonly string[];
  readonly onAttested: RunHooks['onAttested'];
  readonly plan: Plan;
  readonly outputs: readonly OutputPlan[];
  readonly described: DescribedSource;
  /** The measurement for this run: other machines know its run id, and store weights of it. */
  readonly measured: Measured | undefined;
  /** Buffers for tasks, from what was made before the plan. */
  readonly buffers: ArrayBuffer[];
  /** What was made before the plan. */
  readonly early: MadeEarly;
}

type Made = Pick<EventOf<'done'>, 'unitsMade' | 'sourceBytesRead' | 'peers'> &
  Pick<FinishedRun, 'left'>;

/** Reports what the run would do, and does nothing. */
async function tellPlan(
  planned: Planned,
  rest: Pick<EstimatedRun, 'source' | 'calibration'>,
  ports: RunPorts,
  report: Report,
): Promise<Made> {
  report(planEvent(planned, [], ports));
  report(
    await estimate(
      {
        ...planned,
        ...rest,
        isSpread: isLeft(planned),
        keepsSource: planned.request.keepSource === true,
      },
      ports,
    ),
  );
  const left = { release: releaseOf(planned.plan, ports.sha256), outputs: [] };
  return { unitsMade: 0, sourceBytesRead: 0, peers: [], left };
}

/** Opens the outputs, makes their missing blocks and seals them. */
async function make(
  planned: Planned,
  source: Source,
  ports: RunPorts,
  telling: Telling,
): Promise<Made> {
  const { report, progress, drain } = telling;
  const { plan, outputs, place, measured } = planned;
  const network = ports.network();
  const release = releaseOf(plan, ports.sha256);
  const run = measured?.run ?? release;
  const directory = await ports.openOutputs(place);
  let opened: OpenedAssemblers | undefined;
  try {
    opened = await openAll(planned, directory, { ports, network, run, release, telling });
    const { assemblers, outputBytes } = opened;
    report(planEvent(planned, assemblers, ports));
    const isMade = assemblers.every(isMadeAlready);
    const { chains } = measured ?? {};
    const pool = { ...planned, source, network, run, release, assemblers, isMade, chains };
    const proof = await provideSource(pool, ports, telling);
    if (opened.remotes().length > 0) report(assemblyEvent(opened));
    const tell = (index: number, sha256: string, machine?: string, path?: string): void => {
      const output = outputs[index];
      if (output === undefined) return;
      const where = { path: path ?? `${place}/${output.file}`, ...(machine && { machine }) };
      report({ type: 'output', ...summary(output), sha256, ...where });
    };
    const coordinator = new Coordinator({
      offer: ports.offer,
      plan,
      source,
      maker: new TaskMaker(ports.kernels, placesIn(plan), planned.buffers),
      kernels: ports.kernels,
      assemblers,
      outputBytes,
      progress,
      proof,
      clock: ports.clock,
      ...(network === undefined ? {} : { cluster: { network, run, isSigned: ports.isSigned } }),
      repeats: ports.repeats && { ...ports.repeats, onMismatch: (found) => report(told(found)) },
      ...(measured === undefined ? {} : { holds: measured.holds, leaves: measured.leaves }),
      ...(planned.onAttested === undefined ? {} : { onAttested: planned.onAttested }),
      onNotice: (text) => report({ type: 'notice', text }),
      onPlaced: (peers) => {
        if (peers.length > 1) report({ type: 'placement', peers });
      },
      checkSource: () => source.checkUnchanged(),
      onSealed: (index, sha256) => {
        if (assemblers[index]?.isLocal === true) tell(index, sha256);
      },
    });
    await coordinator.run(drain);
    if (network !== undefined) {
      const record = new PlacementRecord(await ports.placements.open(release));
      const { overwrite } = planned.request;
      const parts = { ...ports, network, run, directory, overwrite, record, progress, drain };
      await finishOutputs(opened, isLeft(planned), parts, {
        onOutput: tell,
        onNotice: (text) => report({ type: 'notice', text }),
      });
    }
    const outputsLeft = isLeft(planned) ? leftOf(opened) : [];
    return { ...madeBy(coordinator, planned), left: { release, outputs: outputsLeft } };
  } finally {
    await opened?.close();
    await directory.close();
  }
}

/** The event has the line that the machine has signed, as evidence. */
function told({ made, signature, ...mismatch }: Mismatch): RunEvent {
  const { peer } = mismatch;
  const evidence = encodeAttestation({ peer, made, signature }).trimEnd();
  return { type: 'mismatch', ...mismatch, evidence };
}

function madeBy(
  coordinator: Coordinator,
  { measured, early }: Pick<Planned, 'measured' | 'early'>,
): Omit<Made, 'left'> {
  const pulled = new Map(measured?.shares.map(({ peer, sourceBytes }) => [peer, sourceBytes]));
  const shares = addShares(coordinator.shares(), early.shares);
  const peers = shares.map(({ peer, sourceBytes, ...work }) => {
    // A machine quantizes with the weights that it got for measuring.
    return { ...work, sourceBytes: sourceBytes + (pulled.get(peer) ?? 0) };
  });
  return {
    unitsMade: coordinator.unitsMade + early.units,
    sourceBytesRead: peers.reduce((sum, { sourceBytes }) => sum + sourceBytes, 0),
    peers,
  };
}

/** Whether surely no run has made any of the blocks yet. */
function isNew(measured: Measured | undefined, formerPlaces: readonly string[]): boolean {
  return measured === undefined && formerPlaces.length === 0;
}

/** Whether this machine does all the work, from files whose digests are unknown. */
function isAlone({ remote }: Source, { network, offer }: RunPorts): boolean {
  return remote === undefined && network() === undefined && offer.bytesPerSecond > 0;
}

function attest(early: MadeEarly, onAttested: RunHooks['onAttested']): void {
  for (const made of attestable(early)) onAttested?.({ made });
}

/** Stands for the digests in a dry run. */
async function unread(files: readonly SourceFile[]): Promise<ReadonlyMap<string, string>> {
  return new Map(files.map(({ file }) => [file, 'not read']));
}

function outputsOf(
  request: ModelRequest,
  model: Model,
  name: string,
  ports: RunPorts,
  chosen: { readonly recipe: Recipe; readonly options: OutputOptions } | undefined,
): OutputPlan[] {
  if (chosen !== undefined) return planOutputs(model, name, chosen.recipe.outputs, chosen.options);
  assert(request.kind === 'convert', 'a quantization has its options');
  return [planConversion(model, ports.splitPath(request.out).file, parseFtype(request.type))];
}

function outputNotices(
  importance: Importance | undefined,
  model: Model,
  outputs: readonly OutputPlan[],
): string[] {
  return [
    ...(importance?.notices ?? []),
    ...(importance === undefined ? [] : coverageNotices(importance, model.tensors, outputs)),
    ...outputs.flatMap(({ notices }) => notices),
  ];
}

function summary({ file, ftype, layout, bitsPerWeight }: OutputPlan): OutputSummary {
  return { file, ftype: ftype.name, bytes: layout.fileBytes, bitsPerWeight };
}

function planEvent(
  { plan, outputs, described: { model, name, called } }: Planned,
  assemblers: readonly OutputAssembler[],
  { kernels, offer }: RunPorts,
): RunEvent {
  const elements = model.tensors.reduce((sum, { shape }) => sum + elementsOf(shape), 0);
  return {
    type: 'plan',
    model: name,
    ...(called === undefined ? {} : { modelFrom: called.from }),
    architecture: model.shape.architecture,
    tensors: model.tensors.length,
    elements,
    sourceBytes: plan.sourceBytes,
    tasks: plan.tasks.length,
    units: plan.tasks.reduce((sum, { extents }) => sum + extents.length, 0),
    outputs: outputs.map((output, index) => ({
      ...summary(output),
      bytesDone: bytesDone(assemblers[index]),
      fallbacks: output.fallbacks,
    })),
    isa: kernels.info.isa,
    // Without an offer this machine still hashes, but has no worker threads.
    threads: offer.bytesPerSecond > 0 ? kernels.info.threads : 0,
  };
}

function bytesDone(assembler: OutputAssembler | undefined): number {
  if (assembler === undefined) return 0;
  const { extents } = assembler.output;
  return assembler.storedExtents().reduce((sum, extent) => sum + (extents[extent]?.bytes ?? 0), 0);
}
