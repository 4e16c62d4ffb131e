/**
 * Measure coordinator: carries out one measurement: feeds events to Measurement, performs its effects.
 *
 *   model + chunks ──▶ Measurement.step ──▶ leases ──▶ LocalStage here, MeasureWorkers elsewhere
 *                                                    ──▶ sums ──▶ SumsStore ──▶ sums of all layers
 *
 * core/schedule/measurement.ts decides which machine runs what. Gossip and messages announce the same sums:
 * the first announcement is pulled, and stored sums are not pulled again.
 */

import { FaultError } from '../../../proto/fault.ts';
import type { PeerId, StageAnswer } from '../../../proto/peer-messages.ts';
import { GROUP_CHUNKS, groupSizes } from '../../core/calibration/chunks.ts';
import type { Sha256 } from '../../core/ids/unit-id.ts';
import { groupSet } from '../../core/importance/group-set.ts';
import type { MeasuredModel } from '../../core/models/measured-model.ts';
import { Measurement } from '../../core/schedule/measurement.ts';
import type {
  MeasurementEffect,
  MeasurementEvent,
  MeasuringPeer,
} from '../../core/schedule/measurement-events.ts';
import type { LayerCost, Stage } from '../../core/schedule/stages.ts';
import type { Clock, ConnectedPeer, Kernels } from '../../ports.ts';
import { every } from '../shared/every.ts';
import { faultOf, runFaults } from '../shared/faults.ts';
import { LOCAL_PEER } from '../shared/offers.ts';
import { TaskGroup } from '../shared/task-group.ts';
import { FarLinks } from './far-links.ts';
import type { KeptStates } from './kept-states.ts';
import { type LocalLease, LocalStage, type LocalStageParts } from './local-stage.ts';
import { measureFaults } from './measure-faults.ts';
import { type MeasureShare, MeasureWorkers, type MeasureWorkersParts } from './measure-workers.ts';
import { noticeOf } from './peer-notices.ts';
import { stateBytes } from './stage-io.ts';
import { SumsIntake } from './sums-intake.ts';
import type { SumsStore } from './sums-store.ts';

export interface MeasureCoordinatorParts {
  readonly model: MeasuredModel;
  readonly costs: readonly LayerCost[];
  readonly replicas: number;
  /** The most chunks of a wave; 0 leaves it to each machine. */
  readonly waveChunks: number;
  /** Chunks to measure; `addGroups` can add more. */
  readonly chunks: number;
  readonly store: SumsStore;
  readonly states: KeptStates | undefined;
  readonly local: Omit<LocalStageParts, 'intake' | 'passed' | 'self' | 'states' | 'network'>;
  /** How fast this machine multiplies; 0 leaves all layers to others. */
  readonly localSpeed: number;
  readonly wire:
    | Omit<
        MeasureWorkersParts,
        | 'onJoined'
        | 'onLeft'
        | 'onAnswer'
        | 'onSums'
        | 'onPassed'
        | 'onFailure'
        | 'states'
        | 'clock'
      >
    | undefined;
  readonly clock: Clock;
  readonly kernels: Pick<Kernels, 'sha256'>;
  readonly sha256: Sha256;
  readonly onNotice: (text: string) => void;
  readonly onPassed: (steps: number) => void;
  /** Called with the steps that an earlier process has measured. */
  readonly onStored: (steps: number) => void;
  readonly onStages: (stages: readonly { from: number; to: number; names: string[] }[]) => void;
}

const TICK_MS = 1000;

interface GivenLease {
  readonly peer: PeerId;
  readonly group: number;
}

export class MeasureCoordinator {
  readonly #parts: MeasureCoordinatorParts;
  readonly #measurement: Measurement;
  readonly #workers: MeasureWorkers | undefined;
  readonly #local: LocalStage;
  readonly #busy = new TaskGroup((error) => this.#fail(error));
  readonly #given = new Map<number, GivenLease>();
  readonly #intake: SumsIntake;
  readonly #links = new FarLinks();
  readonly #declines = new Map<PeerId, string>();
  /** Peers that cannot download their weights themselves. */
  readonly #detours = new Set<PeerId>();
  #isClosed = false;
  readonly #groups: number[];
  /** Peers that are connected at the beginning, until the schedule hears of all of them at once. */
  #opening: MeasuringPeer[] | undefined = [];
  #isFinished = false;
  #isStopped = false;
  #isStuck = false;
  #failure: unknown;
  #end: () => void = () => undefined;
  /** Chunks that were left out, by number. */
  readonly leftOut = new Set<number>();
  /** Bytes of states that leases have pulled from other machines. */
  stateBytes = 0;

  constructor(parts: MeasureCoordinatorParts) {
    this.#parts = parts;
    this.#groups = groupSizes(parts.chunks);
    this.#measurement = new Measurement({
      layers: parts.costs,
      mayCut: (boundary) => parts.model.cuts[boundary] !== undefined,
      replicas: parts.replicas,
      groups: this.#groups,
      positions: parts.model.positions,
    });
    this.#workers = this.#makeWorkers();
    const { wire } = parts;
    this.#intake = new SumsIntake({
      ...parts,
      network: wire?.network,
      run: parts.local.run,
      leftOutOf: (group) => (group < this.#groups.length ? this.#leftOutOf(group) : undefined),
      onStored: (layer, group, leftOut) => {
        const excluded = leftOut.map((chunk) => chunk % GROUP_CHUNKS);
        this.#feed({ kind: 'sums-stored', layer, group, excluded });
      },
      onKept: (peer, digest) => this.#workers?.keptSums(peer, [digest]),
      onPulled: (peer, bytes) => {
        const share = this.#workers?.share(peer);
        if (share !== undefined) share.sumsBytes += bytes;
      },
    });
    this.#local = new LocalStage({
      ...parts.local,
      network: wire?.network,
      states: parts.states,
      self: wire?.network.self ?? LOCAL_PEER,
      intake: this.#intake,
      passed: (chunks) => parts.onPassed(chunks),
    });
  }

  /** What each peer has done. */
  shares(): MeasureShare[] {
    return this.#workers?.shares() ?? [];
  }

  /** The layers whose weights each peer has got. */
  get holds(): ReadonlyMap<PeerId, ReadonlySet<number>> {
    return this.#measurement.holds;
  }

  /** Resolves when the sums of every layer and group are stored. */
  async run(drain: AbortSignal): Promise<void> {
    await this.#measureAll(drain, async () => {
      const { store } = this.#parts;
      // Chunks that an earlier process found bad stay out: sums that contain them do not count.
      for (const { group, leftOut } of store.list()) await this.#void(group, leftOut);
      for (const { layer, group, leftOut } of store.list()) {
        const excluded = leftOut.map((chunk) => chunk % GROUP_CHUNKS);
        this.#feed({ kind: 'sums-stored', layer, group, excluded });
        this.#parts.onStored(this.#groups[group] ?? 0);
      }
      this.#workers?.start();
      this.#join();
    });
  }

  /** Measures more groups, as `run` does. */
  async addGroups(chunks: number, drain: AbortSignal): Promise<void> {
    await this.#measureAll(drain, async () => {
      const groups = groupSizes(chunks);
      this.#groups.push(...groups);
      this.#isFinished = false;
      this.#feed({ kind: 'more-groups', groups });
    });
  }

  /** Resolves when the work that `begin` starts has ended. */
  async #measureAll(drain: AbortSignal, begin: () => Promise<void>): Promise<void> {
    // What runs ends when this is closed: begun-groups.ts knows how far it was.
    const onDrain = (): void => {
      this.#isStopped = true;
      this.#end();
    };
    drain.addEventListener('abort', onDrain, { once: true });
    const stopTicking = this.#keepTicking();
    try {
      await begin();
      // The abort may have come before the listener.
      if (drain.aborted) onDrain();
      await this.#untilOver();
    } finally {
      stopTicking();
      drain.removeEventListener('abort', onDrain);
    }
  }

  /** Ends the measurement, whose results are worthless. */
  fail(error: unknown): void {
    this.#fail(error);
  }

  /** Runs `work`, and meanwhile tells other machines that their weights are still needed. */
  async during<Result>(work: Promise<Result>): Promise<Result> {
    const stopTicking = this.#keepTicking();
    try {
      return await work;
    } finally {
      stopTicking();
    }
  }

  /** The sums of every layer in order, one at a time, since together they are large. */
  async *sums(): AsyncGenerator<Uint8Array> {
    for (const layer of this.#parts.model.layers.keys()) yield await this.sumsOf(layer);
  }

  /** The sums of a complete layer. */
  sumsOf(layer: number): Promise<Uint8Array> {
    // A group without any chunk left has no sums.
    const measured = this.#groups.flatMap((chunks, group) =>
      this.#leftOutOf(group).length < chunks ? [group] : [],
    );
    return this.#parts.store.sums(layer, groupSet(measured));
  }

  /** @param ended as MeasureWorkers.stop */
  async close(ended: { readonly sealed: boolean } | undefined): Promise<void> {
    this.#isClosed = true;
    this.#intake.close();
    this.#local.cancelAll();
    this.#workers?.stop(ended);
    await this.#busy.ended();
    await this.#parts.states?.releaseAll();
  }

  async #untilOver(): Promise<void> {
    await new Promise<void>((resolve) => {
      this.#end = resolve;
      if (this.#isFinished || this.#isStopped || this.#failure !== undefined) resolve();
    });
    if (this.#failure !== undefined) throw this.#failure;
    if (this.#isFinished) return;
    throw new FaultError(runFaults.interrupted, { why: 'not all layers were measured' });
  }

  #makeWorkers(): MeasureWorkers | undefined {
    const { wire, states, clock, onPassed } = this.#parts;
    if (wire === undefined) return undefined;
    return new MeasureWorkers({
      ...wire,
      states,
      clock,
      onPassed,
      onJoined: (peer) => {
        const offered = { ...offerOf(peer), link: this.#links.joined(peer) };
        if (this.#opening !== undefined) this.#opening.push(offered);
        else this.#feed({ kind: 'peers-joined', peers: [offered] });
      },
      onLeft: (peer) => this.#feed({ kind: 'peer-left', peer }),
      onFailure: (error) => this.#fail(error),
      onAnswer: (from, answer) => this.#answered(from, answer),
      onSums: (from, sums) => {
        for (const held of sums) this.#busy.add(this.#intake.take(from, held));
      },
    });
  }

  #join(): void {
    const others = this.#opening ?? [];
    this.#opening = undefined;
    const local: MeasuringPeer = {
      peer: LOCAL_PEER,
      speed: this.#parts.localSpeed,
      roomBytes: Number.MAX_SAFE_INTEGER,
      isLocal: true,
    };
    this.#feed({ kind: 'peers-joined', peers: [local, ...others] });
  }

  #keepTicking(): () => void {
    return every(this.#parts.clock, TICK_MS, () => {
      this.#workers?.tick();
      for (const each of this.#links.changed()) this.#feed({ kind: 'link-measured', ...each });
      this.#feed({ kind: 'tick' });
    });
  }

  #feed(event: MeasurementEvent): void {
    if (this.#failure !== undefined) return;
    const effects = this.#measurement.step(event, this.#parts.clock.now());
    for (const effect of effects) this.#perform(effect);
  }

  #perform(effect: MeasurementEffect): void {
    switch (effect.kind) {
      case 'placed':
        this.#parts.onStages(effect.stages.map((stage) => this.#named(stage)));
        break;
      case 'stuck':
        this.#tellStuck(effect);
        break;
      case 'slow':
      case 'broken':
      case 'far':
        this.#notice(effect.peer, noticeOf(effect));
        break;
      case 'lease':
        this.#lease(effect);
        break;
      case 'inputs': {
        const inputs = this.#names(effect.inputs.map(({ peer }) => peer));
        if (effect.peer === LOCAL_PEER) this.#local.inputs(effect.lease, inputs);
        else this.#workers?.inputs(effect.peer, effect.lease, inputs);
        break;
      }
      case 'cancel':
        if (effect.peer === LOCAL_PEER) this.#local.cancel(effect.lease);
        else this.#workers?.end(effect.peer, effect.lease);
        break;
      case 'release':
        if (effect.peer !== LOCAL_PEER) this.#workers?.release(effect.peer, effect.lease);
        else this.#busy.add(this.#parts.states?.release(effect.lease) ?? Promise.resolve());
        break;
      case 'finished':
        this.#isFinished = true;
        this.#end();
        break;
    }
  }

  #named({ from, to, peers }: Stage): { from: number; to: number; names: string[] } {
    const names = peers.map((peer) => this.#workers?.share(peer)?.name ?? LOCAL_PEER);
    return { from, to, names };
  }

  #tellStuck({ from, to, sourceBytes }: { from: number; to: number; sourceBytes: number }): void {
    const why = `layers ${from} to ${to - 1} have ${sourceBytes} bytes of weights`;
    // A machine with more room may come later; until then the measurement waits.
    if (!this.#isStuck) this.#parts.onNotice(`${measureFaults.noStage.what}: ${why}`);
    this.#isStuck = true;
  }

  /** Peer ids as other machines know them, with this machine's own id. */
  #names(peers: readonly PeerId[]): PeerId[] {
    const self = this.#parts.wire?.network.self ?? LOCAL_PEER;
    return peers.map((peer) => (peer === LOCAL_PEER ? self : peer));
  }

  #lease(effect: Extract<MeasurementEffect, { kind: 'lease' }>): void {
    const { lease, peer, group, from, to, collect, leavesState, excluded } = effect;
    this.#given.set(lease, { peer, group });
    const first = group * GROUP_CHUNKS;
    const leftOut = excluded.map((at) => first + at);
    const all = Array.from({ length: this.#groups[group] ?? 0 }, (_, at) => first + at);
    const chunks = all.filter((chunk) => !leftOut.includes(chunk));
    const named = this.#names(effect.inputs.map((input) => input.peer));
    const { cuts, positions } = this.#parts.model;
    const crosses = effect.inputs.some((input) => input.peer !== peer);
    if (crosses) this.stateBytes += chunks.length * stateBytes(cuts[from] ?? [], positions);
    if (peer === LOCAL_PEER) {
      const { waveChunks } = this.#parts;
      const range = { lease, group, leftOut, from, to, chunks };
      const task = { ...range, leavesState, waveChunks, inputs: named };
      this.#busy.add(this.#runLocal({ ...task, collect: new Set(collect) }));
      return;
    }
    const { wire } = this.#parts;
    if (wire === undefined) return;
    this.#workers?.lease(peer, {
      ...{ kind: 'stage-lease', run: wire.run, lease, from, to, group, chunks, leftOut, collect },
      inputs: from === 0 ? [wire.network.self] : named,
      leavesState,
      waveChunks: this.#parts.waveChunks,
      description: wire.descriptionDigest,
      descriptionBytes: wire.description.length,
    });
  }

  async #runLocal(lease: LocalLease): Promise<void> {
    const result = await this.#local.run(lease);
    if (result === undefined) return;
    const { bad, computeMs } = result;
    if (bad.length > 0) await this.#void(lease.group, bad);
    else this.#feed({ kind: 'stage-done', peer: LOCAL_PEER, lease: lease.lease, computeMs });
  }

  #leftOutOf(group: number): number[] {
    return this.#measurement.excluded(group).map((at) => group * GROUP_CHUNKS + at);
  }

  #answered(from: PeerId, answer: StageAnswer): void {
    const given = this.#given.get(answer.lease);
    this.#workers?.end(from, answer.lease);
    if (given === undefined || given.peer !== from) return;
    if (answer.detour !== undefined) this.#noticeDetour(from, answer.detour);
    if (answer.fault !== undefined) {
      this.#fail(faultOf(answer.fault));
    } else if (answer.declined !== undefined) {
      this.#noticeDeclined(from, answer.declined);
      this.#feed({ kind: 'declined', peer: from, lease: answer.lease });
    } else if (answer.bad.length > 0) {
      this.#busy.add(this.#void(given.group, answer.bad));
    } else {
      const { lease, computeMs } = answer;
      this.#feed({ kind: 'stage-done', peer: from, lease, computeMs });
    }
  }

  #noticeDeclined(peer: PeerId, why: string): void {
    if (this.#declines.get(peer) === why) return;
    this.#declines.set(peer, why);
    this.#notice(peer, `gets no layers at the moment: ${why}`);
  }

  #notice(peer: PeerId, what: string): void {
    this.#parts.onNotice(`${this.#workers?.share(peer)?.name ?? peer} ${what}`);
  }

  #noticeDetour(peer: PeerId, why: string): void {
    if (this.#detours.has(peer)) return;
    this.#detours.add(peer);
    this.#notice(peer, `receives its part of the source from this machine: ${why}`);
  }

  /** Leaves chunks out of every layer: their group is measured again without them. */
  async #void(group: number, bad: readonly number[]): Promise<void> {
    const first = group * GROUP_CHUNKS;
    const chunks = bad.map((chunk) => chunk - first).filter((at) => at >= 0 && at < GROUP_CHUNKS);
    const news = chunks.filter((at) => !this.#measurement.excluded(group).includes(at));
    if (news.length === 0) return;
    for (const at of news) this.leftOut.add(first + at);
    const names = news.map((at) => first + at).join(', ');
    this.#parts.onNotice(`chunk ${names} gives numbers that are not finite and is left out`);
    if (this.leftOut.size >= this.#groups.reduce((sum, size) => sum + size, 0)) {
      throw new FaultError(measureFaults.nothingLeft);
    }
    this.#feed({ kind: 'bad-chunks', group, chunks: news });
    await this.#parts.store.drop(group, this.#leftOutOf(group));
  }

  #fail(error: unknown): void {
    if (this.#failure !== undefined || this.#isClosed) return;
    this.#failure = error;
    this.#local.cancelAll();
    this.#end();
  }
}

function offerOf({ peer, hello }: ConnectedPeer): MeasuringPeer {
  const { multiplicationsPerSecond: speed, diskBytes: roomBytes } = hello;
  return { peer, speed, roomBytes, isLocal: false };
}
