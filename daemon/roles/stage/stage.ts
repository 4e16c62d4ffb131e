/**
 * Runs leases of layers, on the coordinator's machine and on workers alike.
 *
 *   embeddings, own store, a peer or the relay ──▶ stage-runner.ts ──▶ activations and sums, kept until released
 *
 * If the previous stage has not produced the activations yet, this retries; meanwhile the schedule may name
 * other machines for them.
 */

import type {
  LayerInputsBlob,
  PeerId,
  RunId,
  StageLease,
  StageReport,
  StateBlob,
  SumsHeld,
} from '../../../proto/peer/peer-messages.ts';
import { groupSet } from '../../core/importance/group-set.ts';
import { sumsDigest } from '../../core/importance/partial-sums.ts';
import type { MeasuredModel } from '../../core/models/forward/measured-model.ts';
import { ropeAnglesOf } from '../../core/models/forward/rope-angles.ts';
import {
  sourceBytesOf,
  type WeightSource,
  weightBytes,
  weightSources,
} from '../../core/plan/layer-source.ts';
import { stateBytes } from '../../core/schedule/layer-costs.ts';
import type { Pass } from '../../core/score/passes.ts';
import type {
  Clock,
  ForwardKernels,
  ForwardOptions,
  Kernels,
  Links,
  PreparedLayer,
  RopeAngles,
  WeightPiece,
  Work,
} from '../../ports/index.ts';
import { assert } from '../../util/assert.ts';
import type { Semaphore } from '../../util/semaphore.ts';
import { runningOnCpu } from '../shared/cpu-only.ts';
import { guardMappedWeights } from '../shared/mapped-weights.ts';
import { LOCAL_PEER } from '../shared/offers.ts';
import type { BlobStore, KeptBlob } from './blob-store.ts';
import { BegunGroups, type BegunPorts, type GroupTask } from './group-checkpoints.ts';
import type { InputEmbeddings } from './input-embeddings.ts';
import { gather, type PassWindow, readInto, type StageIo, scatter } from './stage-io.ts';
import { StageRunner } from './stage-runner.ts';

export interface StagePorts extends BegunPorts {
  /** Undefined if this machine measures alone. */
  readonly network: Links | undefined;
  readonly clock: Clock;
  readonly kept: BlobStore;
  readonly kernels: Pick<Kernels, 'sha256'>;
  /** Passes that overlap take turns at it. */
  readonly processor: Semaphore;
  readonly openForward: (options?: ForwardOptions) => ForwardKernels;
  /** Memory for micro-batches, scratch and sums. */
  readonly memoryBytes: number;
  /** The limit for a layer that needs more; undefined if the user has set the limit. */
  readonly memoryBytesMax?: number | undefined;
  /** Bytes of weights that memory holds besides. */
  readonly cacheBytes: number;
}

/** The model of a pass, or one of the files of a pass through several. They differ only in their weights. */
export interface Variant extends Pass {
  readonly index: number;
  readonly weights: {
    /** Resolves with the locations of one layer's weights, once they are on this machine's disk. */
    locate(
      layer: number,
      sources: readonly WeightSource[],
      signal: AbortSignal,
    ): Promise<readonly (readonly WeightPiece[])[]>;
    close?(): void;
    /** Why they do not come from the hub that the lease names. */
    readonly detour?: string | undefined;
  };
}

interface StageModel {
  readonly run: RunId;
  readonly first: Variant;
  readonly open: (lease: StageLease) => Promise<Variant>;
  readonly onPassed?: (steps: number) => void;
}

export interface PassInput {
  readonly boundary: number;
  read(chunk: number, into: Uint8Array): Promise<unknown>;
}

/** What a lease need not exchange with the coordinator. */
interface AtHand {
  readonly embedding?: Pick<InputEmbeddings, 'inputs'>;
  /** The activations before the first layer that runs. */
  readonly input?: PassInput;
  /** Takes the activations that leave the window. */
  readonly window?: PassWindow | undefined;
  readonly turn?: StageIo['turn'];
  readonly pagedSums?: StageIo['pagedSums'];
  readonly keepSums?: (
    of: Pick<SumsHeld, 'layer' | 'group' | 'leftOut'>,
    bytes: Uint8Array,
  ) => Promise<void>;
}

// The previous stage may take long over a chunk, or its machine may just have died.
const ASK_AGAIN_MS = 200;
// A small layer takes less time than a message about it.
const REPORT_MS = 500;
// Of the offered memory.
const REPEATED_SHARE = 1 / 16;
// Those of two leases, and of cancelled ones that have not ended yet.
const VARIANTS_MAX = 8;

export class Stage {
  readonly begun: BegunGroups;
  readonly model: MeasuredModel;
  readonly #ports: StagePorts;
  readonly #of: StageModel;
  readonly #kernels: ForwardKernels;
  readonly #runner: StageRunner;
  readonly #variants = new Map<number, { weights: Promise<StageWeights>; leases: number }>();
  /** The inputs of the head, by chunk, in a pass that repeats its text. */
  readonly #repeated = new Map<number, Uint8Array>();

  constructor(ports: StagePorts, of: StageModel) {
    const { model, tensors, index } = of.first;
    this.model = model;
    this.#ports = ports;
    this.#of = of;
    this.#kernels = guardMappedWeights(ports.openForward({ mayUseGpu: true }));
    const weights = Promise.resolve(this.#openWeights(of.first));
    this.#variants.set(index, { weights, leases: 0 });
    this.begun = new BegunGroups(of.run, model, ports);
    // Each window has a stage of its own, so sizing all layers here would take quadratic time.
    const sourceBytes = (layer: number): number =>
      weightBytes(model.layers[layer]?.weights ?? [], tensors);
    this.#runner = new StageRunner({
      ...ports,
      model,
      sourceBytes,
      threads: this.#kernels.threads,
      sizeScratch: this.#kernels.sizeScratch,
      runsOnGpu: this.#kernels.runsOnGpu,
    });
  }

  /** Does the slow part of `close` without blocking the event loop. Call it when no lease is running. */
  async unload(): Promise<void> {
    const unloading = this.#kernels.unload?.();
    // Unloading waits for layers that are still being prepared, so they are cancelled.
    this.#closeVariants();
    await unloading;
  }

  close(): void {
    this.#closeVariants();
    this.#kernels.close();
  }

  #closeVariants(): void {
    for (const index of [...this.#variants.keys()]) this.#closeVariant(index);
  }

  /** Runs a lease with the weights of its variant. Those of variants that no lease runs are closed. */
  async #compute(
    lease: StageLease & Pick<GroupTask, 'storedAt'>,
    io: Omit<StageIo, 'reached'>,
    signal: AbortSignal,
  ) {
    const { variant: index = 0 } = lease;
    for (const [other, { leases }] of this.#variants) {
      if (leases === 0 && other !== index) this.#closeVariant(other);
    }
    if (!this.#variants.has(index) && this.#variants.size >= VARIANTS_MAX)
      throw new Error('it is already running as many files as it can');
    const variant = this.#variants.get(index) ?? {
      weights: this.#of.open(lease).then((opened) => this.#openWeights(opened)),
      leases: 0,
    };
    this.#variants.set(index, variant);
    variant.leases++;
    try {
      const weights = await variant.weights.catch((error: unknown) => {
        this.#variants.delete(index);
        throw error;
      });
      const layer = lease.isCpuOnly
        ? (at: number) => weights.layer(at).then(runningOnCpu)
        : weights.layer;
      const task = { ...lease, collect: new Set(lease.collect), layer };
      const result = await this.begun.run(this.#runner, task, io, signal);
      return { ...result, detour: weights.variant.weights.detour };
    } finally {
      variant.leases--;
    }
  }

  #openWeights(variant: Variant): StageWeights {
    return new StageWeights(variant, this.#kernels, MAPPINGS_MAX, this.#ports.cacheBytes);
  }

  #closeVariant(index: number): void {
    this.#variants
      .get(index)
      ?.weights.then((weights) => weights.close())
      .catch(() => undefined);
    this.#variants.delete(index);
  }

  async run(work: Work<StageLease>, atHand: AtHand): Promise<void> {
    const { kept, kernels, sha256, network, clock } = this.#ports;
    const { run, group, leftOut, leavesState } = checkLease(work.request, this.model);
    let reportedMs = Number.NEGATIVE_INFINITY;
    const report = {
      kind: 'stage',
      passed: 0,
      sums: [] as Uint8Array[],
      bad: [],
      computeMs: 0,
      kept: 0,
      hasMostWeights: false as boolean,
    } satisfies StageReport;
    const [states, sums]: [KeptBlob[], KeptBlob[]] = [[], []];
    work.onCall = () => {
      const released = report.sums.length - sums.length;
      for (const blob of sums.splice(0, work.request.sumsStored - released))
        void kept.release(blob);
    };
    const io: Omit<StageIo, 'reached'> = {
      ...this.#reading(work, atHand),
      pagedSums: atHand.pagedSums,
      turn: atHand.turn,
      onLastWeights: () => {
        report.hasMostWeights = true;
        work.part(report);
      },
      passed: (chunks) => {
        report.passed += chunks;
        this.#of.onPassed?.(chunks);
        if (clock.now() - reportedMs < REPORT_MS) return;
        reportedMs = clock.now();
        work.part(report);
      },
      keepState: async (boundary, chunk, registers) => {
        if (!leavesState) return;
        const bytes = gather(registers);
        if (boundary === atHand.window?.to) return await atHand.window.writeOutput(chunk, bytes);
        const blob = { kind: 'state', run, boundary, chunk, bytes: bytes.length } as const;
        await kept.keep(blob, bytes);
        states.push(blob);
      },
      keepSums: async (layer, bytes) => {
        if (atHand.keepSums !== undefined) {
          await atHand.keepSums({ layer, group, leftOut }, bytes);
          report.kept++;
          return work.part(report);
        }
        const digest = sumsDigest(
          sha256,
          { layer, groups: groupSet([group]) },
          await kernels.sha256(bytes),
        );
        const blob = { kind: 'sums', run, digest, bytes: bytes.length } as const;
        await kept.keep(blob, bytes);
        sums.push(blob);
        report.sums.push(digest);
        network?.hint({ kind: 'sums-held', run, layer, group, leftOut, digest });
        work.part(report);
      },
    };
    try {
      const lease = { ...work.request, storedAt: atHand.window?.to };
      const result = await this.#compute(lease, io, work.signal);
      await work.answer({ ...report, ...result });
    } finally {
      for (const blob of [...states, ...sums.splice(0)]) await kept.release(blob);
    }
  }

  #reading(
    work: Work<StageLease>,
    { embedding, input }: AtHand,
  ): Pick<StageIo, 'readState' | 'readInputs'> {
    const { run } = this.#of;
    const { boundaries, layers, positions } = this.model;
    return {
      readState: async (boundary, chunk, into, signal) => {
        if (boundary === input?.boundary)
          return await readInto(into, (blob) => input.read(chunk, blob));
        const bytes = stateBytes(boundaries[boundary] ?? [], positions);
        await this.#fill(work, { kind: 'state', run, boundary, chunk, bytes }, into, signal);
      },
      readInputs: async (layer, chunk, into, signal) => {
        if (embedding) {
          const inputs = await embedding.inputs(layer, chunk);
          for (const [at, numbers] of inputs.entries()) into[at]?.set(numbers);
          return;
        }
        const { period } = work.request;
        // Other layers than the head take their inputs from embeddings, which differ between the repeats.
        const key = period && layer === layers.length - 1 ? chunk % period : undefined;
        const known = this.#repeated.get(key ?? -1);
        if (known !== undefined) return scatter(known, into);
        const bytes = stateBytes(layers[layer]?.inputs ?? [], positions);
        await this.#fill(work, { kind: 'layer-inputs', run, layer, chunk, bytes }, into, signal);
        const hasSpace =
          (this.#repeated.size + 1) * bytes <= REPEATED_SHARE * this.#ports.memoryBytes;
        if (key !== undefined && hasSpace) this.#repeated.set(key, gather(into).slice());
      },
    };
  }

  /** Fills the registers; returns only once the blob arrives or the signal aborts. */
  async #fill(
    work: Work<StageLease>,
    blob: StateBlob | LayerInputsBlob,
    into: readonly Float32Array[],
    signal: AbortSignal,
  ): Promise<void> {
    const { network, kept, clock } = this.#ports;
    await readInto(into, async (bytes) => {
      for (;;) {
        signal.throwIfAborted();
        const sources = blob.kind === 'state' ? work.request.inputs : [];
        const isOwn = blob.kind === 'state' && sources.includes(network?.self ?? LOCAL_PEER);
        const own = isOwn && (await kept.read(blob, 0, blob.bytes));
        if (own) return bytes.set(own);
        if (await this.#pull(sources, work.caller, blob, bytes, signal)) return;
        await new Promise<void>((resolve) => clock.after(ASK_AGAIN_MS, resolve));
      }
    });
  }

  /** False if the activations are not ready yet, or their worker is gone and the schedule will name another. */
  async #pull(
    sources: readonly PeerId[],
    coordinator: PeerId,
    blob: StateBlob | LayerInputsBlob,
    into: Uint8Array,
    signal: AbortSignal,
  ): Promise<boolean> {
    const { network } = this.#ports;
    if (network === undefined || sources.join() === network.self) return false;
    const isConnected = (id: PeerId): boolean => network.peers().some(({ peer }) => peer === id);
    // If this machine cannot reach the sources, the coordinator passes the blob on.
    const asked = (sources.some(isConnected) ? sources : [coordinator]).filter(isConnected);
    const pulled = network.pull(asked, blob, into, { signal }).then(() => true);
    return await pulled.catch(() => false);
  }
}

/** Validates a lease: the model must have these layers and allow these boundaries. */
function checkLease(lease: StageLease, { layers, boundaries }: MeasuredModel): StageLease {
  const { from, to, chunks, collect } = lease;
  const isStage =
    from < to && to <= layers.length && boundaries[from] && (boundaries[to] || !lease.leavesState);
  const isInside = collect.every((layer) => layer >= from && layer < to);
  if (isStage && isInside && chunks.length > 0) return lease;
  throw new Error('the lease does not name a valid stage of the model');
}

// A worker has a file for each piece, and Linux allows a process 65,530 mappings.
const MAPPINGS_MAX = 16_384;

// Each window of a pass opens its weights again.
const ropeAngles = new WeakMap<MeasuredModel, readonly RopeAngles[]>();

/**
 * Holds a stage's layers in memory, ready to run. Weights stay mapped: the OS evicts pages that are not needed. Layers
 * beyond the limits are mapped for each slice, which costs little beside reading so many weights from the disk.
 */
export class StageWeights {
  readonly variant: Variant;
  readonly #kernels: ForwardKernels;
  readonly #angles: readonly RopeAngles[];
  readonly #closing = new AbortController();
  readonly #prepared = new Map<number, Promise<PreparedLayer>>();
  /** How many more files may stay mapped. */
  #mappings: number;
  /** How many more bytes the page cache holds. Mapping a layer starts to read it, which would evict the earlier ones. */
  #cacheBytes: number;
  /** The OS cannot evict computed weights, so only one layer with such weights is held. */
  #computed: { readonly index: number; readonly layer: PreparedLayer } | undefined;

  constructor(variant: Variant, kernels: ForwardKernels, mappings: number, cacheBytes: number) {
    const { forward, model } = variant;
    this.#mappings = mappings;
    this.#cacheBytes = cacheBytes;
    this.variant = variant;
    this.#kernels = kernels;
    this.#angles =
      ropeAngles.get(model) ?? forward.tables.map((table) => ropeAnglesOf(table, model.positions));
    ropeAngles.set(model, this.#angles);
  }

  /**
   * The layer, mapped once; after a failure the next call tries again. No lease can cancel it: if one
   * ends while its weights arrive, another of the same stage usually follows.
   */
  readonly layer = (index: number): Promise<PreparedLayer> => {
    const known = this.#prepared.get(index);
    if (known !== undefined) return known;
    const preparing = this.#prepare(index, this.#closing.signal);
    this.#prepared.set(index, preparing);
    preparing.catch(() => this.#prepared.delete(index));
    return preparing;
  };

  close(): void {
    this.#closing.abort();
    for (const preparing of this.#prepared.values()) {
      preparing.then((layer) => layer.close()).catch(() => undefined);
    }
    this.#prepared.clear();
    this.#computed?.layer.close();
    this.variant.weights.close?.();
  }

  async #prepare(index: number, signal: AbortSignal): Promise<PreparedLayer> {
    const { model, tensors, fileDigests, weights } = this.variant;
    const layer = model.layers[index];
    assert(layer !== undefined, `there is no layer ${index} to prepare`);
    const sources = weightSources(layer.weights, tensors, fileDigests);
    const pieces = await weights.locate(index, sources, signal);
    const placed = layer.weights.map((weight, at) => ({ weight, pieces: pieces[at] ?? [] }));
    const map = () => this.#kernels.prepareLayer(layer, placed, this.#angles, signal);
    const paths = pieces.flat().flatMap((piece) => ('path' in piece ? piece.path : []));
    const isComputed = paths.length < pieces.flat().length;
    if (!isComputed) this.#mappings -= new Set(paths).size;
    const isCached = this.#cacheBytes >= 0;
    this.#cacheBytes -= sourceBytesOf(sources);
    if (!isComputed && this.#mappings >= 0 && isCached) return await map();
    const { threads, sizeScratch } = this.#kernels;
    return {
      scratchBytes: (chunks, positions) => sizeScratch(layer, { chunks, positions, threads }),
      run: async (...job) => {
        if (isComputed) return await (await this.#load(index, map)).run(...job);
        const mapped = await map();
        return await mapped.run(...job).finally(() => mapped.close());
      },
      close: () => undefined,
    };
  }

  /** The slices of a micro-batch pass a layer one after the other, so they share its computed weights. */
  async #load(index: number, prepare: () => Promise<PreparedLayer>): Promise<PreparedLayer> {
    if (this.#computed?.index === index) return this.#computed.layer;
    this.#computed?.layer.close();
    this.#computed = undefined;
    const layer = await prepare();
    if (this.#closing.signal.aborted) layer.close();
    this.#computed = { index, layer };
    return layer;
  }
}
