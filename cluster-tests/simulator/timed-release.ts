/**
 * Runs the real schedulers through a release, on machines and links that only take virtual time.
 *
 *   layers + plan + processor seconds of each stage ──▶ placeHomes, Measurement, Schedule ──▶ seconds of each stage
 *
 * No byte is computed, so the model can have any size. Each machine has one processor, one full-duplex link
 * and perhaps a graphics card, and each serves its requests in order.
 */

import { GROUP_CHUNKS, groupSizes } from '../../daemon/core/calibration/chunks.ts';
import type { Plan } from '../../daemon/core/plan/plan.ts';
import {
  countLeases,
  type Devices,
  layerSpeed,
  refiningSpeed,
} from '../../daemon/core/schedule/devices.ts';
import {
  LAYER_SHARE,
  placeHomes,
  ubatchHint,
  withWorkAhead,
} from '../../daemon/core/schedule/homes.ts';
import { Measurement } from '../../daemon/core/schedule/measurement.ts';
import type {
  MeasurementEffect,
  MeasurementEvent,
} from '../../daemon/core/schedule/measurement-events.ts';
import {
  Schedule,
  type ScheduleEffect,
  type ScheduleEvent,
} from '../../daemon/core/schedule/schedule.ts';
import type { LayerCost, Stage } from '../../daemon/core/schedule/stages.ts';
import { byteSeconds, refiningShare, taskWork } from '../../daemon/core/schedule/task-costs.ts';
import { Deferred } from '../../daemon/util/deferred.ts';
import { Mutex } from '../../daemon/util/mutex.ts';
import { rngOf } from './rng.ts';
import { cardOf, FEEDING_SHARE } from './speeds.ts';
import { Process, World } from './world.ts';

export interface TimedRelease {
  /** With the head. */
  readonly layers: readonly LayerCost[];
  readonly plan: Plan;
  readonly gramBytes: number;
  /** What one machine takes alone. */
  readonly seconds: Readonly<Record<'measure' | 'search' | 'quantize' | 'score' | 'hash', number>>;
}

export interface TimedCluster {
  /** Relative to the first machine, which has the source. */
  readonly speeds: readonly number[];
  /** The speeds of the first machines' graphics cards. */
  readonly cards?: readonly number[];
  readonly bytesPerSecond: number;
}

interface Pass {
  readonly groups: readonly number[];
  readonly positions: number;
  /** For one machine alone. */
  readonly seconds: number;
}

// For a byte that is sent or received at the full speed of a link, in the unit of `taskWork`: docs/internals/costs.md.
const MOVING_WORK = 2;
const THREADS = 8;

class Resource {
  readonly #process: Process;
  #freeMs = 0;

  constructor(process: Process) {
    this.#process = process;
  }

  use(seconds: number): Promise<void> {
    const { nowMs } = this.#process.world;
    this.#freeMs = Math.max(nowMs, this.#freeMs) + 1000 * seconds;
    return this.#process.later(this.#freeMs - nowMs, 'use', () => undefined);
  }
}

interface Machine {
  readonly peer: string;
  readonly speed: number;
  readonly processor: Resource;
  readonly card: { readonly speed: number; readonly queue: Resource } | undefined;
  readonly up: Resource;
  readonly down: Resource;
  /** The layers whose weights it has, or has asked for. */
  readonly weights: Map<number, Promise<void>>;
}

const sum = (numbers: readonly number[]): number => numbers.reduce((a, b) => a + b, 0);
const tokensOf = ({ groups, positions }: Pass): number => sum(groups) * positions;

/** The seconds of each stage, and the bytes of weights that were sent. */
export async function timeRelease(release: TimedRelease, cluster: TimedCluster) {
  const world = new World(rngOf(1), false);
  const run = new Run(release, cluster, new Process(world, 'cluster'));
  let isOver = false;
  const times = run.all().finally(() => {
    isOver = true;
  });
  await new Promise(setImmediate);
  if ((await world.run(() => isOver)) !== 'over') throw new Error('the release is stuck');
  return { ...(await times), weightsSent: run.weightsSent };
}

class Run {
  readonly #release: TimedRelease;
  readonly #process: Process;
  readonly #machines: readonly Machine[];
  readonly #local: Machine;
  readonly #link: { readonly toBytesPerSecond: number; readonly fromBytesPerSecond: number };
  /** As in the offers of the first machine. */
  readonly #workPerSecond: number;
  readonly #sending = new Mutex();
  #homes: readonly Stage[] = [];
  weightsSent = 0;

  constructor(release: TimedRelease, cluster: TimedCluster, process: Process) {
    const { speeds, cards = [], bytesPerSecond } = cluster;
    const machineOf = (speed: number, at: number): Machine => ({
      ...{ peer: `machine ${at}`, speed, weights: new Map(), processor: new Resource(process) },
      card:
        cards[at] === undefined ? undefined : { speed: cards[at], queue: new Resource(process) },
      ...{ up: new Resource(process), down: new Resource(process) },
    });
    this.#release = release;
    this.#process = process;
    this.#local = machineOf(1, 0);
    this.#machines = speeds.map((speed, at) => (at === 0 ? this.#local : machineOf(speed, at)));
    this.#link = { toBytesPerSecond: bytesPerSecond, fromBytesPerSecond: bytesPerSecond };
    this.#workPerSecond = sum(release.plan.tasks.map(taskWork)) / release.seconds.quantize;
  }

  async all(): Promise<Record<keyof TimedRelease['seconds'] | 'all', number>> {
    const { seconds, plan, gramBytes } = this.#release;
    const { world } = this.#process;
    const passes = (groups: number, positions: number, all: number): Pass[] =>
      [1, groups].map((count) => ({
        groups: Array(count).fill(GROUP_CHUNKS),
        positions,
        seconds: (all * count) / (1 + groups),
      }));
    const timed = async (work: () => Promise<unknown>): Promise<number> => {
      const startMs = world.nowMs;
      await work();
      return (world.nowMs - startMs) / 1000;
    };
    const inTurn = async (all: readonly Pass[]): Promise<void> => {
      for (const pass of all) await this.#pass(pass, 0);
    };
    const calibration = { groups: groupSizes(70), positions: 512, seconds: seconds.measure };
    this.#place(calibration);
    return {
      measure: await timed(() => this.#pass(calibration, gramBytes)),
      search: await timed(() =>
        inTurn([...passes(16, 64, 0.6 * seconds.search), ...passes(3, 128, 0.4 * seconds.search)]),
      ),
      quantize: await timed(() => this.#quantize()),
      score: await timed(() => inTurn(passes(plan.outputs.length, 512, seconds.score))),
      hash: await timed(() => this.#local.processor.use(seconds.hash)),
      all: world.nowMs / 1000,
    };
  }

  /** The multiplications per second of the first machine's processor. */
  #offered(pass: Pass): number {
    const work = sum(this.#release.layers.map(({ multiplications }) => multiplications));
    return (tokensOf(pass) * work) / pass.seconds / LAYER_SHARE;
  }

  #peers(pass: Pass) {
    const offered = this.#offered(pass);
    return this.#machines.map((machine, at) => ({
      ...{
        peer: machine.peer,
        speed: layerSpeed(this.#devices(machine, offered), { cardShare: 1 }),
      },
      spaceBytes: Number.MAX_SAFE_INTEGER,
      isLocal: at === 0,
      lan: at === 0 ? undefined : this.#link,
    }));
  }

  #devices({ speed, card }: Machine, multiplicationsPerSecond: number): Devices {
    const usual = { bytesPerSecond: this.#workPerSecond, multiplicationsPerSecond };
    const cpu = {
      threads: THREADS,
      bytesPerSecond: speed * usual.bytesPerSecond,
      multiplicationsPerSecond: speed * multiplicationsPerSecond,
    };
    return { cpu, cards: card === undefined ? [] : [cardOf(card.speed, usual)] };
  }

  /** @param seconds on the first machine's processor, of which a card can take `cardShare` */
  async #compute(
    { speed, processor, card }: Machine,
    seconds: number,
    cardShare: number,
  ): Promise<void> {
    const onCard = card === undefined ? 0 : cardShare * seconds;
    await Promise.all([
      processor.use((seconds - (1 - FEEDING_SHARE) * onCard) / speed),
      card?.queue.use(onCard / card.speed),
    ]);
  }

  #place(first: Pass): void {
    const { layers, plan, seconds, gramBytes } = this.#release;
    const peers = this.#peers(first).map((peer) => ({ ...peer, holds: () => false }));
    const tokens = tokensOf(first);
    const blocks = sum(plan.tasks.map(({ memoryBytes, group }) => memoryBytes - group.sourceBytes));
    const work = {
      ...{ layers, mayCut: () => true, returned: (blocks + gramBytes) / plan.sourceBytes },
      searchTokens: (tokens * seconds.search) / seconds.measure,
      scoreTokens: (tokens * seconds.score) / seconds.measure,
      quantizing: (seconds.quantize * this.#offered(first)) / plan.sourceBytes,
    };
    const left = { groups: first.groups.length, tokens };
    const pass = { ...work, peers, left, byteSeconds: byteSeconds(this.#workPerSecond) };
    this.#homes = placeHomes(withWorkAhead(pass, work, 'measure')).stages;
  }

  async #send(from: Machine, to: Machine, bytes: number): Promise<void> {
    if (from === to) return;
    const seconds = bytes / this.#link.toBytesPerSecond;
    const moving = [from, to].map(({ processor, speed }) =>
      processor.use((bytes * MOVING_WORK) / (speed * this.#workPerSecond)),
    );
    // Transfers interrupt computing, and do not wait for it.
    void Promise.all(moving);
    await Promise.all([from.up.use(seconds), to.down.use(seconds)]);
  }

  #weights(to: Machine, layer: number): Promise<void> {
    if (to === this.#local) return Promise.resolve();
    const bytes = this.#release.layers[layer]?.sourceBytes ?? 0;
    const known = to.weights.get(layer);
    const arriving = known ?? this.#sending.run(() => this.#send(this.#local, to, bytes));
    if (known === undefined) this.weightsSent += bytes;
    to.weights.set(layer, arriving);
    return arriving;
  }

  #machine(id: string): Machine {
    return this.#machines.find(({ peer }) => peer === id) ?? this.#local;
  }

  async #pass(pass: Pass, gramBytes: number): Promise<void> {
    const { layers } = this.#release;
    const { groups, positions } = pass;
    const results = gramBytes > 0 ? [...layers.keys()] : [layers.length - 1];
    const homes = this.#homes;
    const schedule = new Measurement({
      layers,
      mayCut: () => true,
      groups,
      positions,
      results,
      homes,
    });
    const ubatch =
      ubatchHint({ chunks: sum(groups), positions }, homes.length, GROUP_CHUNKS) ?? GROUP_CHUNKS;
    const tokenSeconds =
      pass.seconds / tokensOf(pass) / sum(layers.map((each) => each.multiplications));
    const finished = new Deferred<void>();
    const collected: Promise<void>[] = [];
    const states = new Map<string, Deferred<Machine>>();
    const stateAt = (...place: readonly number[]): Deferred<Machine> => {
      const state = states.get(place.join()) ?? new Deferred<Machine>();
      states.set(place.join(), state);
      return state;
    };
    const run = async (lease: Extract<MeasurementEffect, { kind: 'lease' }>): Promise<void> => {
      const { peer, group, from, to, collect } = lease;
      const [machine, own] = [this.#machine(peer), layers.slice(from, to)];
      await Promise.all(own.map((_, at) => this.#weights(machine, from + at)));
      let computed: Promise<unknown> = Promise.resolve();
      for (let at = 0; at < (groups[group] ?? 0); at += ubatch) {
        const tokens = positions * Math.min(ubatch, (groups[group] ?? 0) - at);
        const holder = from === 0 ? this.#local : await stateAt(group, from, at).promise;
        await this.#send(holder, machine, tokens * (own[0]?.travel?.state ?? 0));
        const seconds = tokens * tokenSeconds * sum(own.map((each) => each.multiplications));
        await computed;
        computed = this.#compute(machine, seconds, 1).then(() =>
          stateAt(group, to, at).resolve(machine),
        );
      }
      await computed;
      feed({ kind: 'stage-done', peer, lease: lease.lease });
      for (const layer of collect) {
        feed({ kind: 'sums-stored', layer, group, excluded: [] });
        if (schedule.isLayerDone(layer))
          collected.push(this.#send(machine, this.#local, gramBytes / layers.length));
      }
    };
    const feed = (event: MeasurementEvent): void => {
      for (const effect of schedule.step(event, this.#process.world.nowMs)) {
        if (effect.kind === 'lease') run(effect).catch(finished.reject);
        if (effect.kind === 'finished') finished.resolve();
      }
    };
    feed({ kind: 'peers-joined', peers: this.#peers(pass) });
    await finished.promise;
    await Promise.all(collected);
  }

  async #quantize(): Promise<void> {
    const { plan } = this.#release;
    const schedule = new Schedule(plan);
    const finished = new Deferred<void>();
    let open = 0;
    const run = async (lease: Extract<ScheduleEffect, { kind: 'lease' }>): Promise<void> => {
      const [machine, task] = [this.#machine(lease.peer), plan.tasks[lease.task]];
      if (task === undefined) return;
      const layer = Number(
        /^blk\.(\d+)/.exec(task.tensor.name)?.[1] ?? this.#release.layers.length - 1,
      );
      open++;
      if (machine !== this.#local && !machine.weights.has(layer)) {
        this.weightsSent += task.group.sourceBytes;
        await this.#send(this.#local, machine, task.group.sourceBytes);
      }
      await this.#compute(machine, taskWork(task) / this.#workPerSecond, refiningShare(task));
      await this.#send(machine, this.#local, task.memoryBytes - task.group.sourceBytes);
      feed({ ...lease, kind: 'task-answered' });
      if (--open === 0) finished.resolve();
    };
    const feed = (event: ScheduleEvent): void => {
      for (const effect of schedule.step(event, this.#process.world.nowMs)) {
        if (effect.kind === 'lease') run(effect).catch(finished.reject);
      }
    };
    for (const { from, to, peers } of this.#homes.length > 1 ? this.#homes : []) {
      const layers = Array.from({ length: to - from }, (_, at) => from + at);
      for (const peer of peers) feed({ kind: 'layers-held', peer, layers });
    }
    const peers = this.#machines.map((machine, at) => {
      const devices = this.#devices(machine, 1);
      return {
        ...countLeases(devices, at === 0),
        peer: machine.peer,
        isLocal: at === 0,
        speed: devices.cpu.bytesPerSecond,
        refiningSpeed: refiningSpeed(devices),
        ...{ memoryBytes: 2 ** 32, diskBytes: 1e12, link: at === 0 ? undefined : this.#link },
      };
    });
    feed({ kind: 'peers-joined', peers });
    await finished.promise;
  }
}
