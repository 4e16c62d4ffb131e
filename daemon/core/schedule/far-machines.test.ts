/**
 * Goal: machines in other homes make a measurement quicker or take no part in it.
 *
 * Method: a measurement in invented time. Each machine runs a chunk after the other; states, weights and
 * sums take their time on the links of those elsewhere, one after the other each way.
 */

import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { sampleCount } from '../../../cluster-tests/support/soak.ts';
import { Measurement } from './measurement.ts';
import type { MeasurementEffect, MeasurementEvent, MeasuringPeer } from './measurement-events.ts';
import type { LayerCost } from './stages.ts';
import type { LinkSpeed } from './transfer-time.ts';

type LeaseEffect = Extract<MeasurementEffect, { kind: 'lease' }>;

const CHUNKS = 16;
// Seconds.
const MEASURED_AFTER = 5;

interface Plan {
  readonly layers: readonly LayerCost[];
  readonly groups: number;
}

interface Running {
  readonly lease: LeaseEffect;
  /** When the input of each chunk is there; from tokens at once. */
  readonly inputs: (number | undefined)[];
  done: number;
}

class TimedWorld {
  readonly #plan: Plan;
  readonly #measurement: Measurement;
  readonly #peers = new Map<string, MeasuringPeer>();
  readonly #running = new Map<string, Running[]>();
  readonly #busy = new Set<string>();
  /** When a link has carried what it was given, by peer and way. */
  readonly #freeAt = new Map<string, number>();
  readonly #weights = new Map<string, number>();
  /** Of states that leases left: when each chunk is at hand for others. */
  readonly #states = new Map<number, number[]>();
  readonly #events: { at: number; work: () => void }[] = [];
  readonly notices: string[] = [];
  #isFinished = false;
  now = 0;

  constructor(plan: Plan) {
    this.#plan = plan;
    const groups = Array.from({ length: plan.groups }, () => CHUNKS);
    this.#measurement = new Measurement({ layers: plan.layers, mayCut: () => true, groups });
  }

  /**
   * Seconds until all is measured.
   * @param believed what is taken for the speed of links until something has passed them
   */
  run(peers: readonly MeasuringPeer[], believed?: LinkSpeed): number {
    for (const peer of peers) this.#peers.set(peer.peer, peer);
    const offers = peers.map((peer) => ({ ...peer, link: peer.link && (believed ?? peer.link) }));
    this.#feed({ kind: 'peers-joined', peers: offers });
    for (const { peer, link } of believed === undefined ? [] : peers) {
      if (link === undefined) continue;
      this.#at(MEASURED_AFTER, () => this.#feed({ kind: 'link-measured', peer, link }));
    }
    while (!this.#isFinished) {
      const next = this.#events.sort((a, b) => a.at - b.at).shift();
      if (next === undefined) throw new Error('nothing happens any more');
      this.now = next.at;
      next.work();
    }
    return this.now;
  }

  #at(at: number, work: () => void): void {
    this.#events.push({ at, work });
  }

  #feed(event: MeasurementEvent): void {
    for (const effect of this.#measurement.step(event, 1000 * this.now)) this.#react(effect);
    for (const peer of this.#peers.keys()) this.#compute(peer);
  }

  #react(effect: MeasurementEffect): void {
    if (effect.kind === 'finished') this.#isFinished = true;
    if (effect.kind === 'far') this.notices.push(`${effect.peer}: ${effect.gets}`);
    if (effect.kind === 'cancel') {
      const left = this.#running
        .get(effect.peer)
        ?.filter(({ lease }) => lease.lease !== effect.lease);
      this.#running.set(effect.peer, left ?? []);
    }
    if (effect.kind !== 'lease') return;
    const running = {
      lease: effect,
      inputs: Array.from({ length: CHUNKS }, () => undefined),
      done: 0,
    };
    this.#running.set(effect.peer, [...(this.#running.get(effect.peer) ?? []), running]);
  }

  /** Bytes on a link, behind what is on it already. @returns when they are there */
  #carry(id: string, way: 'to' | 'from', bytes: number, from: number): number {
    const link = this.#peers.get(id)?.link;
    if (link === undefined) return from;
    const speed = way === 'to' ? link.toBytesPerSecond : link.fromBytesPerSecond;
    const end = Math.max(from, this.#freeAt.get(`${id} ${way}`) ?? 0) + bytes / speed;
    this.#freeAt.set(`${id} ${way}`, end);
    return end;
  }

  /** When the input of the next chunk is there; undefined while nobody has made it. */
  #inputAt(id: string, { lease, inputs, done }: Running): number | undefined {
    const made = lease.from === 0 ? this.now : this.#madeAt(lease, done);
    if (made === undefined) return undefined;
    const { travel } = this.#plan.layers[lease.from] ?? {};
    inputs[done] ??= this.#carry(id, 'to', travel?.state ?? 0, made);
    return inputs[done];
  }

  #madeAt({ inputs }: LeaseEffect, chunk: number): number | undefined {
    return inputs
      .map(({ lease }) => this.#states.get(lease)?.[chunk])
      .find((at) => at !== undefined);
  }

  #weightsAt(id: string, { from, to }: LeaseEffect): number {
    let at = this.now;
    for (let layer = from; layer < to; layer++) {
      const key = `${id} ${layer}`;
      const { sourceBytes = 0 } = this.#plan.layers[layer] ?? {};
      const there = this.#weights.get(key) ?? this.#carry(id, 'to', sourceBytes, this.now);
      this.#weights.set(key, there);
      at = Math.max(at, there);
    }
    return at;
  }

  #compute(id: string): void {
    if (this.#busy.has(id)) return;
    const ready = (this.#running.get(id) ?? []).flatMap((running) => {
      const at = this.#inputAt(id, running);
      return at === undefined
        ? []
        : [{ running, at: Math.max(at, this.#weightsAt(id, running.lease)) }];
    });
    const [next] = ready.sort((a, b) => a.at - b.at);
    if (next === undefined) return;
    const { lease } = next.running;
    const work = this.#layersOf(lease).reduce((sum, layer) => sum + layer.multiplications, 0);
    this.#busy.add(id);
    this.#at(Math.max(this.now, next.at) + work / (this.#peers.get(id)?.speed ?? 0), () => {
      this.#busy.delete(id);
      if (this.#running.get(id)?.includes(next.running) === true) this.#pass(id, next.running);
      for (const peer of this.#peers.keys()) this.#compute(peer);
    });
  }

  #layersOf({ from, to }: LeaseEffect): readonly LayerCost[] {
    return this.#plan.layers.slice(from, to);
  }

  /** A chunk is through the layers of a lease, and with the last of them the lease is. */
  #pass(id: string, running: Running): void {
    const { lease } = running;
    running.done++;
    const left = this.#plan.layers[lease.to]?.travel?.state ?? 0;
    const at = this.#carry(id, 'from', left, this.now);
    this.#states.set(lease.lease, [...(this.#states.get(lease.lease) ?? []), at]);
    this.#at(at, () => {
      for (const peer of this.#peers.keys()) this.#compute(peer);
    });
    if (running.done < CHUNKS) return;
    this.#running.set(
      id,
      (this.#running.get(id) ?? []).filter((other) => other !== running),
    );
    for (const layer of lease.collect) {
      const sums = CHUNKS * (this.#plan.layers[layer]?.travel?.sums ?? 0);
      const { group, excluded } = lease;
      this.#at(this.#carry(id, 'from', sums, this.now), () => {
        this.#feed({ kind: 'sums-stored', layer, group, excluded });
      });
    }
    this.#feed({ kind: 'stage-done', peer: id, lease: lease.lease });
  }
}

const home = (name: string, speed: number): MeasuringPeer => ({
  ...{ peer: name, speed, spaceBytes: 1e9, isLocal: name === 'desk' },
});
const elsewhere = (speed: number, to: number, from: number, spaceBytes = 1e9): MeasuringPeer => ({
  ...{ peer: 'attic', speed, spaceBytes, isLocal: false },
  link: { toBytesPerSecond: to, fromBytesPerSecond: from },
});
const layersOf = (count: number, changes: Partial<LayerCost> = {}): LayerCost[] =>
  Array.from({ length: count }, () => ({
    ...{ sourceBytes: 100, multiplications: 1, travel: { state: 1, inputs: 0, sums: 0.1 } },
    ...changes,
  }));

const anySpeed = fc.constantFrom(0.1, 1, 5, 20, 100);

test('remote machines never slow a run down, however slow their links', async () => {
  await fc.assert(
    fc.property(
      fc.record({
        layers: fc.integer({ min: 1, max: 10 }),
        groups: fc.integer({ min: 1, max: 30 }),
        speeds: fc.array(fc.integer({ min: 1, max: 4 }), { minLength: 1, maxLength: 3 }),
        far: fc.array(
          fc.tuple(
            fc.integer({ min: 1, max: 4 }),
            anySpeed,
            anySpeed,
            fc.constantFrom(0, 300, 1e9),
          ),
          { minLength: 1, maxLength: 3 },
        ),
      }),
      ({ layers, groups, speeds, far }) => {
        const plan = { layers: layersOf(layers), groups };
        const own = speeds.map((each, at) => home(at === 0 ? 'desk' : `box ${at}`, each));
        const alone = new TimedWorld(plan).run(own);
        const others = far.map((each, at) => ({ ...elsewhere(...each), peer: `attic ${at}` }));
        const together = new TimedWorld(plan).run([...own, ...others]);
        // A group that comes back too late is run at home once more.
        expect(together).toBeLessThanOrEqual(alone * (1 + 2 / groups) + 1e-6);
      },
    ),
    { numRuns: sampleCount(60, 15) },
  );
});

test.each([
  ['gets whole groups if it has room for all layers', 1e9, 'groups', 0.7],
  ['gets some layers if it has room only for those', 500, 'layers', 0.8],
  ['gets nothing if it has no room', 50, undefined, 1],
])('a remote machine %s', (_, space, gets, share) => {
  const plan = { layers: layersOf(10), groups: 40 };
  const alone = new TimedWorld(plan).run([home('desk', 1)]);
  const world = new TimedWorld(plan);
  expect(world.run([home('desk', 1), elsewhere(1, 5, 5, space)])).toBeLessThanOrEqual(
    share * alone,
  );
  expect(world.notices).toEqual(gets === undefined ? [] : [`attic: ${gets}`]);
});

test.each([
  ['whole groups', 1e9],
  ['layers', 500],
])('an unexpectedly slow link costs only the time to detect it: %s', (_, space) => {
  const plan = { layers: layersOf(10), groups: 40 };
  const alone = new TimedWorld(plan).run([home('desk', 1)]);
  const world = new TimedWorld(plan);
  const attic = elsewhere(1, 0.01, 0.01, space);
  const believed = { toBytesPerSecond: 5, fromBytesPerSecond: 5 };
  expect(world.run([home('desk', 1), attic], believed)).toBeLessThan(1.05 * alone);
  expect(world.notices.at(-1)).toBe('attic: nothing');
});
