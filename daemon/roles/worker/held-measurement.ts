/**
 * Held measurement: this machine's part in a measurement of another machine.
 *
 *   stage lease ──▶ description ──▶ weights ──▶ states, wave by wave ──▶ sums, announced until pulled
 *
 * Everything here can be lost: the coordinator leases it again. Read next: stage-runner.ts (the
 * work), kept-states.ts and kept-sums.ts (the results), stage-holder.ts (the messages).
 */

import { FaultError, reasonOf } from '../../../proto/fault.ts';
import { mostOf } from '../../../proto/peer-codec.ts';
import type {
  BlobName,
  HeldSums,
  PeerId,
  RunId,
  StageAnswer,
  StageLease,
} from '../../../proto/peer-messages.ts';
import { hex } from '../../core/ids/unit-id.ts';
import { decodeDescription } from '../../core/models/description.ts';
import { forwardOf, tensorsOf } from '../../core/models/families.ts';
import type { MeasuredModel } from '../../core/models/measured-model.ts';
import { measuredModel } from '../../core/models/measured-model.ts';
import { rotationsOf } from '../../core/models/rotation.ts';
import { sourceBytesOf, weightSources } from '../../core/plan/layer-source.ts';
import type { Clock, ForwardKernels, Network } from '../../ports.ts';
import { BegunGroups } from '../measure/begun-groups.ts';
import { KeptStates } from '../measure/kept-states.ts';
import { leaseIo } from '../measure/lease-io.ts';
import { measureFaults } from '../measure/measure-faults.ts';
import { type StageIo, StageRunner } from '../measure/stage-runner.ts';
import { StageWeights, type StageWeightsParts } from '../measure/stage-weights.ts';
import type { OriginPieces } from '../proof/origin-pieces.ts';
import { TaskGroup } from '../shared/task-group.ts';
import { RESEND_MS, Unacked } from '../shared/unacked.ts';
import { FetchedWeights } from './fetched-weights.ts';
import { KeptSums } from './kept-sums.ts';
import { PulledWeights } from './pulled-weights.ts';
import type { PiecePorts } from './source-pieces.ts';

export interface MeasurePorts extends PiecePorts {
  readonly network: Network;
  readonly clock: Clock;
  readonly openForward: () => ForwardKernels;
  /** Downloads from hubs; undefined if this machine does not. */
  readonly origins?: OriginPieces | undefined;
  /** Memory for waves, scratch and sums. */
  readonly memoryBytes: number;
  /** Bytes of weights that memory holds besides. */
  readonly cacheBytes: number;
}

interface HeldStage {
  lease: StageLease;
  readonly stop: AbortController;
}

interface OpenModel {
  readonly kernels: ForwardKernels;
  readonly model: MeasuredModel;
  readonly weights: StageWeights;
  readonly runner: StageRunner;
  readonly begun: BegunGroups;
}

// Often enough for a smooth progress bar.
const WORKING_MS = 300;
const SUMS_IN_A_MESSAGE = 64;
// Later messages about older leases do not matter.
const ENDED_MAX = 4096;

export class HeldMeasurement {
  readonly run: RunId;
  readonly coordinator: PeerId;
  readonly #begun: number;
  readonly #ports: MeasurePorts;
  readonly #leases = new Map<number, HeldStage>();
  readonly #answers: Unacked<StageAnswer>;
  /** Ended leases. If one ran again, its end would also delete the states that it has left. */
  readonly #ended = new Set<number>();
  readonly #states: KeptStates;
  readonly #sums: KeptSums;
  readonly #ending = new AbortController();
  /** Never fails: every failure becomes the answer of its lease. */
  readonly #busy = new TaskGroup(() => undefined);
  #model: Promise<OpenModel> | undefined;
  /** Needed if the weights come from a hub. */
  #fetched: FetchedWeights | undefined;
  #passed = 0;
  #workingMs = 0;
  /** A new process of the coordinator hears what was passed before its time. */
  #isAskedAnew = false;

  /** @param begun see StageWorking */
  constructor(run: RunId, coordinator: PeerId, begun: number, ports: MeasurePorts) {
    this.run = run;
    this.coordinator = coordinator;
    this.#begun = begun;
    this.#ports = ports;
    this.#states = new KeptStates(run, ports);
    this.#sums = new KeptSums(run, ports);
    const { network, clock } = ports;
    this.#answers = new Unacked(clock, (answer) => network.send(coordinator, answer));
  }

  get leases(): number {
    return this.#leases.size;
  }

  /** Chunks × layers that it has measured. */
  get passed(): number {
    return this.#passed;
  }

  /** A repeated lease may name other sources for its states. */
  take(lease: StageLease): void {
    const known = this.#leases.get(lease.lease);
    if (known !== undefined) {
      known.lease = lease;
      this.#answers.sendAgain(lease.lease);
      return;
    }
    if (this.#ended.has(lease.lease)) return;
    const held = { lease, stop: new AbortController() };
    this.#leases.set(lease.lease, held);
    this.#busy.add(this.#runLease(held));
  }

  /** Forgets acknowledged answers, and leases that are no longer needed. */
  forget(leases: readonly number[]): void {
    for (const lease of leases) {
      this.#ended.add(lease);
      const held = this.#leases.get(lease);
      if (held === undefined) continue;
      this.#leases.delete(lease);
      held.stop.abort();
      // The states of a finished lease stay until they are released; those of an unfinished one go now.
      if (!this.#answers.contents.has(lease)) this.release([lease]);
      this.#answers.ack(lease);
    }
    for (const oldest of this.#ended) {
      if (this.#ended.size <= ENDED_MAX) break;
      this.#ended.delete(oldest);
    }
  }

  release(leases: readonly number[]): void {
    for (const lease of leases) this.#states.release(lease).catch(() => undefined);
  }

  keptSums(digests: readonly Uint8Array[]): void {
    this.#sums.release(digests).catch(() => undefined);
  }

  /** Reports the running leases, and resends what the coordinator has not acknowledged. */
  heartbeat(silentMs = RESEND_MS): void {
    const { network } = this.#ports;
    this.#sendWorking();
    this.#answers.resend(silentMs);
    const sums = this.#sums.held;
    for (let at = 0; at < sums.length; at += SUMS_IN_A_MESSAGE) {
      const some = sums.slice(at, at + SUMS_IN_A_MESSAGE);
      network.send(this.coordinator, { kind: 'sums-held', run: this.run, sums: some });
    }
  }

  /** Reports the leases that run or have left states here, and their progress. */
  #sendWorking(): void {
    const { network, clock } = this.#ports;
    this.#workingMs = clock.now();
    const running = [...this.#leases.keys()].filter((id) => !this.#answers.contents.has(id));
    const leases = new Set([...running, ...this.#states.leases]);
    if (leases.size === 0 && !this.#isAskedAnew) return;
    this.#isAskedAnew = false;
    const said = [...leases].slice(0, mostOf('StageWorking', 'leases'));
    const counts = { passed: this.#passed, begun: this.#begun };
    const { run } = this;
    network.send(this.coordinator, { kind: 'stage-working', run, leases: said, ...counts });
  }

  /** Resends everything that a new connection may have missed. */
  sendAll(): void {
    this.#isAskedAnew = true;
    this.heartbeat(0);
  }

  async read(
    blob: BlobName,
    place: { readonly total: number; readonly offset: number; readonly bytes: number },
  ): Promise<Uint8Array | undefined> {
    if (blob.kind === 'state') return await this.#states.read(blob.boundary, blob.chunk, place);
    if (blob.kind === 'sums') return await this.#sums.read(blob.digest, place);
    if (blob.kind !== 'layer-leaves') return undefined;
    // The leaves of weights that this machine has downloaded from a hub.
    const leaves = this.#fetched?.leaves(blob.layer);
    const { total, offset, bytes } = place;
    return leaves?.length === total ? leaves.subarray(offset, offset + bytes) : undefined;
  }

  /** Ends running leases; the source bytes stay in the store. */
  async end(): Promise<void> {
    this.#ending.abort();
    this.forget([...this.#leases.keys()]);
    // Running leases may still store states and sums.
    await this.#busy.ended();
    await this.#model?.then(closeModel).catch(() => undefined);
    await this.#states.releaseAll().catch(() => undefined);
    await this.#sums.release(this.#sums.held.map(({ digest }) => digest)).catch(() => undefined);
  }

  async #runLease(held: HeldStage): Promise<void> {
    const { lease, stop } = held;
    let result: Omit<StageAnswer, 'kind' | 'run' | 'lease'>;
    try {
      const { model, runner, begun } = await this.#open(lease);
      checkLease(lease, model);
      const task = { ...lease, collect: new Set(lease.collect) };
      result = await begun.run(runner, task, this.#io(held, model), stop.signal);
      // So the progress is complete before the answer.
      this.#sendWorking();
      const detour = this.#fetched?.detour;
      if (detour !== undefined) result = { ...result, detour };
    } catch (error) {
      result = { bad: [], computeMs: 0, ...refusalOf(error) };
    }
    const { lease: id } = lease;
    if (this.#leases.get(id) !== held) return;
    this.#answers.send(id, { kind: 'stage-answer', run: this.run, lease: id, ...result });
  }

  /** Opens the model once for all leases; after a failure the next lease tries again. */
  #open(lease: StageLease): Promise<OpenModel> {
    if (this.#model !== undefined) return this.#model;
    const opening = this.#openModel(lease, this.#ending.signal);
    this.#model = opening;
    opening.catch(() => {
      this.#model = undefined;
    });
    return opening;
  }

  async #openModel(lease: StageLease, signal: AbortSignal): Promise<OpenModel> {
    const { network, kernels, clock, openForward, memoryBytes, cacheBytes } = this.#ports;
    const { run, description: digest, descriptionBytes: bytes } = lease;
    const described = new Uint8Array(bytes);
    const blob = { kind: 'description', run, digest, bytes } as const;
    await network.pull([this.coordinator], blob, described, { signal });
    if (hex(await kernels.sha256(described)) !== hex(digest)) {
      throw new Error('the description does not match its digest');
    }
    const { checkpoint, fileDigests, positions, head } = decodeDescription(described);
    const pass = forwardOf(checkpoint);
    const model = measuredModel(pass, positions, head);
    const tensors = new Map(tensorsOf(checkpoint).map((tensor) => [tensor.name, tensor]));
    const locate = this.#locator(lease);
    const forward = openForward();
    const weights = new StageWeights({
      layers: model.layers,
      tensors,
      fileDigests,
      angles: pass.tables.map((table) => rotationsOf(table, positions)),
      kernels: forward,
      locate,
    });
    const sizes = model.layers.map((layer) =>
      sourceBytesOf(weightSources(layer.weights, tensors, fileDigests)),
    );
    const runner = new StageRunner({
      model,
      clock,
      layer: (index) => weights.layer(index),
      memoryBytes,
      cacheBytes,
      sourceBytes: (layer) => sizes[layer] ?? 0,
    });
    const begun = new BegunGroups(run, model, this.#ports);
    return { kernels: forward, model, weights, runner, begun };
  }

  /** Fetches weights from the hub that the lease names, else from the coordinator. */
  #locator({ origin }: StageLease): StageWeightsParts['locate'] {
    const { run, coordinator } = this;
    if (origin === undefined) {
      const pulled = new PulledWeights({ ...this.#ports, run, sources: [coordinator] });
      return (...wanted) => pulled.locate(...wanted);
    }
    const { origins } = this.#ports;
    if (origins === undefined) throw new Error('this machine fetches nothing from hubs');
    const fetched = new FetchedWeights({ ...this.#ports, run, origin, origins, coordinator });
    this.#fetched = fetched;
    return (...wanted) => fetched.locate(...wanted);
  }

  #io(held: HeldStage, model: MeasuredModel): Omit<StageIo, 'reached'> {
    const { network, clock } = this.#ports;
    const { run, coordinator: front } = this;
    const own = { run, network, clock, front, states: this.#states, self: network.self };
    return {
      ...leaseIo(own, model, () => held.lease),
      passed: (chunks) => {
        this.#passed += chunks;
        if (this.#ports.clock.now() - this.#workingMs >= WORKING_MS) this.#sendWorking();
      },
      keepSums: async (layer, bytes) => {
        const { group, leftOut } = held.lease;
        this.#announce(await this.#sums.keep(layer, group, leftOut, bytes));
      },
    };
  }

  /** Announces the sums by gossip, which may be lost; the heartbeat repeats it. */
  #announce(sums: HeldSums): void {
    this.#ports.network.hint({ kind: 'sums-held', run: this.run, sums: [sums] });
  }
}

function closeModel({ weights, kernels }: OpenModel): void {
  weights.close();
  kernels.close();
}

/** Checks the claims of a lease: layers that the model has, and cuts that it allows. */
function checkLease({ from, to, chunks, collect }: StageLease, model: MeasuredModel): void {
  const isStage = from < to && to <= model.layers.length && model.cuts[from] !== undefined;
  const isInside = collect.every((layer) => layer >= from && layer < to);
  if (!isStage || model.cuts[to] === undefined || !isInside || chunks.length === 0) {
    throw new Error('the lease is for no stage of the model');
  }
}

/** A fault of the source is the same everywhere; after any other error another machine may succeed. */
function refusalOf(error: unknown): Pick<StageAnswer, 'fault' | 'declined'> {
  if (error instanceof FaultError && error.toMessage().code.startsWith('QD-52')) {
    return { fault: error.toMessage() };
  }
  const why = reasonOf(error);
  return { declined: why === '' ? measureFaults.weightsMissing.what : why };
}
