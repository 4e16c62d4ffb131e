/**
 * Prepares everything that a measurement needs before it starts.
 *
 *   checkpoint + calibration ──▶ model, description, locations of its weights ──▶ downloaded whole, or in parts
 *
 * Read next: measure.ts, measure-origin.ts.
 */

import type { RunEvent } from '../../../proto/events/events.ts';
import { FaultError } from '../../../proto/fault.ts';
import type { CalibrationRequest } from '../../../proto/requests/requests.ts';
import type { SelfTests } from '../../../proto/self-tests.ts';
import { type Calibration, GROUP_CHUNKS } from '../../core/calibration/chunks.ts';
import type { Checkpoint } from '../../core/checkpoint/checkpoint.ts';
import { CONTRACT, type Field, runId, type Sha256 } from '../../core/ids/unit-id.ts';
import { forwardOf, tensorsOf } from '../../core/models/families.ts';
import { encodeDescription, type PassOptions } from '../../core/models/forward/description.ts';
import { headOptionsOf, measuredModel } from '../../core/models/forward/measured-model.ts';
import { arithmeticOf } from '../../core/plan/arithmetic.ts';
import { tensorPieces } from '../../core/plan/file-segments.ts';
import {
  type LayerPiece,
  sourceBytesOf,
  type WeightSource,
  weightSources,
} from '../../core/plan/layer-source.ts';
import type { LayerWindow } from '../../core/run/windows.ts';
import type { HomeStage } from '../../core/schedule/homes.ts';
import type { Pass } from '../../core/score/passes.ts';
import type { FindCardShare } from '../../ports/gpu.ts';
import type {
  Clock,
  DurableFiles,
  DurableFolders,
  FinishedFiles,
  ForwardKernels,
  ForwardOptions,
  FragmentStore,
  Kernels,
  Network,
  PageOut,
  Source,
  WeightPiece,
} from '../../ports/index.ts';
import type { UndoPorts } from '../../ports/undo-log.ts';
import { assert } from '../../util/assert.ts';
import { type DescribedSource, modelRead } from '../inputs/describe-source.ts';
import { fetchSource } from '../inputs/fetch-source.ts';
import type { CalibrationPorts, OpenedCalibration } from '../inputs/open-calibration.ts';
import { readHeaders } from '../inputs/read-headers.ts';
import type { FileChains } from '../proof/file-chains.ts';
import type { PieceHasher } from '../proof/origin-pieces.ts';
import type { Quarantine } from '../proof/quarantine.ts';
import type { Offer } from '../shared/offers.ts';
import type { Progress } from '../shared/progress.ts';
import type { PassWindow } from '../stage/stage-io.ts';
import { isRunOn, openMeasuredChains, settleSums } from '../sums/measure-origin.ts';
import type { PagedSums } from '../sums/paged-sums.ts';
import { dropOtherSums, sumsId } from '../sums/sums-folders.ts';
import { SumsStore } from '../sums/sums-store.ts';
import type { Homes } from './homes.ts';
import { measureFaults } from './measure-faults.ts';

/** What a daemon needs to measure, for its own runs and those of others. */
export interface MeasureTools extends UndoPorts {
  /** Starts threads of its own at each call; the caller closes it. */
  readonly openForward: (options?: ForwardOptions) => ForwardKernels;
  readonly sizeScratch: ForwardKernels['sizeScratch'];
  readonly findCardShare: FindCardShare;
  /** As Hello.multiplicationsPerSecond, for all threads that this machine's runs may use. */
  readonly multiplicationsPerSecond: () => Promise<number>;
  readonly measurements: DurableFolders;
  /** Matrices of earlier runs. */
  readonly finished: FinishedFiles;
  /** Stores activations, for other machines and for this one after an interruption. */
  readonly store: FragmentStore;
  /** Bytes of weights that fit into memory, beside the memory for tasks. */
  readonly cacheBytes: number;
  /** The memory limit for a layer that needs more than is offered; undefined if the user has set the limit. */
  readonly memoryBytesMax?: number | undefined;
  /** Without it the whole matrix is in memory. */
  readonly pageOut?: PageOut | undefined;
  /** Returns a new random number below 2^31. */
  readonly drawNumber: () => number;
}

export interface MeasurePorts extends CalibrationPorts, MeasureTools {
  readonly kernels: Kernels & PieceHasher;
  readonly clock: Clock;
  readonly sha256: Sha256;
  readonly selfTests: Pick<SelfTests, 'operations'>;
  readonly offer: Offer;
  readonly network: Network | undefined;
  /** Set for a run that may use weights before they are verified. */
  readonly quarantine?: Pick<Quarantine, 'heldId'>;
}

export interface MeasureRequest {
  readonly calibration: CalibrationRequest;
  /** Its texts, cut into chunks. */
  readonly text: OpenedCalibration;
  readonly source: Source;
  readonly checkpoint: Checkpoint;
  readonly described: Pick<DescribedSource, 'model' | 'encoders' | 'files'>;
  readonly fileDigests: ReadonlyMap<string, string>;
  /** Whether downloaded files stay on this machine. */
  readonly keepSource: boolean;
  /** Other inputs of the run that follows, which are part of its id among machines. */
  readonly purpose: string;
  /** Whether the matrix contains the names of the user's texts. */
  readonly isNamed: boolean;
  /** The stage of the run that it belongs to. Default: `measure`. */
  readonly stage?: Measuring['stage'];
  /** Whether Gram matrices stay where they were measured: the same homes must last until they are used. */
  readonly keepsGramAtHomes?: boolean;
}

export interface MeasureContext {
  readonly report: (event: RunEvent) => void;
  readonly progress: Progress;
  readonly drain: AbortSignal;
  readonly homes: Homes;
  /** Whether quantizing follows, which reads the tensors outside of the layers too. */
  readonly resumes: boolean;
}

export interface Prepared extends Pass {
  readonly description: Uint8Array;
  readonly weights: readonly (readonly WeightSource[])[];
  /** The source bytes of each layer. */
  readonly layerBytes: readonly number[];
  /** The source of a weight by name, embeddings included. */
  readonly sourceOf: (tensor: string) => WeightSource;
  readonly embedding: readonly WeightSource[];
  /** The folder of the sums. */
  readonly id: string;
  /** The inputs of the run's id. */
  readonly fields: readonly Field[];
  readonly files: DurableFiles;
}

/** How weights reach the machines. */
export interface Fetching {
  /** The run's id among machines. */
  readonly run: string;
  /** Proves the weights, if machines download them themselves. */
  readonly chains: FileChains | undefined;
  /** The sums that are measured already. */
  readonly store: SumsStore;
  /** Whether any layer was run on weights that machines have downloaded themselves. */
  readonly isRunOn: () => boolean;
}

/** A model that a pass runs, and where its weights are. */
export interface PassedModel extends Prepared {
  readonly source: Pick<
    Source,
    'read' | 'path' | 'partial' | 'pooled' | 'checkUnchanged' | 'merged'
  >;
  /** The location of a piece on this machine, if the source has no paths. */
  readonly locate?: (piece: LayerPiece) => Promise<WeightPiece[]>;
  /** Frees what `locate` has stored; it is called after each window. */
  readonly release?: ((window: LayerWindow) => Promise<void>) | undefined;
  /** Set if its blocks are made while the pass runs the files before it. */
  readonly built?: Promise<unknown> | undefined;
  /** As in StageLease. */
  readonly outputs?: readonly string[] | undefined;
}

/** One pass, ready to start. What it has of a model is that of its first variant. */
export interface Measuring extends Prepared, Fetching, Pick<MeasureRequest, 'keepsGramAtHomes'> {
  readonly stage: Exclude<HomeStage, 'quantize'>;
  /** Several if it scores files that have the same layers: all chunks pass each, in groups of their own. */
  readonly variants: readonly PassedModel[];
  readonly calibration: Calibration;
  readonly options: Pick<CalibrationRequest, 'replicas' | 'waveChunks' | 'minExpertTokens'>;
  /** Same as in InputEmbeddings. */
  readonly reference?: (chunk: number) => Promise<Float32Array>;
  /** Thrown for chunks whose numbers are not finite, which are otherwise left out. */
  readonly badChunks?: (chunks: readonly number[]) => Error;
  /** Chunks that an earlier attempt has found bad. */
  readonly leftOut?: readonly number[];
  /** Undefined if the pass runs all layers at once. */
  readonly window?: PassWindow | undefined;
  /** Set if sums are added up at once, in place of `store`. Then this machine runs the pass alone. */
  readonly paged?: PagedSums | undefined;
}

/** The layers that a pass runs now. */
export function layerRange({ window, model }: Pick<Measuring, 'window' | 'model'>) {
  return { from: window?.from ?? 0, to: window?.to ?? model.layers.length };
}

/** The variant that a chunk of a pass runs through, and its number in the calibration. */
export function chunkOf(
  { calibration, variants }: Pick<Measuring, 'calibration' | 'variants'>,
  number: number,
): { readonly variant: number; readonly chunk: number } {
  if (variants.length === 1) return { variant: 0, chunk: number };
  const each = GROUP_CHUNKS * Math.ceil(calibration.chunks.length / GROUP_CHUNKS);
  return { variant: Math.floor(number / each), chunk: number % each };
}

/** @throws FaultError QD-5305 if the source is not on this machine */
export async function prepare(
  request: MeasureRequest,
  calibration: Calibration,
  ports: MeasurePorts,
  report: MeasureContext['report'],
): Promise<Prepared> {
  const { source, checkpoint, described, fileDigests, purpose } = request;
  if (source.path === undefined && !source.merged) throw new FaultError(measureFaults.gguf);
  const { chunkTokens } = calibration;
  const forward = forwardOf(checkpoint);
  // A reranker is measured with its whole head, of which the outputs have two rows.
  const all = [...tensorsOf(checkpoint), ...described.model.tensors];
  const tensors = new Map(all.map((tensor) => [tensor.name, tensor]));
  const head = headOptionsOf(request.calibration, forward);
  const model = measuredModel(forward, chunkTokens, head);
  const description = await describePass(request, {
    positions: chunkTokens,
    pass: { kind: 'imatrix', head },
  });
  const pass = { forward, model, tensors, fileDigests, description, purpose };
  return await preparePass(pass, calibration, ports, report);
}

/** The description of the model that is sent to other machines. */
export async function describePass(
  {
    source,
    checkpoint,
    fileDigests,
  }: Pick<MeasureRequest, 'source' | 'checkpoint' | 'fileDigests'>,
  options: PassOptions,
): Promise<Uint8Array> {
  // Other files have no tensor of the model, so nobody reads them.
  const used = checkpoint.files.flatMap(({ file, bytes }) => {
    const digest = fileDigests.get(file);
    return digest === undefined ? [] : [{ file, bytes, digest }];
  });
  return encodeDescription({ ...(await readHeaders(source, checkpoint, used)), ...options });
}

/** Finds the weights of a pass, names it, and opens the folder of its sums. */
export async function preparePass(
  pass: Pass & Pick<Prepared, 'description'> & Pick<MeasureRequest, 'purpose'>,
  calibration: Calibration,
  ports: MeasurePorts,
  report: MeasureContext['report'],
): Promise<Prepared> {
  const { forward, model, tensors, fileDigests, description, purpose } = pass;
  const sources = (weights: Parameters<typeof weightSources>[0]): WeightSource[] =>
    weightSources(weights, tensors, fileDigests);
  const { embedding } = forward;
  const embeddings = sources([
    ...embedding.lookups.map(({ table }) => table),
    ...embedding.layer.weights,
  ]);
  const named = new Map(embeddings.map((each) => [each.weight.tensor, each]));
  const { sha256, measurements, selfTests } = ports;
  const fields = [CONTRACT, 'measure', sha256(description), calibration.digest];
  const arithmetic = arithmeticOf(sha256, forward, model, selfTests.operations);
  const names = { inputs: runId(sha256, fields), arithmetic };
  await dropOtherSums(names, { measurements, sha256 }, report);
  const id = sumsId(names);
  const weights = model.layers.map((layer) => sources(layer.weights));
  return {
    ...pass,
    weights,
    layerBytes: weights.map(sourceBytesOf),
    sourceOf: (tensor) => {
      const found = named.get(tensor);
      assert(found !== undefined, `the embedding has a weight ${tensor}`);
      return found;
    },
    embedding: embeddings,
    id,
    fields: [...fields, arithmetic, purpose, ...(ports.undoLog?.generation ?? [])],
    files: await measurements.open(id),
  };
}

export function openSums(
  { files, model }: Pick<Prepared, 'files' | 'model'>,
  ports: Pick<MeasurePorts, 'kernels' | 'clock'>,
): Promise<SumsStore> {
  return SumsStore.open(files, model.statistics, ports);
}

/** For weights that are on this machine's disk, and proven. */
export async function localFetching(
  prepared: Pick<Prepared, 'files' | 'model' | 'fields'>,
  ports: MeasurePorts,
): Promise<Fetching> {
  const [run, store] = [runId(ports.sha256, prepared.fields), await openSums(prepared, ports)];
  return { run, chains: undefined, store, isRunOn: () => false };
}

/** Downloads the whole source, or prepares the download of each machine's own part. */
export async function openFetching(
  request: Pick<MeasureRequest, 'source' | 'described' | 'fileDigests' | 'keepSource'>,
  { id, fields, files, weights, embedding, model }: Prepared,
  ports: MeasurePorts,
  { progress, drain, resumes }: Pick<MeasureContext, 'progress' | 'drain'> & { resumes?: boolean },
): Promise<Fetching> {
  const { source, described, fileDigests, keepSource } = request;
  const local = await localFetching({ files, model, fields }, ports);
  const { store } = local;
  const wanted = {
    id,
    fields,
    source,
    fileDigests,
    keepSource,
    files: described.files,
    layers: weights.map((layer) => layer.flatMap(({ pieces }) => pieces)),
    embedding: embedding.flatMap(({ pieces }) => pieces),
    all: resumes ? tensorPieces(modelRead(described).tensors, fileDigests) : [],
    store,
  };
  const chains = await openMeasuredChains(wanted, ports);
  if (chains !== undefined) {
    return { run: chains.run, chains, store, isRunOn: () => isRunOn(chains, wanted) };
  }
  await fetchSource(source, described, progress, drain);
  await settleSums(wanted, ports);
  return local;
}
