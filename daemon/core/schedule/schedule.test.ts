import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { sampleCount } from '../../../cluster-tests/support/soak.ts';
import { layoutGguf } from '../gguf/layout.ts';
import type { ModelTensor } from '../models/family.ts';
import type { OutputExtentIndex, TaskExtentIndex } from '../plan/extent-list.ts';
import { type Plan, planRun } from '../plan/plan.ts';
import { type PeerOffer, Schedule, type ScheduleEffect, type ScheduleEvent } from './schedule.ts';
import type { Pinning } from './take-over.ts';

/** A hash good enough to tell the few hundred encodings of a test apart. */
function smallHash(bytes: Uint8Array): Uint8Array {
  const digest = new Uint8Array(32);
  let a = 2166136261;
  bytes.forEach((byte, index) => {
    a = Math.imul(a ^ byte, 16777619);
    digest[index % 32] = (digest[index % 32] ?? 0) ^ (a >>> 24);
  });
  return digest;
}

/** `tensors` matrices of 32 × 4 and two outputs of which the first lacks the last tensor. */
function samplePlan(tensors: number): Plan {
  const model: ModelTensor[] = Array.from({ length: tensors }, (_, index) => ({
    name: `blk.${index}.ffn_up.weight`,
    shape: [32, 4],
    keepF32: false,
    source: {
      kind: 'checkpoint',
      dtype: 'BF16',
      parts: [
        {
          name: `t${index}`,
          dtype: 'BF16',
          shape: [4, 32],
          file: 'model.safetensors',
          offset: index * 256,
          bytes: 256,
        },
      ],
    },
  }));
  const outputs = (['Q8_0', 'Q4_0'] as const).map((type, index) => {
    const held = index === 0 ? model.slice(0, Math.max(1, tensors - 1)) : model;
    return {
      file: `model-${type}.gguf`,
      types: new Map(held.map(({ name }) => [name, type])),
      layout: layoutGguf({
        metadata: [],
        tensors: held.map(({ name, shape }) => ({ name, shape, type })),
      }),
    };
  });
  return planRun({
    tensors: model,
    outputs,
    fileDigests: new Map([['model.safetensors', 'ab']]),
    sha256: smallHash,
  });
}

const anyPeer: PeerOffer = {
  peer: 'p',
  leasesMax: 2,
  memoryBytes: 1e9,
  speed: 1e6,
  diskBytes: 1e9,
  isLocal: false,
};
const joined = (...peers: readonly Partial<PeerOffer>[]): ScheduleEvent => ({
  kind: 'peers-joined',
  peers: peers.map((peer) => ({ ...anyPeer, ...peer })),
});

interface World {
  readonly plan: Plan;
  readonly choose: (count: number) => number;
  /** The world's own account of what is on disk: the schedule is never asked. */
  readonly disk: Set<string>;
  readonly sealed: Set<number>;
  finished: boolean;
  drained: boolean;
}

interface Happening {
  readonly events: readonly ScheduleEvent[];
  readonly later: readonly Fate[];
}

/** Something under way; with `peer`, it may be lost with that peer. */
interface Fate {
  readonly peer?: string;
  readonly happen: () => Happening;
}

/** Runs the schedule over a world in which anything that is under way may happen next. */
function play(world: World, stepsMax: number): void {
  const schedule = new Schedule(world.plan);
  let underWay: Fate[] = [];
  let peers = 0;
  let nowMs = 0;
  const feed = (event: ScheduleEvent): void => {
    // Sometimes long enough that leases are overtaken.
    nowMs += world.choose(6) === 0 ? 20_000 : 10;
    for (const effect of schedule.step(event, nowMs)) react(effect);
  };
  const react = (effect: ScheduleEffect): void => {
    if (effect.kind === 'lease') {
      underWay.push(fateOfLease(world, effect));
    }
    if (effect.kind === 'seal') {
      underWay.push({ happen: () => ({ events: fateOfSeal(world, effect.output), later: [] }) });
    }
    if (effect.kind === 'finished') world.finished = true;
    if (effect.kind === 'drained') world.drained = true;
  };
  const join = (): void => {
    const fresh = { ...anyPeer, peer: `p${peers++}`, memoryBytes: 1000, isLocal: true };
    feed({ kind: 'peers-joined', peers: [fresh] });
  };
  join();
  for (let step = 0; step < stepsMax && !world.finished; step++) {
    if (underWay.length === 0) {
      join();
      continue;
    }
    const [next] = underWay.splice(world.choose(underWay.length), 1);
    const { events, later } = next?.happen() ?? { events: [], later: [] };
    underWay.push(...later);
    for (const event of events) feed(event);
    if (world.choose(8) === 0) {
      const peer = `p${world.choose(peers)}`;
      // Its answers die with it, or arrive after it was given up for lost.
      if (world.choose(2) === 0) underWay = underWay.filter((fate) => fate.peer !== peer);
      feed({ kind: 'peer-left', peer });
      join();
    }
  }
}

/** The answer of a lease; the extents it carries are stored later, each in its own time. */
function fateOfLease(
  { plan, disk }: World,
  { peer, task, extents }: Extract<ScheduleEffect, { kind: 'lease' }>,
): Fate {
  const placements = extents.flatMap(
    (extent) => plan.tasks[task]?.extents[extent]?.placements ?? [],
  );
  const stores = placements.map(({ output, extent }) => ({
    happen: (): Happening => {
      disk.add(`${output}/${extent}`);
      return { events: [{ kind: 'extents-stored', output, extents: [extent] }], later: [] };
    },
  }));
  return {
    peer,
    happen: () => ({ events: [{ kind: 'task-answered', peer, task, extents }], later: stores }),
  };
}

function fateOfSeal(world: World, output: number): ScheduleEvent[] {
  const count = world.plan.outputs[output]?.extents.length ?? 0;
  const isLost = world.choose(4) === 0 && count > 0;
  if (isLost) {
    const extent = world.choose(count) as OutputExtentIndex;
    world.disk.delete(`${output}/${extent}`);
    return [{ kind: 'extents-lost', output, extents: [extent] }];
  }
  const missing = Array.from({ length: count }, (_, run) => `${output}/${run}`).filter(
    (key) => !world.disk.has(key),
  );
  expect(missing).toEqual([]);
  expect(world.sealed.has(output)).toBe(false);
  world.sealed.add(output);
  return [{ kind: 'sealed', output }];
}

// Goal: whatever order things happen in, whoever dies and whatever the disk loses, every output is
// sealed once and only when the world's own account says that all its extents are on disk.
test('every extent is stored before its output is sealed, under any order of events', async () => {
  await fc.assert(
    fc.property(fc.integer({ min: 1, max: 12 }), fc.iterator(fc.nat()), (tensors, numbers) => {
      const world: World = {
        plan: samplePlan(tensors),
        choose: (count) => (numbers.next().value as number) % count,
        disk: new Set(),
        sealed: new Set(),
        finished: false,
        drained: false,
      };
      play(world, 3000);
      expect(world.finished).toBe(true);
      expect(world.sealed.size).toBe(2);
    }),
    { numRuns: sampleCount(300, 75) },
  );
});

test('what an earlier run stored is not leased again', () => {
  const plan = samplePlan(3);
  const schedule = new Schedule(plan);
  schedule.step({ kind: 'extents-stored', output: 0, extents: [0, 1] as OutputExtentIndex[] }, 0);
  schedule.step({ kind: 'extents-stored', output: 1, extents: [0] as OutputExtentIndex[] }, 0);
  const effects = schedule.step(joined({ leasesMax: 9 }), 0);
  // Both outputs have the first tensor; of the second only Q4_0 is missing; no Q8_0 of the third.
  const types = effects.flatMap((effect) =>
    effect.kind === 'lease'
      ? [
          [
            effect.task,
            effect.extents.map((extent) => plan.tasks[effect.task]?.extents[extent]?.type),
          ],
        ]
      : [],
  );
  expect(types).toEqual([
    [1, ['Q4_0']],
    [2, ['Q4_0']],
  ]);
});

test('leases respect the memory a peer offers, and a peer that holds nothing gets any task', () => {
  const plan = samplePlan(6);
  const task = plan.tasks[0]?.memoryBytes ?? 0;
  const leasesFor = (memoryBytes: number, leasesMax: number): number =>
    new Schedule(plan)
      .step(joined({ leasesMax, memoryBytes }), 0)
      .filter(({ kind }) => kind === 'lease').length;
  expect(leasesFor(3 * task, 100)).toBe(3);
  expect(leasesFor(1e9, 4)).toBe(4);
  expect(leasesFor(1, 100)).toBe(1);
});

test('a worker gets new leases in batches, and the rest at the end', () => {
  const schedule = new Schedule(samplePlan(10));
  const countLeases = (event: ScheduleEvent): number =>
    schedule.step(event, 0).filter(({ kind }) => kind === 'lease').length;
  expect(countLeases(joined({ leasesMax: 6, leaseBatch: 3 }))).toBe(6);
  const extents = [0, 1] as TaskExtentIndex[];
  const counts = [0, 1, 2, 3, 4, 5].map((task) =>
    countLeases({ kind: 'task-answered', peer: 'p', task, extents }),
  );
  expect(counts).toEqual([0, 0, 3, 0, 0, 1]);
});

test('a drained schedule hands out nothing and says when all leases have come back', () => {
  const plan = samplePlan(6);
  const schedule = new Schedule(plan);
  const leases = schedule
    .step(joined({}), 0)
    .flatMap((effect) => (effect.kind === 'lease' ? [effect.task] : []));
  const answer = (task = -1): ScheduleEvent => ({
    kind: 'task-answered',
    peer: 'p',
    task,
    extents: [0] as TaskExtentIndex[],
  });
  expect(schedule.step({ kind: 'drain' }, 0)).toEqual([]);
  expect(schedule.step(answer(leases[0]), 0)).toEqual([]);
  expect(schedule.step(answer(leases[1]), 0)).toEqual([{ kind: 'drained' }]);
});

const tasksOf = (effects: readonly ScheduleEffect[], peer: string): number[] =>
  effects.flatMap((effect) =>
    effect.kind === 'lease' && effect.peer === peer ? [effect.task] : [],
  );

test('peers that join together get equal shares of consecutive layers', () => {
  const schedule = new Schedule(samplePlan(12));
  schedule.step(joined({ peer: 'a' }, { peer: 'b', speed: 1.4e6 }, { peer: 'c' }), 0);
  expect([...schedule.shares()]).toEqual([
    ['a', [0, 1, 2, 3]],
    ['b', [4, 5, 6, 7]],
    ['c', [8, 9, 10, 11]],
  ]);
});

test('a peer that is twice as fast gets twice as much, one without disk nothing', () => {
  const schedule = new Schedule(samplePlan(12));
  schedule.step(joined({ peer: 'a', speed: 2e6 }, { peer: 'b' }, { peer: 'c', diskBytes: 0 }), 0);
  expect([...schedule.shares()].map(([, tasks]) => tasks.length)).toEqual([8, 4, 0]);
});

test("a dead peer's leases are reassigned, and its finished results are kept", () => {
  const schedule = new Schedule(samplePlan(8));
  const first = schedule.step(joined({ peer: 'a' }, { peer: 'b' }), 0);
  expect(tasksOf(first, 'a')).toEqual([0, 1]);
  const next = schedule.step(
    { kind: 'task-answered', peer: 'a', task: 0, extents: [0, 1] as TaskExtentIndex[] },
    1,
  );
  expect(tasksOf(next, 'a')).toEqual([2]);
  schedule.step({ kind: 'peer-left', peer: 'a' }, 2);
  expect([...schedule.shares()]).toEqual([['b', [4, 5, 1, 2, 3, 6, 7]]]);
});

test('a returning peer gets the tasks whose source data it holds', () => {
  const schedule = new Schedule(samplePlan(8));
  schedule.step(joined({ peer: 'a' }, { peer: 'b' }), 0);
  schedule.step({ kind: 'peer-left', peer: 'a' }, 1);
  const back = schedule.step(joined({ peer: 'a' }), 2);
  expect(tasksOf(back, 'a')).toEqual([0, 1]);
});

test('a peer that joins mid-run gets a share of the unstarted tasks', () => {
  const schedule = new Schedule(samplePlan(12));
  schedule.step(joined({ peer: 'a' }), 0);
  schedule.step(joined({ peer: 'b' }), 1);
  const shares = schedule.shares();
  expect(shares.get('a')).toHaveLength(7);
  expect(shares.get('b')).toHaveLength(5);
});

test('an idle peer repeats a lease that takes far too long, and the first answer counts', () => {
  const schedule = new Schedule(samplePlan(4));
  schedule.step(joined({ peer: 'slow', isLocal: true }, { peer: 'quick' }), 0);
  for (const task of [2, 3]) {
    schedule.step(
      { kind: 'task-answered', peer: 'quick', task, extents: [0, 1] as TaskExtentIndex[] },
      100,
    );
  }
  expect(tasksOf(schedule.step({ kind: 'tick' }, 1_000), 'quick')).toEqual([]);
  expect(tasksOf(schedule.step({ kind: 'tick' }, 10_500), 'quick')).toEqual([0, 1]);
  const [released] = schedule.step(
    { kind: 'task-answered', peer: 'quick', task: 0, extents: [0, 1] as TaskExtentIndex[] },
    11_000,
  );
  expect(released).toEqual({ kind: 'release', peer: 'slow', task: 0 });
  // The late answer changes nothing.
  expect(
    schedule.step({ kind: 'task-answered', peer: 'slow', task: 0, extents: [] }, 12_000),
  ).toEqual([]);
});

test('a late lease is not repeated once all its extents are stored', () => {
  const plan = samplePlan(4);
  const schedule = new Schedule(plan);
  schedule.step(joined({ peer: 'slow', isLocal: true }, { peer: 'quick' }), 0);
  for (const task of [2, 3]) {
    schedule.step(
      { kind: 'task-answered', peer: 'quick', task, extents: [0, 1] as TaskExtentIndex[] },
      100,
    );
  }
  const placements = [...(plan.tasks[0]?.extents ?? [])].flatMap((each) => each.placements);
  for (const { output, extent } of placements) {
    schedule.step({ kind: 'extents-stored', output, extents: [extent] }, 200);
  }
  expect(tasksOf(schedule.step({ kind: 'tick' }, 10_500), 'quick')).toEqual([1]);
});

test("a declining peer's tasks are reassigned, and it gets no new ones", () => {
  const schedule = new Schedule(samplePlan(4));
  schedule.step(joined({ peer: 'full' }, { peer: 'roomy' }), 0);
  schedule.step({ kind: 'task-declined', peer: 'full', task: 0 }, 1);
  expect(schedule.shares().get('full')).toEqual([1]);
  schedule.step({ kind: 'peer-left', peer: 'roomy' }, 2);
  expect(schedule.waiting).toBe(3);
});

test('a peer that declined is retried after 30 seconds if no other is available', () => {
  const schedule = new Schedule(samplePlan(3));
  schedule.step(joined({ peer: 'full' }), 0);
  schedule.step({ kind: 'task-declined', peer: 'full', task: 0 }, 1000);
  expect(schedule.step({ kind: 'tick' }, 30_999)).toEqual([]);
  expect(schedule.step({ kind: 'tick' }, 31_000)).toContainEqual({
    kind: 'lease',
    peer: 'full',
    task: 0,
    extents: [0, 1],
  });
});

test('tasks wait if the only peer is a coordinator that does not compute', () => {
  const schedule = new Schedule(samplePlan(3));
  const effects = schedule.step(joined({ peer: 'local', isLocal: true, speed: 0 }), 0);
  expect(effects).toEqual([]);
  expect(schedule.waiting).toBe(3);
});

test('layers are quantized on the peer that measured them, alternating between replicas', () => {
  const schedule = new Schedule(samplePlan(8));
  schedule.step({ kind: 'layers-held', peer: 'b', layers: [0, 1, 2, 3, 4] }, 0);
  schedule.step({ kind: 'layers-held', peer: 'a', layers: [5, 6, 7] }, 0);
  schedule.step(joined({ peer: 'a' }, { peer: 'b' }, { peer: 'c' }), 0);
  expect([...schedule.shares()]).toEqual([
    ['a', [5, 6, 7]],
    ['b', [0, 1, 2, 3, 4]],
    ['c', []],
  ]);
  const replicas = new Schedule(samplePlan(8));
  for (const peer of ['b', 'c']) {
    replicas.step({ kind: 'layers-held', peer, layers: [0, 1, 2, 3, 4, 5, 6, 7] }, 0);
  }
  replicas.step(joined({ peer: 'a' }, { peer: 'b' }, { peer: 'c', speed: 3e6 }), 0);
  expect(replicas.shares().get('a')).toEqual([]);
  expect(replicas.shares().get('b')).toHaveLength(2);
  expect(replicas.shares().get('c')).toHaveLength(6);
});

/** Answers each lease after its peer's milliseconds, one at a time on each peer. @returns the tasks of each peer */
function runThrough(
  schedule: Schedule,
  taskMs: Readonly<Record<string, number>>,
): { made: Record<string, number>; endMs: number } {
  const peers = Object.entries(taskMs).map(([peer, ms]) => ({
    peer,
    ms,
    made: 0,
    dueMs: 0,
    leases: [] as Lease[],
  }));
  let nowMs = 0;
  const feed = (event: ScheduleEvent): void => {
    for (const effect of schedule.step(event, nowMs)) {
      const peer = peers.find((each) => 'peer' in effect && each.peer === effect.peer);
      if (peer === undefined || !('task' in effect)) continue;
      if (peer.leases.length === 0) peer.dueMs = nowMs + peer.ms;
      if (effect.kind === 'lease') peer.leases.push(effect);
      else peer.leases = peer.leases.filter(({ task }) => task !== effect.task);
    }
  };
  feed(joined(...peers.map(({ peer }) => ({ peer, isLocal: peer === 'local' }))));
  while (schedule.leases > 0) {
    const next = peers
      .filter(({ leases }) => leases.length > 0)
      .reduce((a, b) => (b.dueMs < a.dueMs ? b : a));
    nowMs = next.dueMs;
    next.dueMs += next.ms;
    next.made++;
    const [lease] = next.leases.splice(0, 1);
    if (lease !== undefined) feed({ ...lease, kind: 'task-answered' });
  }
  return { made: Object.fromEntries(peers.map(({ peer, made }) => [peer, made])), endMs: nowMs };
}

type Lease = Extract<ScheduleEffect, { kind: 'lease' }>;

test('peers that are slower than advertised still finish with the others', () => {
  const { endMs } = runThrough(new Schedule(samplePlan(100)), { local: 200, a: 200, b: 2000 });
  expect(endMs).toBeLessThan((1.1 * 100) / (2 / 200 + 1 / 2000));
});

test('pinned tasks move to the coordinator only if their home is far behind', () => {
  const madeWith = (slowMs: number, pinning?: Pinning): Record<string, number> => {
    const schedule = new Schedule(samplePlan(150), false, pinning);
    for (const [at, peer] of ['local', 'a', 'b'].entries()) {
      const layers = Array.from({ length: 50 }, (_, layer) => 50 * at + layer);
      schedule.step({ kind: 'layers-held', peer, layers }, 0);
    }
    return runThrough(schedule, { local: 1000, a: 1000, b: slowMs }).made;
  };
  expect(madeWith(1080)).toEqual({ local: 50, a: 50, b: 50 });
  const { local = 0, a } = madeWith(1500);
  expect([local > 53, a]).toEqual([true, 50]);
  expect(madeWith(1500, 'tight')).toEqual({ local: 50, a: 50, b: 50 });
  expect(madeWith(4000, 'tight')['b']).toBeLessThan(40);
});

test('scheduling the 282,000 tasks of a 1T model takes a linear number of steps', {
  tags: 'long',
}, () => {
  const readsFor = (count: number): number => {
    const sample = samplePlan(2);
    let reads = 0;
    const tasks = new Proxy(Array(count).fill(sample.tasks[0]), {
      get: (target, key) => {
        reads++;
        return Reflect.get(target, key);
      },
    });
    const { made } = runThrough(new Schedule({ ...sample, tasks }), { local: 200, a: 200, b: 600 });
    expect(Object.values(made).reduce((sum, each) => sum + each)).toBe(count);
    return reads;
  };
  expect(readsFor(282_000)).toBeLessThan(110 * readsFor(2820));
});
