/**
 * Feeds events to Measurement and performs its effects.
 *
 *   model + chunks ──▶ Measurement.step ──▶ calls to machines ──▶ stage.ts ──▶ sums-intake.ts ──▶ SumsStore
 *
 * core/schedule/measurement.ts decides which machine runs what.
 */

import { FaultError } from '../../../proto/fault.ts';
import { RefusedError } from '../../../proto/peer/peer-faults.ts';
import type {
  PeerId,
  StageLease,
  StageReport,
  StateBlob,
} from '../../../proto/peer/peer-messages.ts';
import { GROUP_CHUNKS, groupSizes } from '../../core/calibration/chunks.ts';
import { groupSet } from '../../core/importance/group-set.ts';
import type { Snapshot } from '../../core/overview/snapshot.ts';
import { stateBytes } from '../../core/schedule/layer-costs.ts';
import type { Measurement } from '../../core/schedule/measurement.ts';
import type {
  ActivationInput,
  LeaseEffect,
  MeasurementEffect,
  MeasurementEvent,
} from '../../core/schedule/measurement-events.ts';
import { hasLayerResults } from '../../core/score/passes.ts';
import { assert } from '../../util/assert.ts';
import { Deferred } from '../../util/deferred.ts';
import { TaskGroup } from '../../util/task-group.ts';
import type { Guests } from '../guests/offloading.ts';
import { runFaults } from '../shared/faults.ts';
import { every } from '../shared/interval.ts';
import { introduce } from '../shared/introduce.ts';
import { type Machine, Machines, type Share } from '../shared/machines.ts';
import { LOCAL_PEER } from '../shared/offers.ts';
import type { Watched } from '../shared/watch.ts';
import { HeldSums } from './held-sums.ts';
import { measureBlobs } from './measure-blobs.ts';
import { measureFaults } from './measure-faults.ts';
import { FarLinks } from './measure-links.ts';
import { OffloadedGroups } from './offloaded-groups.ts';
import { type OwnStage, openOwnStage, runOwnLease } from './own-stage.ts';
import { type Given, PassLeases } from './pass-leases.ts';
import { measureSnapshot, ScheduleReporter } from './pass-reports.ts';
import {
  layerRange,
  type MeasureContext,
  type MeasurePorts,
  type Measuring,
} from './prepare-measure.ts';
import { SumsIntake, type SumsOf } from './sums-intake.ts';
import { storeOutput } from './window-output.ts';

const TICK_MS = 1000;
// Chunks × layers that a machine has run, and the bytes of the sums that it has sent.
const COUNTS = { steps: 0, sumsBytes: 0 };
export type MeasureShare = Share & typeof COUNTS;

export class MeasureCoordinator {
  readonly #of: Measuring;
  readonly #ports: MeasurePorts & Watched;
  readonly #context: MeasureContext;
  readonly #measurement: Measurement;
  readonly #blobs: ReturnType<typeof measureBlobs> | undefined;
  readonly #intake: SumsIntake;
  readonly #offloaded: OffloadedGroups | undefined;
  readonly #held: HeldSums | undefined;
  readonly #leases: PassLeases;
  readonly #snapshot: Snapshot;
  readonly #reporter: ScheduleReporter;
  readonly #busy = new TaskGroup((error) => this.stop.abort(error));
  readonly #given = new Map<number, Given>();
  readonly #links = new FarLinks();
  readonly #groups: number[];
  #finished: Deferred<void> | undefined;
  /** Deletions in progress; each may reveal that other groups have lost their sums too. */
  #voiding = 0;
  /** Set when a bad chunk has ended the pass, which is then never resumed. */
  #isAbandoned = false;
  readonly own: OwnStage;
  readonly machines: Machines<StageLease, typeof COUNTS>;
  /** Ends the measurement with a failure. */
  readonly stop = new AbortController();
  /** Chunks that were left out, by number. */
  readonly leftOut = new Set<number>();
  /** Bytes of activations that leases have pulled from other machines. */
  stateBytes = 0;

  constructor(of: Measuring, ports: MeasurePorts, context: MeasureContext, guests?: Guests) {
    const { run } = of;
    const { network } = ports;
    const { homes } = context;
    const leases = new PassLeases(of, homes, ports.sha256);
    this.#of = of;
    this.#ports = ports;
    this.#context = context;
    this.#leases = leases;
    this.#groups = leases.groups;
    this.#measurement = leases.measurement;
    const sums = {
      ...{ ...of, ports },
      leftOutOf: (at: number) =>
        at < this.#groups.length ? this.#leases.leftOutOf(at) : undefined,
      onPulled: (peer: PeerId, bytes: number) => {
        this.machines.share(peer).sumsBytes += bytes;
      },
    };
    this.#intake = new SumsIntake({
      ...sums,
      onMade: (...made) => this.#offloaded?.onMemberResult(...made),
      onStored: (stored) => this.#stored(stored),
      isComplete: (group) => this.#measurement.progressOf(group).isComplete,
    });
    this.#held =
      network && leases.hasGram
        ? new HeldSums({
            ...{ ...sums, network, lease: leases.whole(0), keepers: leases.keepers },
            onLost: (layer, group) => this.#feed({ kind: 'sums-lost', layer, group }),
            onFailed: (peer, why) =>
              this.#notice(
                `${this.machines.share(peer).name} cannot deliver its sums, so its layers are measured again: ${why}`,
              ),
          })
        : undefined;
    this.own = openOwnStage(of, ports, homes.processor);
    const { embedding, input, kept } = this.own;
    const served = {
      of,
      homes,
      leases,
      embedding,
      input,
      kept,
      clock: ports.clock,
      stop: this.stop,
    };
    this.#blobs =
      network && measureBlobs({ ...served, network, sourcesFor: this.#sourcesFor.bind(this) });
    this.machines = new Machines<StageLease, typeof COUNTS>({
      cluster: network && { network, run },
      expelled: homes.provenance.expelled,
      own: (work) => runOwnLease(work, this.own, of, this.#keepOwnSums.bind(this)),
      blobs: this.#blobs,
      counts: COUNTS,
      stop: this.stop,
      onJoined: (all) => this.#busy.add(this.#join(all)),
      onLeft: (peer) => {
        this.#feed({ kind: 'peer-left', peer });
        this.#held?.lose(peer);
      },
      onNotice: (text) => this.#notice(text),
    });
    this.#snapshot = measureSnapshot(of, leases, this.machines);
    this.#reporter = new ScheduleReporter({
      of,
      isCluster: network !== undefined,
      nameOf: (peer) => this.machines.share(peer).name,
      report: (event) => context.report(event),
      onNotice: (text) => this.#notice(text),
    });
    this.#offloaded =
      guests &&
      new OffloadedGroups({
        ...{ ...guests, of, ports, progress: context.progress, stop: this.stop },
        ...{ measurement: this.#measurement, groups: this.#groups, leases, blobs: this.#blobs },
        store: (...sums) => this.#intake.put(...sums),
        onOffloaded: (groups) => this.#feed({ kind: 'groups-lent', groups }),
      });
  }

  /** Resolves when the sums of every layer and group are stored. */
  async run(): Promise<void> {
    const { store, model, window, leftOut = [] } = this.#of;
    const { from, to } = layerRange(this.#of);
    for (const chunk of leftOut) this.#exclude(Math.floor(chunk / GROUP_CHUNKS), [chunk]);
    // Chunks that an earlier process found bad stay out: sums that contain them do not count.
    for (const sums of store.list()) await this.#void(sums.group, sums.leftOut);
    for (const sums of store.list().filter(({ layer }) => from <= layer && layer < to)) {
      this.#stored(sums);
      const layers = hasLayerResults(model) ? 1 : model.layers.length;
      this.#context.progress.addEarlier(layers * (this.#groups[sums.group] ?? 0));
    }
    for (const group of to < model.layers.length ? this.#groups.keys() : []) {
      const chunks = this.#leases.whole(group).chunks.filter((chunk) => !this.leftOut.has(chunk));
      if (chunks.every((chunk) => window?.hasOutput(chunk))) this.#outputStored(group);
    }
    this.machines.start();
    this.#offloaded?.start();
    this.#ports.watch?.show(this.#snapshot);
    await this.#untilFinished();
  }

  /** Measures more groups, as `run` does. */
  async addGroups(chunks: number): Promise<void> {
    const groups = groupSizes(chunks);
    this.#groups.push(...groups);
    this.#feed({ kind: 'more-groups', groups });
    await this.#untilFinished();
  }

  /** The sums of a complete layer. */
  async sumsOf(layer: number): Promise<Uint8Array> {
    if (this.#of.paged) return await this.#of.paged.total(layer);
    // A group with no chunks left has no sums.
    const measured = this.#groups.flatMap((chunks, group) =>
      this.#leases.leftOutOf(group).length < chunks ? [group] : [],
    );
    return await this.#of.store.sums(layer, groupSet(measured));
  }

  /** Stops running leases; group-checkpoints.ts has their progress. @param isSealed as Machines.stop */
  async close(isSealed: boolean | undefined): Promise<void> {
    this.#ports.watch?.hide(this.#snapshot);
    this.stop.abort();
    this.machines.stop(this.#isAbandoned || isSealed);
    await this.#offloaded?.stop(isSealed);
    await this.#busy.ended();
    await this.own.close();
    const { holds, paces } = this.#measurement;
    const { model } = this.#of;
    const isLast = layerRange(this.#of).to >= model.layers.length;
    for (const [peer, layers] of holds) {
      const pace = isLast ? paces.factor(peer) : paces.factorAfterWindow(peer, model.positions);
      this.#context.homes.learn(peer, layers, pace);
    }
  }

  async #untilFinished(): Promise<void> {
    const { clock, network } = this.#ports;
    const stopTicking = every(clock, TICK_MS, () => {
      for (const each of this.#links.changed()) this.#feed({ kind: 'link-measured', ...each });
      this.#feed({ kind: 'tick' });
    });
    const stopListening = network?.listen({
      hint: (from, sums) => {
        const gone = sums.run === this.#of.run && this.machines.here.get(from)?.gone;
        if (gone)
          this.#busy.add(this.#intake.take(from, sums, sums.digest, AbortSignal.any([gone])));
      },
    });
    this.#finished = new Deferred(AbortSignal.any([this.#context.drain, this.stop.signal]));
    if (this.#isFinished) this.#finished.resolve();
    await this.#finished.promise.catch(() => undefined);
    stopTicking();
    stopListening?.();
    if (this.#isFinished) await this.#offloaded?.check();
    this.stop.signal.throwIfAborted();
    if (this.#isFinished) return;
    throw new FaultError(runFaults.interrupted, { why: 'not all layers were measured' });
  }

  get #isFinished(): boolean {
    return this.#measurement.missing === 0 && this.#voiding === 0 && this.#held?.isEmpty !== false;
  }

  /** The schedule first learns which sums the machines have kept. */
  async #join(all: readonly Machine<StageLease>[]): Promise<void> {
    const held = this.#held;
    const workers = all.filter(({ connected }) => connected !== undefined);
    if (held !== undefined) await Promise.all(workers.map((each) => this.#findKept(each, held)));
    const here = all.filter(({ gone }) => !gone.aborted);
    for (const { connected } of here) if (connected) this.#links.joined(connected);
    const { homes } = this.#context;
    const peers = here.map(({ connected }) => homes.offerOf(connected));
    this.#feed({ kind: 'peers-joined', peers });
  }

  async #findKept(machine: Machine<StageLease>, held: HeldSums): Promise<void> {
    const { from, to } = layerRange(this.#of);
    const found = (await held.find(machine)).filter(({ layer }) => from <= layer && layer < to);
    if (found.length > 0) this.#context.homes.provenance.notePass(machine.peer);
    for (const { group, leftOut } of found) await this.#void(group, leftOut);
    for (const sums of machine.gone.aborted ? [] : found) {
      if (this.#measurement.progressOf(sums.group).hasStored(sums.layer)) continue;
      // Its link may only have been down, and the steps counted already.
      if (this.machines.share(machine.peer).leases === 0)
        this.#context.progress.addEarlier(this.#groups[sums.group] ?? 0);
      this.#kept(machine, sums);
    }
  }

  #feed(event: MeasurementEvent): void {
    if (this.stop.signal.aborted) return;
    for (const effect of this.#measurement.step(event, this.#ports.clock.now()))
      this.#perform(effect);
    if (this.#isFinished) this.#finished?.resolve();
  }

  #perform(effect: MeasurementEffect): void {
    const given = 'lease' in effect ? this.#given.get(effect.lease) : undefined;
    switch (effect.kind) {
      case 'lease':
        this.#busy.add(this.#lease(effect));
        break;
      case 'inputs':
        if (given) given.request.inputs = this.#introduce(effect.peer, effect.inputs);
        given?.machine.amend(given.request);
        break;
      case 'cancel':
      case 'release':
        given?.release();
        break;
      case 'finished':
        break;
      default:
        this.#reporter.report(effect);
    }
  }

  async #lease(effect: LeaseEffect): Promise<void> {
    const { lease, peer } = effect;
    const machine = this.machines.here.get(peer);
    assert(machine !== undefined, 'the schedule knows who is here');
    const [request, cancel] = [this.#requestOf(effect), new AbortController()];
    const signal = AbortSignal.any([cancel.signal, machine.gone]);
    const release = (): void => cancel.abort();
    const given: Given = { machine, request, signal, release, passed: 0, kept: 0, sums: [] };
    this.#given.set(lease, given);
    this.#blobs?.allow(request);
    this.machines.share(peer).leases++;
    this.#context.homes.provenance.notePass(peer);
    try {
      const { connected } = machine;
      const built = this.#of.variants[request.variant ?? 0]?.built;
      const ready = connected ? built : (this.#context.homes.awaitSpace(request) ?? built);
      if (ready) await ready.then(() => signal.throwIfAborted());
      if (connected && !this.#of.chains && !request.outputs?.ids.length) {
        this.#blobs?.hashAhead(request);
        given.endTurn = await this.#context.homes.sending.wait(connected, request, signal);
      }
      await machine.call(request, {
        signal,
        onPart: (report) => this.#reported(given, report),
        use: (report) => this.#answered(effect, given, report),
      });
    } catch (error) {
      if (signal.aborted) return;
      this.machines.refused(peer, 'gets no layers at the moment', error);
      this.#feed({ kind: 'declined', peer, lease });
    } finally {
      cancel.abort();
      given.endTurn?.();
      this.#given.delete(lease);
    }
  }

  #requestOf(effect: LeaseEffect): StageLease {
    const { peer, from, inputs } = effect;
    const { boundaries, positions } = this.#of.model;
    const lease = this.#leases.of(effect);
    if (inputs.some((input) => input.peer !== peer)) {
      this.stateBytes += lease.chunks.length * stateBytes(boundaries[from] ?? [], positions);
    }
    return { ...lease, inputs: this.#introduce(peer, inputs) };
  }

  /** Introduces a machine to those that hold its input activations. @returns their ids as it knows them */
  #introduce(to: PeerId, inputs: readonly ActivationInput[]): PeerId[] {
    const { network } = this.#ports;
    for (const { peer } of inputs) if (network) introduce(network, to, peer);
    return inputs.map(({ peer }) => (peer === LOCAL_PEER ? (network?.self ?? peer) : peer));
  }

  #sourcesFor(peer: PeerId, { boundary, chunk }: StateBlob): readonly PeerId[] {
    const given = [...this.#given.values()].findLast(
      ({ machine, request }) =>
        machine.peer === peer && request.from === boundary && request.chunks.includes(chunk),
    );
    return given?.request.inputs ?? [];
  }

  #reported(given: Given, { passed, sums, kept = 0, hasMostWeights }: StageReport): void {
    const { machine, request } = given;
    if (hasMostWeights) given.endTurn?.();
    const steps = Math.max(0, passed - given.passed);
    given.passed += steps;
    this.machines.share(given.machine.peer).steps += steps;
    this.#context.progress.add(steps);
    this.#context.homes.provenance.notePassWork(machine.peer, steps * this.#of.model.positions);
    const layers = request.keepsSums ? request.collect.slice(given.kept, kept) : [];
    given.kept += layers.length;
    for (const layer of layers) this.#kept(machine, { ...request, layer });
    for (const digest of sums.slice(given.sums.length, given.request.collect.length)) {
      const pulled = this.#pullSums(given, digest);
      given.sums.push(pulled);
      this.#busy.add(pulled);
    }
  }

  async #pullSums({ machine, request, signal, sums }: Given, digest: Uint8Array): Promise<void> {
    const of = { ...request, layer: request.collect[sums.length] ?? 0 };
    const taken = this.#intake.take(machine.peer, of, digest, AbortSignal.any([signal]));
    const [isStored] = await Promise.all([taken, sums.at(-1)]);
    if (signal.aborted) return;
    request.sumsStored++;
    if (isStored) machine.amend(request);
    // The schedule counts on these sums until their machine leaves.
    else if (machine.connected) this.machines.join(machine.connected);
  }

  /** Resolves when the lease's sums are stored, and nobody needs its activations. */
  async #answered(effect: LeaseEffect, given: Given, report: StageReport): Promise<void> {
    const { lease, storesOutput } = effect;
    const {
      machine: { peer, connected },
      request,
      signal,
    } = given;
    signal.throwIfAborted();
    this.#reported(given, report);
    this.machines.detour(peer, report.detour);
    // With new bad chunks the schedule cancels the lease.
    if (report.bad.length > 0) this.#busy.add(this.#void(request.group, report.bad));
    const reported = report.sums.length + given.kept;
    if (report.bad.length > 0 || (connected && reported < request.collect.length)) {
      throw new RefusedError('it has not measured all layers');
    }
    const released = new Deferred<void>(signal);
    given.release = released.resolve;
    if (storesOutput || !request.leavesState) released.resolve();
    const computeMs = this.#leases.isTimed ? report.computeMs : 0;
    this.#feed({ kind: 'stage-done', peer, lease, computeMs });
    await Promise.all([...given.sums, released.promise, storesOutput && this.#storeOutput(given)]);
  }

  async #storeOutput({ machine, request, signal }: Given): Promise<void> {
    const parts = { ...this.#ports, of: this.#of };
    if (await storeOutput(machine.peer, request, parts, signal)) this.#outputStored(request.group);
    // The schedule counts on these activations until their machine leaves.
    else if (machine.connected && !signal.aborted) this.machines.join(machine.connected);
  }

  #outputStored(group: number): void {
    this.#feed({ kind: 'output-stored', group, excluded: this.#measurement.excluded(group) });
  }

  async #keepOwnSums(sums: SumsOf, bytes: Uint8Array): Promise<void> {
    const { paged } = this.#of;
    if (paged === undefined) return await this.#intake.store(sums, bytes);
    if (sums.group === this.#groups.length - 1) paged.addLast(sums.layer, bytes);
    else await paged.add(sums.layer, bytes);
    this.#stored(sums);
  }

  #kept(machine: Machine<StageLease>, sums: SumsOf): void {
    if (sums.leftOut.join() !== this.#leases.leftOutOf(sums.group).join()) return;
    this.#held?.add(machine, sums);
    this.#stored(sums);
  }

  #stored({ layer, group, leftOut }: SumsOf): void {
    const excluded = leftOut.map((chunk) => chunk % GROUP_CHUNKS);
    this.#feed({ kind: 'sums-stored', layer, group, excluded });
    this.#collectIfDone(layer);
  }

  #collectIfDone(layer: number): void {
    if (!this.#held?.has(layer) || !this.#measurement.isLayerDone(layer)) return;
    this.#busy.add(this.#held.collect(layer).then(() => this.#feed({ kind: 'tick' })));
  }

  #notice(text: string): void {
    if (!this.stop.signal.aborted) this.#context.report({ type: 'notice', text });
  }

  #exclude(group: number, chunks: readonly number[]): void {
    for (const chunk of chunks) this.leftOut.add(chunk);
    this.#feed({ kind: 'bad-chunks', group, chunks: chunks.map((chunk) => chunk % GROUP_CHUNKS) });
  }

  /** Leaves chunks out of every layer: their group is recomputed without them. */
  async #void(group: number, bad: readonly number[]): Promise<void> {
    const news = bad.filter(
      (at) => Math.floor(at / GROUP_CHUNKS) === group && !this.leftOut.has(at),
    );
    if (news.length === 0) return;
    if (this.#of.badChunks !== undefined) {
      this.#isAbandoned = true;
      throw this.#of.badChunks(news);
    }
    this.#notice(`chunk ${news.join(', ')} produces NaN or infinity and is left out`);
    if (this.leftOut.size + news.length >= this.#groups.reduce((sum, size) => sum + size, 0)) {
      throw new FaultError(measureFaults.nothingLeft);
    }
    this.#voiding++;
    this.#exclude(group, news);
    const dropped = await this.#of.store.drop(group, this.#leases.leftOutOf(group));
    for (const { layer, groups } of dropped) {
      for (const other of groups.filter((each) => each !== group))
        this.#feed({ kind: 'sums-lost', layer, group: other });
    }
    // If the group has no chunks left, layers may have been waiting only for it.
    for (const layer of this.#of.model.layers.keys()) this.#collectIfDone(layer);
    this.#voiding--;
    this.#feed({ kind: 'tick' });
  }
}
