/** Goal: every layer has one home, every window has work for every machine, and no worker keeps more than it offers. */

import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import type { HomePlan, RunConditions } from './conditions.ts';
import {
  findShortfall,
  fitsInCaches,
  keepElsewhere,
  listStages,
  planHomes,
  workerDiskBytes,
} from './home-plan.ts';
import { joinWindows } from './windows.ts';

const LAYER_BYTES = 1e9;
const LAYERS = 23;
const smallest = Array.from({ length: LAYERS + 1 }, (_, from) => ({
  from,
  to: from + 1,
  tensors: [],
  ranges: [],
}));

interface Worker {
  /** Disk space and memory count layers, and the speed is relative to the coordinator's. */
  readonly disk: number;
  readonly memory?: number;
  readonly speed?: number;
}

function describeRun(workers: readonly Worker[], options = {}): RunConditions {
  const search = {
    forward: { layers: smallest.slice(1) },
    model: { boundaries: smallest.map(() => []) },
    layers: smallest.map(() => ({ sourceBytes: LAYER_BYTES, multiplications: 1e9 })),
    tokens: 10_000,
  };
  const coordinator: Worker = { disk: Infinity };
  const members = [coordinator, ...workers].map(({ disk, memory = Infinity, speed = 1 }, at) => ({
    peer: String(at),
    isLocal: at === 0,
    speed: speed * 1e11,
    spaceBytes: disk * LAYER_BYTES,
    totalMemoryBytes: memory * LAYER_BYTES,
  }));
  const spec = {
    request: { kind: 'quantize', ...options },
    passes: { search },
    expected: { named: [], mixes: [] },
  };
  // The planner reads nothing else.
  return { spec, weights: {}, machines: { members }, begun: {} } as unknown as RunConditions;
}

function place(run: RunConditions, layers: number) {
  const windows = joinWindows(smallest, layers);
  const plan = planHomes(run, smallest)(windows, false) ?? expect.unreachable();
  return { windows, plan, pooled: keepElsewhere(run, plan, windows, () => false) };
}

const spell = ({ layers }: HomePlan, key: 'peer' | 'keeper'): string =>
  layers.map((home) => home[key] ?? '-').join('');

test('equal machines take turns, and the coordinator has the head', () => {
  const { plan } = place(describeRun([{ disk: 20 }, { disk: 4 }]), 3);
  expect(spell(plan, 'peer')).toBe('012012012012012012012210');
  expect(spell(plan, 'keeper')).toBe('-1--1--1--1--1--1--1221-');
});

test('a machine that is three times as fast gets three times the layers', () => {
  const { plan } = place(describeRun([{ disk: 30, speed: 3 }]), 4);
  expect(spell(plan, 'peer')).toBe(`${'0111'.repeat(5)}1110`);
});

test('a machine that does not compute keeps the layers of others', () => {
  const { pooled } = place(describeRun([{ disk: 30, speed: 0 }]), 1);
  expect(spell(pooled, 'peer')).toBe('0'.repeat(LAYERS + 1));
  expect(spell(pooled, 'keeper')).toBe(`${'1'.repeat(LAYERS)}-`);
});

test('a worker that would be idle in a window runs the layer that it keeps', () => {
  const { plan, pooled } = place(describeRun([{ disk: 30 }, { disk: 30 }]), 2);
  expect(spell(plan, 'peer')).toMatch(/^010212010212/);
  expect(spell(pooled, 'peer')).toMatch(/^211212211212/);
  expect(spell(pooled, 'keeper')).toMatch(/^211212211212/);
});

test('a slower worker keeps the layers of the coordinator, but does not run them', () => {
  const run = describeRun([{ disk: 30 }, { disk: 30, speed: 0.2 }]);
  const { plan, pooled } = place(run, 2);
  const count = (homes: HomePlan, key: 'peer' | 'keeper'): number =>
    homes.layers.filter((home) => home[key] === '2').length;
  expect(count(plan, 'peer')).toBeGreaterThan(0);
  expect(count(pooled, 'peer')).toBe(count(plan, 'peer'));
  expect(count(pooled, 'keeper')).toBeGreaterThan(count(plan, 'keeper'));
});

test.each([{ stream: true }, { assembly: 'left' }])('workers keep nothing with %j', (options) => {
  const { pooled } = place(describeRun([{ disk: 30 }], options), 2);
  expect(spell(pooled, 'keeper')).toBe('-'.repeat(LAYERS + 1));
});

test("windows are too large if a worker's layers exceed half its memory", () => {
  const run = describeRun([{ disk: 30, memory: 5 }]);
  const fits = (layers: number): boolean => {
    const { plan, windows } = place(run, layers);
    return fitsInCaches(run, listStages(plan, windows));
  };
  expect([fits(4), fits(6)]).toEqual([true, false]);
});

test('with the reported shortfall added to one disk, all layers are kept', () => {
  const run = describeRun([{ disk: 8 }, { disk: 8 }]);
  const more = (findShortfall(run.spec, place(run, 3).pooled, Infinity) ?? 0) / LAYER_BYTES;
  const countUnkept = (disk: number): number =>
    place(describeRun([{ disk }, { disk: 8 }]), 3).pooled.layers.filter(({ keeper }) => !keeper)
      .length;
  // The head stays on the coordinator.
  expect([countUnkept(8 + more), countUnkept(7 + more)]).toEqual([1, 2]);
});

test('stages cover all layers in order, and stay within every disk', async () => {
  const worker = fc.record({ disk: fc.nat(20), speed: fc.constantFrom(0, 0.2, 1, 4) });
  await fc.assert(
    fc.property(
      fc.array(worker, { minLength: 1, maxLength: 4 }),
      fc.integer({ min: 1, max: 12 }),
      (workers, layers) => {
        const run = describeRun(workers);
        const { pooled, windows } = place(run, layers);
        const stages = listStages(pooled, windows);
        expect([...stages.map(({ from }) => from), LAYERS + 1]).toEqual([
          0,
          ...stages.map(({ to }) => to),
        ]);
        for (const { peer, spaceBytes, speed } of run.machines.members) {
          expect(workerDiskBytes(run.spec, pooled, windows, peer)).toBeLessThanOrEqual(spaceBytes);
          if (speed === 0) expect(spell(pooled, 'peer')).not.toContain(peer);
        }
      },
    ),
  );
});
