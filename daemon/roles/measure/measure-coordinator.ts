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
import { sourceBytesOf } from '../../core/plan/layer-source.ts';
import { Measurement } from '../../core/schedule/measurement.ts';
import type {
  ActivationInput,
  MeasurementEffect,
  MeasurementEvent,
  MeasuringPeer,
} from '../../core/schedule/measurement-events.ts';
import type { ConnectedPeer, LinkSpeed } from '../../ports/index.ts';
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
import { layerCosts } from './layer-costs.ts';
import { measureBlobs } from './measure-blobs.ts';
import { measureFaults } from './measure-faults.ts';
import { measureSnapshot } from './measure-snapshot.ts';
import { OffloadedGroups } from './offloaded-groups.ts';
import { type OwnStage, openOwnStage } from './own-stage.ts';
import type { MeasureContext, MeasurePorts, Measuring } from './prepare-measure.ts';
import { stateBytes } from './stage-io.ts';
import { SumsIntake, type SumsOf } from './sums-intake.ts';

const TICK_MS = 1000;
// Chunks × layers that a machine has run, and the bytes of the sums that it has sent.
const COUNTS = { steps: 0, sumsBytes: 0 };
export type MeasureShare = Share & typeof COUNTS;

/** A call that is open. */
interface Given {
  readonly machine: Machine<StageLease>;
  readonly request: { -readonly [Key in keyof StageLease]: StageLease[Key] };
  readonly signal: AbortSignal;
  /** The schedule no longer needs the lease: cancels it, or releases it if it has already answered. */
  release: () => void;
  passed: number;
  /** The sums that were reported so far: each resolves when it and those before it are stored. */
  readonly sums: Promise<void>[];
}

export class MeasureCoordinator {
  readonly #of: Measuring;
  readonly #ports: MeasurePorts & Watched;
  readonly #context: MeasureContext;
  readonly #measurement: Measurement;
  readonly #blobs: ReturnType<typeof measureBlobs> | undefined;
  readonly #intake: SumsIntake;
  readonly #offloaded: OffloadedGroups | undefined;
  readonly #description: Uint8Array;
  readonly #busy = new TaskGroup((error) => this.stop.abort(error));
  readonly #given = new Map<number, Given>();
  readonly #links = new FarLinks();
  readonly #groups: number[];
  #finished: Deferred<void> | undefined;
  #isStuck = false;
  readonly own: OwnStage;
  readonly machines: Machines<StageLease, typeof COUNTS>;
  /** Ends the measurement with a failure. */
  readonly stop = new AbortController();
  /** Chunks that were left out, by number. */
  readonly leftOut = new Set<number>();
  /** Bytes of activations that leases have pulled from other machines. */
  stateBytes = 0;

  constructor(of: Measuring, ports: MeasurePorts, context: MeasureContext, guests?: Guests) {
    const { model, run } = of;
    const { network } = ports;
    this.#of = of;
    this.#ports = ports;
    this.#context = context;
    this.#description = ports.sha256(of.description);
    this.#groups = groupSizes(of.calibration.chunks.length);
    this.#measurement = new Measurement({
      layers: layerCosts(model, of.weights.map(sourceBytesOf)),
      mayCut: (boundary) => model.boundaries[boundary] !== undefined,
      replicas: of.options.replicas,
      groups: this.#groups,
      positions: model.positions,
    });
    this.#intake = new SumsIntake({
      ...of,
      ports,
      leftOutOf: (group) => (group < this.#groups.length ? this.#leftOutOf(group) : undefined),
      onMade: (...sums) => this.#offloaded?.onMemberResult(...sums),
      onStored: (sums) => this.#stored(sums),
      onPulled: (peer, bytes) => {
        this.machines.share(peer).sumsBytes += bytes;
      },
    });
    this.own = openOwnStage(of, ports);
    const { stage, front, kept } = this.own;
    const sourcesFor = this.#sourcesFor.bind(this);
    this.#blobs =
      network && measureBlobs({ ...of, network, front, kept, stop: this.stop, sourcesFor });
    this.machines = new Machines<StageLease, typeof COUNTS>({
      cluster: network && { network, run },
      own: (work) =>
        stage.run(work, { front, storeSums: (...sums) => this.#intake.store(...sums) }),
      blobs: this.#blobs,
      counts: COUNTS,
      onJoined: (all) => this.#feed({ kind: 'peers-joined', peers: all.map(this.#offerOf, this) }),
      onLeft: (peer) => this.#feed({ kind: 'peer-left', peer }),
      onNotice: (text) => this.#notice(text),
    });
    this.#offloaded =
      guests &&
      new OffloadedGroups({
        ...{ ...guests, of, ports, progress: context.progress, stop: this.stop },
        ...{ measurement: this.#measurement, groups: this.#groups, blobs: this.#blobs },
        store: (...sums) => this.#intake.put(...sums),
        onOffloaded: (groups) => this.#feed({ kind: 'groups-lent', groups }),
      });
  }

  /** The layers whose weights each peer has got. */
  get holds(): ReadonlyMap<PeerId, ReadonlySet<number>> {
    return this.#measurement.holds;
  }

  /** Resolves when the sums of every layer and group are stored. */
  async run(): Promise<void> {
    const { store } = this.#of;
    // Chunks that an earlier process found bad stay out: sums that contain them do not count.
    for (const { group, leftOut } of store.list()) await this.#void(group, leftOut);
    for (const sums of store.list()) {
      this.#stored(sums);
      this.#context.progress.addEarlier(this.#groups[sums.group] ?? 0);
    }
    this.machines.start();
    this.#offloaded?.start();
    this.#ports.watch?.show(
      measureSnapshot(this.#of, this.#groups, this.#measurement, this.machines),
    );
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
  sumsOf(layer: number): Promise<Uint8Array> {
    // A group with no chunks left has no sums.
    const measured = this.#groups.flatMap((chunks, group) =>
      this.#leftOutOf(group).length < chunks ? [group] : [],
    );
    return this.#of.store.sums(layer, groupSet(measured));
  }

  /** Stops running leases; group-checkpoints.ts has their progress. @param isSealed as Machines.stop */
  async close(isSealed: boolean | undefined): Promise<void> {
    this.#ports.watch?.show(undefined);
    this.stop.abort();
    this.machines.stop(isSealed);
    await this.#offloaded?.stop(isSealed);
    await this.#busy.ended();
    this.own.close();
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
    if (this.#measurement.missing === 0) this.#finished.resolve();
    await this.#finished.promise.catch(() => undefined);
    stopTicking();
    stopListening?.();
    if (this.#measurement.missing === 0) await this.#offloaded?.check();
    this.stop.signal.throwIfAborted();
    if (this.#measurement.missing === 0) return;
    throw new FaultError(runFaults.interrupted, { why: 'not all layers were measured' });
  }

  #offerOf({ peer, connected }: Machine<StageLease>): MeasuringPeer {
    const { multiplicationsPerSecond: speed } = connected?.hello ?? this.#ports.offer;
    const spaceBytes = connected?.hello.diskBytes ?? Number.MAX_SAFE_INTEGER;
    const link = connected && this.#links.joined(connected);
    return { peer, speed, spaceBytes, link, isLocal: connected === undefined };
  }

  #feed(event: MeasurementEvent): void {
    if (this.stop.signal.aborted) return;
    for (const effect of this.#measurement.step(event, this.#ports.clock.now()))
      this.#perform(effect);
  }

  #perform(effect: MeasurementEffect): void {
    const nameOf = (peer: PeerId): string => this.machines.share(peer).name;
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
        this.#finished?.resolve();
        break;
      case 'placed': {
        const stages = effect.stages.map(({ from, to, peers }) => ({
          from,
          to,
          names: peers.map(nameOf),
        }));
        if (this.#ports.network !== undefined) this.#context.report({ type: 'layers', stages });
        break;
      }
      case 'stuck': {
        const why = `layers ${effect.from} to ${effect.to - 1} have ${effect.sourceBytes} bytes of weights`;
        // A machine with more space may come later; until then the measurement waits.
        if (!this.#isStuck) this.#notice(`${measureFaults.noStage.what}: ${why}`);
        this.#isStuck = true;
        break;
      }
      default:
        this.#notice(`${nameOf(effect.peer)} ${noticeOf(effect)}`);
    }
  }

  async #lease(effect: Extract<MeasurementEffect, { kind: 'lease' }>): Promise<void> {
    const { lease, peer } = effect;
    const machine = this.machines.here.get(peer);
    assert(machine !== undefined, 'the schedule knows who is here');
    const [request, cancel] = [this.#requestOf(effect), new AbortController()];
    const signal = AbortSignal.any([cancel.signal, machine.gone]);
    const given = {
      machine,
      request,
      signal,
      release: () => cancel.abort(),
      passed: 0,
      sums: [],
    };
    this.#given.set(lease, given);
    this.#blobs?.allow(request);
    this.machines.share(peer).leases++;
    try {
      await machine.call(request, {
        signal,
        onPart: (report) => this.#reported(given, report),
        use: (report) => this.#answered(lease, given, report),
      });
    } catch (error) {
      if (signal.aborted) return;
      this.machines.refused(peer, 'gets no layers at the moment', error);
      this.#feed({ kind: 'declined', peer, lease });
    } finally {
      cancel.abort();
      this.#given.delete(lease);
    }
  }

  #requestOf(effect: Extract<MeasurementEffect, { kind: 'lease' }>): StageLease {
    const { peer, group, from, inputs } = effect;
    const { run, model, description, options, chains } = this.#of;
    const leftOut = this.#leftOutOf(group);
    const all = Array.from(
      { length: this.#groups[group] ?? 0 },
      (_, at) => group * GROUP_CHUNKS + at,
    );
    const chunks = all.filter((chunk) => !leftOut.includes(chunk));
    if (inputs.some((input) => input.peer !== peer)) {
      this.stateBytes += chunks.length * stateBytes(model.boundaries[from] ?? [], model.positions);
    }
    return {
      ...effect,
      kind: 'stage',
      run,
      chunks,
      leftOut,
      inputs: this.#introduce(peer, inputs),
      waveChunks: options.waveChunks ?? 0,
      description: this.#description,
      descriptionBytes: description.length,
      origin: chains?.origin,
      sumsStored: 0,
    };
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

  #reported(given: Given, { passed, sums }: StageReport): void {
    const steps = Math.max(0, passed - given.passed);
    given.passed += steps;
    this.machines.share(given.machine.peer).steps += steps;
    this.#context.progress.add(steps);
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
  async #answered(lease: number, given: Given, report: StageReport): Promise<void> {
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
    if (report.bad.length > 0 || (connected && report.sums.length < request.collect.length)) {
      throw new RefusedError('it has not measured all layers');
    }
    const released = new Deferred<void>(signal);
    given.release = released.resolve;
    if (!request.leavesState) released.resolve();
    this.#feed({ kind: 'stage-done', peer, lease, computeMs: report.computeMs });
    await Promise.all([...given.sums, released.promise]);
  }

  #stored({ layer, group, leftOut }: SumsOf): void {
    const excluded = leftOut.map((chunk) => chunk % GROUP_CHUNKS);
    this.#feed({ kind: 'sums-stored', layer, group, excluded });
  }

  #leftOutOf(group: number): number[] {
    return this.#measurement.excluded(group).map((at) => group * GROUP_CHUNKS + at);
  }

  #notice(text: string): void {
    if (!this.stop.signal.aborted) this.#context.report({ type: 'notice', text });
  }

  /** Leaves chunks out of every layer: their group is recomputed without them. */
  async #void(group: number, bad: readonly number[]): Promise<void> {
    const news = bad.filter(
      (at) => Math.floor(at / GROUP_CHUNKS) === group && !this.leftOut.has(at),
    );
    if (news.length === 0) return;
    if (this.#of.badChunk !== undefined) throw this.#of.badChunk;
    for (const chunk of news) this.leftOut.add(chunk);
    this.#notice(`chunk ${news.join(', ')} produces NaN or infinity and is left out`);
    if (this.leftOut.size >= this.#groups.reduce((sum, size) => sum + size, 0)) {
      throw new FaultError(measureFaults.nothingLeft);
    }
    this.#feed({ kind: 'bad-chunks', group, chunks: news.map((chunk) => chunk % GROUP_CHUNKS) });
    await this.#of.store.drop(group, this.#leftOutOf(group));
  }
}

// Notices about machines that measure less than their user may expect.

type OfPeer = Extract<MeasurementEffect, { kind: 'slow' | 'broken' | 'far' }>;

/** The text that follows the machine's name. */
function noticeOf(effect: OfPeer): string {
  switch (effect.kind) {
    case 'slow':
      return `is ${effect.times.toFixed(0)} times slower than it announced and gets fewer layers`;
    case 'broken':
      // The usual cause is a switch that drops large packets.
      return 'is left out because its connection keeps dropping: check the cable and MTU';
    case 'far':
      return `${farTexts[effect.gets]} (${linkText(effect.link)})`;
  }
}

const farTexts = {
  groups: 'measures whole groups of chunks, to send less over its internet connection',
  layers: 'measures layers over its internet connection',
  nothing: 'is not used for measuring: the others would wait for its internet connection',
};

function linkText({ toBytesPerSecond, fromBytesPerSecond }: LinkSpeed): string {
  const megabytes = (bytes: number): string => (bytes / 1e6).toFixed(1);
  return `${megabytes(toBytesPerSecond)} MB/s out, ${megabytes(fromBytesPerSecond)} back`;
}

// Tracks the connections to machines on other networks, and the speeds that a measurement assumes for them.

// Smaller changes are normal on a network, and moving layers costs time.
const OTHER_TIMES = 2;

class FarLinks {
  readonly #links = new Map<PeerId, { readonly now: () => LinkSpeed; reported: LinkSpeed }>();

  /** @returns the speed; undefined for a machine on the local network */
  joined({ peer, link, isFar }: ConnectedPeer): LinkSpeed | undefined {
    // The machine may have been on another network before.
    this.#links.delete(peer);
    if (!isFar) return undefined;
    const reported = link();
    this.#links.set(peer, { now: link, reported });
    return reported;
  }

  /** Connections whose speed now differs substantially from the one last reported. */
  changed(): { readonly peer: PeerId; readonly link: LinkSpeed }[] {
    return [...this.#links].flatMap(([peer, known]) => {
      const link = known.now();
      if (!isOther(link, known.reported)) return [];
      known.reported = link;
      return [{ peer, link }];
    });
  }
}

function isOther(one: LinkSpeed, other: LinkSpeed): boolean {
  const times = [
    one.toBytesPerSecond / other.toBytesPerSecond,
    one.fromBytesPerSecond / other.fromBytesPerSecond,
  ];
  return times.some((ratio) => Math.max(ratio, 1 / ratio) >= OTHER_TIMES);
}
