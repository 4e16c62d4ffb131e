/**
 * Computes an importance matrix from a checkpoint and calibration texts, on all connected machines.
 *
 *   texts ──▶ chunks ──▶ MeasureCoordinator (this machine and others) ──▶ sums ──▶ ImportanceMatrix
 *
 * The matrix depends on checkpoint, chunks and options alone, not on the machines or on
 * interruptions. windows/calibrator.ts calls these steps. Read next: measure-coordinator.ts.
 */

import type { RunEvent } from '../../../proto/events/events.ts';
import { FaultError } from '../../../proto/fault.ts';
import { sizeText } from '../../../proto/sizes.ts';
import { type Calibration, GROUP_CHUNKS, groupSizes } from '../../core/calibration/chunks.ts';
import {
  coverageOf,
  decideCoverage,
  type ExpertCounts,
  expertCounts,
} from '../../core/importance/coverage.ts';
import { toBinary32 } from '../../core/importance/fixed-point.ts';
import { gramBytes } from '../../core/importance/gram.ts';
import {
  type ImportanceMatrix,
  type MatrixEntry,
  sortedByName,
} from '../../core/importance/importance-matrix.ts';
import { layerEntries, type MeasuredLayer } from '../../core/importance/measured.ts';
import { readCounts, viewStatistics } from '../../core/importance/statistics.ts';
import { datasetsOf } from '../../core/importance/text-names.ts';
import type { MeasuredModel } from '../../core/models/forward/measured-model.ts';
import { lossStatistic } from '../../core/models/forward/measured-model.ts';
import {
  finalStatistics,
  layerNumber,
  type VisitedLayers,
  visitsOf,
} from '../../core/models/forward/visits.ts';
import { resultLayers } from '../../core/score/passes.ts';
import { once } from '../../util/once.ts';
import type { GuestPorts, Guests } from '../guests/offloading.ts';
import { reportCalibration } from '../inputs/open-calibration.ts';
import type { FileChains } from '../proof/file-chains.ts';
import { addSums } from '../shared/add-sums.ts';
import { runFaults } from '../shared/faults.ts';
import { addShares } from '../shared/machines.ts';
import { finishedId } from '../sums/finished-matrices.ts';
import type { GramStore, GramWriter } from '../sums/gram-store.ts';
import { MeasureCoordinator, type MeasureShare } from './measure-coordinator.ts';
import {
  type Fetching,
  type MeasureContext,
  type MeasurePorts,
  type MeasureRequest,
  type Measuring,
  openFetching,
  type Prepared,
  prepare,
} from './prepare-measure.ts';

export interface Measured {
  readonly matrix: ImportanceMatrix;
  /** Set if an earlier run has measured it with the same inputs. */
  readonly measuredAt?: Date;
  /** The events that describe the calibration and the matrix. */
  readonly events: readonly RunEvent[];
  readonly moments?: GramStore | undefined;
  /** The id of the drafts, if any were written. It covers all inputs of the measurement. */
  readonly draftId?: string | undefined;
  readonly shares: readonly MeasureShare[];
  /** The closed chains, if machines have downloaded the weights themselves and outputs follow. */
  readonly chains?: FileChains | undefined;
  /** Caches the matrix, and deletes the sums that would resume the measurement. */
  readonly forget: () => Promise<void>;
}

/** What a pass has left. */
export interface PassResult extends Pick<Measured, 'shares' | 'chains'> {
  readonly pass: Measuring;
  /** The number of chunks, excluding those that were left out. */
  readonly chunks: number;
  readonly sumsOf: (layer: number) => Promise<Uint8Array>;
  /** Bytes of activations that have passed between machines. */
  readonly stateBytes: number;
}

// Writing more takes tens of seconds with no visible progress.
const GRAM_NOTICE_BYTES = 2 ** 30;

// Without --min-expert-tokens, experts with fewer tokens than this are named.
const FLOOR_TOKENS = 32;

/** The chunks, with the names that the matrix gives their texts. */
export function nameTexts({
  text,
  calibration,
  isNamed,
}: Pick<MeasureRequest, 'text' | 'calibration' | 'isNamed'>): Calibration {
  return { ...text.calibration, datasets: datasetsOf(text.files, isNamed || calibration.default) };
}

export type OpenedMeasurement = Awaited<ReturnType<typeof openMeasurement>>;

/** Reports the texts, and names the measurement. */
export async function openMeasurement(
  request: MeasureRequest,
  ports: MeasurePorts & GuestPorts,
  context: MeasureContext,
) {
  const { report } = context;
  const calibration = nameTexts(request);
  const events: RunEvent[] = [];
  const noting = (event: RunEvent): void => {
    events.push(event);
    report(event);
  };
  reportCalibration(request.text, noting);
  const prepared = await prepare(request, calibration, ports, report);
  const name = finishedId(ports.sha256, prepared.id, request.calibration);
  const openGuests = once(() => guestsOf(request, prepared.id, ports));
  const describe = (own: Prepared, fetching: Fetching): Measuring => ({
    ...own,
    ...fetching,
    stage: request.stage ?? 'measure',
    variants: [{ ...own, source: request.source }],
    calibration,
    options: request.calibration,
    keepsGramAtHomes: request.keepsGramAtHomes,
  });
  const named = { calibration, prepared, name };
  return { request, ports, context, ...named, events, noting, openGuests, describe };
}

/**
 * Runs all layers at once. Only then can guests take groups, machines download their own layers, and the pass add chunks
 * or leave some out by itself.
 * @throws FaultError; the same request resumes it
 */
export async function measureAllLayers(
  { request, ports, context, calibration, prepared, openGuests, describe }: OpenedMeasurement,
  writer: GramWriter | undefined,
): Promise<PassResult> {
  const guests = await openGuests();
  const others = ports.network?.peers().length ?? 0;
  const of = describe(prepared, await openFetching(request, prepared, ports, context));
  await ports.offloading?.dropSums(prepared.id, (group) => of.store.drop(group));
  if (!of.keepsGramAtHomes) await of.store.dropAtHomes();
  // The downloaded weights are in this run's folder.
  if (of.chains !== undefined && context.resumes) context.homes.open(of.run);
  context.progress.begin('measure', calibration.chunks.length * prepared.model.layers.length);
  const groups = groupSizes(calibration.chunks.length).length;
  // Alone, this machine is never idle.
  const stopWriting = others > 0 ? writer?.writeEarly({ ...of, groups }, ports.clock) : undefined;
  return await runPass(of, ports, context, guests).finally(stopWriting);
}

async function guestsOf(
  { source, described, calibration, isNamed }: MeasureRequest,
  id: string,
  { offloading }: GuestPorts,
): Promise<Guests | undefined> {
  // Even if they get no work now: sums from an earlier process may be theirs.
  const guests = await offloading?.open(source, described.files, [id]);
  if (calibration.moments) return offloading?.refuse('guests do not measure for --refine');
  // The activations that a guest receives would reveal the tokens.
  if (calibration.files.length === 0 || isNamed) return guests;
  return offloading?.refuse(
    'guests do not measure, since they would see your text: allow it with --share-calibration',
  );
}

/** Resolves when all results are stored, and the weights behind them proven. */
export async function runPass(
  of: Measuring,
  ports: MeasurePorts,
  context: MeasureContext,
  guests?: Guests,
): Promise<PassResult> {
  const { drain, resumes, homes } = context;
  homes.provenance.noteResult(() => of.files.drop());
  const coordinator = new MeasureCoordinator(of, ports, context, guests);
  let isSealed: boolean | undefined = false;
  try {
    if (needsChains(of)) of.chains?.start((error) => coordinator.stop.abort(error));
    await coordinator.run();
    const chunks = await cover(coordinator, of, ports, context);
    const chains = await prove(of, drain);
    // Downloaded weights are in the folder of the pass; others in that of the homes.
    isSealed = resumes && of.chains !== undefined ? undefined : true;
    const { leftOut, stateBytes, machines } = coordinator;
    await coordinator.own.stage.begun.drop();
    const sumsOf = (layer: number): Promise<Uint8Array> => coordinator.sumsOf(layer);
    const shares = machines.shares();
    return { pass: of, chunks: chunks - leftOut.size, sumsOf, shares, chains, stateBytes };
  } finally {
    // If the bytes are invalid, every machine deletes them.
    await coordinator.close(of.chains?.isWorthless || isSealed);
    if (isSealed !== undefined) await of.chains?.end(isSealed);
  }
}

/** Reports the work of other machines in the windows of a pass, if there were any. */
export function sharesEvents(
  results: readonly Pick<PassResult, 'shares' | 'stateBytes'>[],
): RunEvent[] {
  const shares = addShares(results.flatMap((result) => result.shares));
  const peers = shares.map(({ peer: _, ...share }) => share);
  const sumsBytes = peers.reduce((sum, share) => sum + share.sumsBytes, 0);
  const stateBytes = results.reduce((sum, result) => sum + result.stateBytes, 0);
  return peers.length > 0 ? [{ type: 'measured', peers, stateBytes, sumsBytes }] : [];
}

export async function matrixOf(
  { chunks, sumsOf }: Pick<PassResult, 'chunks' | 'sumsOf'>,
  model: MeasuredModel,
  { request, ports, calibration, noting: report }: OpenedMeasurement,
  writer: GramWriter | undefined,
): Promise<ImportanceMatrix> {
  const large = gramBytes(finalStatistics(model));
  if (large > GRAM_NOTICE_BYTES) {
    const text = `writing ${sizeText(large)} of Gram matrices to the data directory`;
    report({ type: 'notice', text });
  }
  const { entries, experts, losses } = await finish(sumsOf, model, { ...ports, writer });
  if (experts.length > 0) report(coverageEvent(experts, request.calibration.minExpertTokens));
  const perplexity = losses && perplexityOf(losses);
  if (perplexity !== undefined) report({ type: 'perplexity', ...perplexity });
  const { datasets, chunkTokens: chunkSize } = calibration;
  return { entries: sortedByName(entries), datasets, chunkCount: chunks, chunkSize };
}

/** No proof is needed if all sums are stored, and were made from a complete local source. */
function needsChains({ model, calibration, store, isRunOn }: Measuring): boolean {
  const groups = [...groupSizes(calibration.chunks.length).keys()];
  return (
    isRunOn() ||
    resultLayers(model).some((layer) => groups.some((group) => !store.has(layer, group)))
  );
}

/**
 * Resolves when every weight that was used matches the repository.
 * @returns the chains, with which outputs can be made
 */
async function prove(
  { chains, isRunOn }: Measuring,
  drain: AbortSignal,
): Promise<FileChains | undefined> {
  if (chains === undefined || !isRunOn()) {
    await chains?.end(true);
    return undefined;
  }
  const stop = (): void => chains.stop(new FaultError(runFaults.interrupted));
  drain.addEventListener('abort', stop, { once: true });
  try {
    if (drain.aborted) stop();
    await chains.keepRest();
    await chains.closed();
  } finally {
    drain.removeEventListener('abort', stop);
  }
  return chains;
}

/**
 * Adds groups of chunks until every expert has seen enough tokens, or no chunk is left.
 * @returns the number of chunks that are measured
 */
async function cover(
  coordinator: MeasureCoordinator,
  { model, calibration, options }: Measuring,
  { kernels }: MeasurePorts,
  { report, progress }: MeasureContext,
): Promise<number> {
  const floor = options.minExpertTokens;
  let chunks = calibration.chunks.length;
  const all = chunks + calibration.reserve.length;
  const groupsAvailable = Math.ceil(all / GROUP_CHUNKS);
  while (floor !== undefined) {
    const { experts } = await finish((layer) => coordinator.sumsOf(layer), model, { kernels });
    const groupsDone = Math.ceil(chunks / GROUP_CHUNKS);
    const decision = decideCoverage({ floor, layers: experts, groupsDone, groupsAvailable });
    if (decision.kind === 'enough') break;
    if (decision.kind === 'never') {
      const layers = decision.layers.map(({ layer, experts }) => `${layer}: ${experts.join(' ')}`);
      const text = `the text ended before some experts had seen ${floor} tokens (layer: experts): ${layers.join('; ')}`;
      report({ type: 'notice', text });
      break;
    }
    const more = Math.min(GROUP_CHUNKS, all - chunks);
    chunks += more;
    progress.begin('measure', more * model.layers.length);
    await coordinator.addGroups(more);
  }
  return chunks;
}

function coverageEvent(experts: readonly ExpertCounts[], floor = FLOOR_TOKENS): RunEvent {
  const layers = coverageOf(experts, floor).map(({ below, ...layer }) => ({
    ...layer,
    belowFloor: below.length,
    below: below.slice(0, EXPERTS_NAMED_MAX),
  }));
  return { type: 'coverage', floor, layers };
}

// A terminal shows no more experts of a layer.
const EXPERTS_NAMED_MAX = 32;

/** Where the results of each layer go. */
interface Keeping extends Pick<MeasurePorts, 'pageOut' | 'kernels'> {
  readonly writer?: GramWriter | undefined;
}

/** Entries that share their numbers still do. */
async function pagedOut(
  entries: MatrixEntry[],
  pageOut: Keeping['pageOut'],
): Promise<MatrixEntry[]> {
  if (pageOut === undefined) return entries;
  const paged = new Map<Float32Array | undefined, Float32Array>();
  for (const numbers of new Set(entries.flatMap(({ sums, signed }) => [sums, signed]))) {
    if (numbers !== undefined) paged.set(numbers, await pageOut(numbers));
  }
  return entries.map((entry) => ({
    ...entry,
    sums: paged.get(entry.sums) ?? entry.sums,
    ...(entry.signed && { signed: paged.get(entry.signed) }),
  }));
}

/**
 * The sums of all visits of a layer. They are added in the order of the visits, since Gram matrices are floats.
 * @returns undefined unless `layer` is the last visit
 */
export async function addVisits(
  { layers, statistics: all }: VisitedLayers,
  layer: number,
  sumsOf: PassResult['sumsOf'],
  kernels: MeasurePorts['kernels'],
): Promise<MeasuredLayer | undefined> {
  const [first = layer, ...later] = visitsOf(layers, layer);
  if ((later.at(-1) ?? first) !== layer) return undefined;
  const statistics = all[layer] ?? [];
  const sums = await sumsOf(first);
  const bytes = later.length > 0 ? new Uint8Array(sums) : sums;
  for (const visit of later) await addSums(statistics, bytes, await sumsOf(visit), kernels);
  return { statistics, bytes };
}

/** Rounds the sums, from 16 bytes each to 4. */
async function finish(
  sumsOf: PassResult['sumsOf'],
  model: MeasuredModel,
  { writer, pageOut, kernels }: Keeping,
): Promise<{
  readonly entries: readonly MatrixEntry[];
  readonly experts: readonly ExpertCounts[];
  /** The losses of the head, if there are some. */
  readonly losses: MeasuredLayer | undefined;
}> {
  const entries: MatrixEntry[] = [];
  const experts: ExpertCounts[] = [];
  let losses: MeasuredLayer | undefined;
  // One layer at a time, since together they are large.
  for (const layer of model.statistics.keys()) {
    const measured = await addVisits(model, layer, sumsOf, kernels);
    if (measured === undefined) continue;
    entries.push(...(await pagedOut(layerEntries(measured), pageOut)));
    await writer?.add(measured, layer);
    for (const { counts } of expertCounts([measured]))
      experts.push({ layer: layerNumber(model.layers, layer), counts });
    if (model.loss?.layer === layer) losses = measured;
  }
  return { entries, experts, losses };
}

// Computes the perplexity and its standard error from the losses. It is exp of the mean loss; its error follows
// from that of the mean, as in llama-perplexity.

/** Takes the sums of the head; undefined if they have no losses. Only shown, never stored. */
function perplexityOf({
  statistics,
  bytes,
}: MeasuredLayer):
  | { readonly value: number; readonly error: number; readonly tokens: number }
  | undefined {
  const view = viewStatistics(statistics, bytes).find(
    ({ statistic }) => statistic === lossStatistic,
  );
  if (view === undefined) return undefined;
  const [sum = 0, squares = 0] = toBinary32(view.sums);
  const [tokens = 0] = readCounts(view.counts);
  const mean = sum / tokens;
  const variance = Math.max(0, squares / tokens - mean * mean);
  const value = Math.exp(mean);
  return { value, error: value * Math.sqrt(variance / Math.max(1, tokens - 1)), tokens };
}
