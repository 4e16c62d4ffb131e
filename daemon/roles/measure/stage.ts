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
import type { ModelTensor } from '../../core/models/family.ts';
import type { MeasuredModel } from '../../core/models/forward/measured-model.ts';
import { ropeAnglesOf } from '../../core/models/forward/rope-angles.ts';
import type { Forward, Layer } from '../../core/models/forward.ts';
import { sourceBytesOf, type WeightSource, weightSources } from '../../core/plan/layer-source.ts';
import type {
  Clock,
  ForwardKernels,
  Links,
  PreparedLayer,
  RopeAngles,
  WeightPiece,
  Work,
} from '../../ports/index.ts';
import { assert } from '../../util/assert.ts';
import { LOCAL_PEER } from '../shared/offers.ts';
import type { BlobStore, KeptBlob } from './blob-store.ts';
import { BegunGroups, type BegunPorts } from './group-checkpoints.ts';
import type { InputEmbeddings } from './input-embeddings.ts';
import { bytesOfNumbers, gather, scatter, stateBytes } from './stage-io.ts';
import { type StageIo, StageRunner } from './stage-runner.ts';

export interface StagePorts extends BegunPorts {
  /** Undefined if this machine measures alone. */
  readonly network: Links | undefined;
  readonly clock: Clock;
  readonly kept: BlobStore;
  readonly openForward: () => ForwardKernels;
  /** Memory for micro-batches, scratch and sums. */
  readonly memoryBytes: number;
  /** Bytes of weights that memory holds besides. */
  readonly cacheBytes: number;
}

interface StageModel extends Pick<StageWeightsParts, 'tensors' | 'fileDigests'> {
  readonly run: RunId;
  readonly forward: Forward;
  readonly model: MeasuredModel;
  /** With the reason, if they do not come from the hub that the lease names. */
  readonly weights: Pick<StageWeightsParts, 'locate'> & { readonly detour?: string };
  readonly onPassed?: (steps: number) => void;
}

/** What the coordinator's machine has locally; other machines pull the former and serve the latter. */
export interface AtHand {
  readonly front: InputEmbeddings;
  readonly storeSums: (
    of: Pick<SumsHeld, 'layer' | 'group' | 'leftOut'>,
    bytes: Uint8Array,
  ) => Promise<void>;
}

// The previous stage may take long over a chunk, or its machine may just have died.
const ASK_AGAIN_MS = 200;

export class Stage {
  readonly begun: BegunGroups;
  readonly close: () => void;
  readonly #ports: StagePorts;
  readonly #of: StageModel;
  readonly #runner: StageRunner;

  constructor(ports: StagePorts, of: StageModel) {
    const { model, tensors, fileDigests } = of;
    const { layers, positions } = model;
    const angles = of.forward.tables.map((table) => ropeAnglesOf(table, positions));
    const sizes = layers.map(({ weights }) =>
      sourceBytesOf(weightSources(weights, tensors, fileDigests)),
    );
    const [kernels, locate] = [ports.openForward(), of.weights.locate.bind(of.weights)];
    const weights = new StageWeights({ layers, tensors, fileDigests, angles, kernels, locate });
    this.#ports = ports;
    this.#of = of;
    this.begun = new BegunGroups(of.run, model, ports);
    this.#runner = new StageRunner({
      ...ports,
      model,
      layer: (index) => weights.layer(index),
      sourceBytes: (layer) => sizes[layer] ?? 0,
    });
    this.close = () => {
      weights.close();
      kernels.close();
    };
  }

  async run(work: Work<StageLease>, atHand?: AtHand): Promise<void> {
    const { kept, kernels, sha256, network } = this.#ports;
    const { run, group, leftOut, leavesState, collect } = checkLease(work.request, this.#of.model);
    const report = {
      kind: 'stage',
      passed: 0,
      sums: [] as Uint8Array[],
      bad: [],
      computeMs: 0,
    } satisfies StageReport;
    const [states, sums]: [KeptBlob[], KeptBlob[]] = [[], []];
    work.onCall = () => {
      const released = report.sums.length - sums.length;
      for (const blob of sums.splice(0, work.request.sumsStored - released))
        void kept.release(blob);
    };
    const io: Omit<StageIo, 'reached'> = {
      ...this.#reading(work, atHand?.front),
      passed: (chunks) => {
        report.passed += chunks;
        this.#of.onPassed?.(chunks);
        work.part(report);
      },
      keepState: async (boundary, chunk, registers) => {
        if (!leavesState) return;
        const bytes = gather(registers);
        const blob = { kind: 'state', run, boundary, chunk, bytes: bytes.length } as const;
        await kept.keep(blob, bytes);
        states.push(blob);
      },
      keepSums: async (layer, bytes) => {
        if (atHand !== undefined) return await atHand.storeSums({ layer, group, leftOut }, bytes);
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
      const task = { ...work.request, collect: new Set(collect) };
      const result = await this.begun.run(this.#runner, task, io, work.signal);
      await work.answer({ ...report, ...result, detour: this.#of.weights.detour });
    } finally {
      for (const blob of [...states, ...sums.splice(0)]) await kept.release(blob);
    }
  }

  #reading(
    work: Work<StageLease>,
    front?: InputEmbeddings,
  ): Pick<StageIo, 'readState' | 'readInputs'> {
    const { run, model } = this.#of;
    const { boundaries, layers, positions } = model;
    return {
      readState: async (boundary, chunk, into, signal) => {
        if (boundary === 0 && front) return scatter(gather(await front.state(chunk)), into);
        const bytes = stateBytes(boundaries[boundary] ?? [], positions);
        await this.#fill(work, { kind: 'state', run, boundary, chunk, bytes }, into, signal);
      },
      readInputs: async (layer, chunk, into, signal) => {
        if (front) return scatter(gather(await front.inputs(layer, chunk)), into);
        const bytes = stateBytes(layers[layer]?.inputs ?? [], positions);
        await this.#fill(work, { kind: 'layer-inputs', run, layer, chunk, bytes }, into, signal);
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
    const bytes =
      into.length === 1 && into[0] ? bytesOfNumbers(into[0]) : new Uint8Array(blob.bytes);
    for (;;) {
      signal.throwIfAborted();
      const sources = blob.kind === 'state' ? work.request.inputs : [];
      const isOwn = blob.kind === 'state' && sources.includes(network?.self ?? LOCAL_PEER);
      const own = isOwn && (await kept.read(blob, 0, blob.bytes));
      if (own) return scatter(own, into);
      if (await this.#pull(sources, work.caller, blob, bytes, signal)) break;
      await new Promise<void>((resolve) => clock.after(ASK_AGAIN_MS, resolve));
    }
    if (into.length > 1) scatter(bytes, into);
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

// Holds a stage's layers in memory, ready to run. Weights stay mapped: the OS evicts pages that are not needed.

interface StageWeightsParts {
  /** Every measured layer, the head included if it is measured. */
  readonly layers: readonly Layer[];
  readonly tensors: ReadonlyMap<string, ModelTensor>;
  readonly fileDigests: ReadonlyMap<string, string>;
  readonly angles: readonly RopeAngles[];
  readonly kernels: ForwardKernels;
  /** Resolves with the locations of one layer's weights, once they are on this machine's disk. */
  readonly locate: (
    layer: number,
    sources: readonly WeightSource[],
    signal: AbortSignal,
  ) => Promise<readonly (readonly WeightPiece[])[]>;
}

class StageWeights {
  readonly #parts: StageWeightsParts;
  readonly #closing = new AbortController();
  readonly #prepared = new Map<number, Promise<PreparedLayer>>();

  constructor(parts: StageWeightsParts) {
    this.#parts = parts;
  }

  /**
   * The layer, mapped once; after a failure the next call tries again. No lease can cancel it: if one
   * ends while its weights arrive, another of the same stage usually follows.
   */
  layer(index: number): Promise<PreparedLayer> {
    const known = this.#prepared.get(index);
    if (known !== undefined) return known;
    const preparing = this.#prepare(index, this.#closing.signal);
    this.#prepared.set(index, preparing);
    preparing.catch(() => this.#prepared.delete(index));
    return preparing;
  }

  close(): void {
    this.#closing.abort();
    for (const preparing of this.#prepared.values()) {
      preparing.then((layer) => layer.close()).catch(() => undefined);
    }
    this.#prepared.clear();
  }

  async #prepare(index: number, signal: AbortSignal): Promise<PreparedLayer> {
    const { layers, tensors, fileDigests, angles, kernels, locate } = this.#parts;
    const layer = layers[index];
    assert(layer !== undefined, `there is no layer ${index} to prepare`);
    const sources = weightSources(layer.weights, tensors, fileDigests);
    const pieces = await locate(index, sources, signal);
    const placed = layer.weights.map((weight, at) => ({ weight, pieces: pieces[at] ?? [] }));
    return await kernels.prepareLayer(layer, placed, angles, signal);
  }
}
