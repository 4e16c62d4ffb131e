/**
 * Goal: whatever befalls a cluster while it measures, the matrix is that of the chunks, without
 * those that are bad, and nothing is run twice without need.
 * Method: the real roles in a simulated world, over layers that depend on every bit of weights and
 * states; a plain loop over chunks and layers says what must come out. More seeds:
 * `npm run simulate -- --measure --from N --count N`.
 */

import { describe, expect, test } from 'vitest';
import { sumsBytes } from '../../daemon/core/importance/statistics.ts';
import { measuredModel } from '../../daemon/core/models/forward/measured-model.ts';
import type { OlderBuild } from './builds.ts';
import { expectEvents, findEventMs } from './expect-events.ts';
import { calmNetwork } from './fakes/network.ts';
import { CHUNK_TOKENS, worldModel } from './measured-model.ts';
import { calmCalibration, type MeasureScenario } from './scenario.ts';
import { simulateMeasure, simulateStreamedMeasure } from './simulate.ts';
import { testSeeds } from './test-seeds.ts';

const LAYERS = 7;
const HEAD = { perplexity: false, output: false, signed: true } as const;

const WHAT = 'the imatrix is correct despite random failures';
const AGAIN = 'npm run simulate -- --measure --seed';

testSeeds(WHAT, { from: 1, to: 2 }, simulateMeasure, AGAIN);
testSeeds(WHAT, { from: 3, to: 25, tags: 'long' }, simulateMeasure, AGAIN);

test('the imatrix is right if the run fails while the coordinator relays a download', {
  tags: 'long',
}, async () => {
  const relay = /worker1 asks coordinator for source/;
  const calm = { ...calmCalibration(3), hub: { flips: 0, hasNoWay: [1] } };
  const atMs = findEventMs(await simulateMeasure(1, { scenario: calm, traced: true }), relay);
  const misfortunes = [{ atMs, machine: 0, what: { kind: 'full disk', forMs: 4000 } as const }];
  const scenario = { ...calm, kind: 'troubled', misfortunes, calmFromMs: atMs + 4000 } as const;
  const outcome = await simulateMeasure(1, { scenario, traced: true });
  expectEvents(outcome, [relay, /ends: QD-6102/, relay]);
});

test('the imatrix is right if a remote link is too slow for layers', { tags: 'long' }, async () => {
  const outcome = await simulateMeasure(1000112, { traced: true });
  expectEvents(outcome, [/worker1 is not used for measuring/]);
});

test('the only chunk of the last group may turn out bad after a worker has kept its sums', {
  tags: 'long',
}, async () => {
  const scenario = { ...calmCalibration(2), chunks: 33, refines: true, badAt: new Map([[32, 5]]) };
  const outcome = await simulateMeasure(1, { scenario, traced: true });
  expectEvents(outcome, [/"chunks":\[32\].*"keepsSums":true/, /chunk 32 produces NaN/]);
});

test('a bad chunk in the last layer is taken out of the Gram matrices that workers keep', {
  tags: 'long',
}, async () => {
  const scenario = { ...calmCalibration(2), badAt: new Map([[1, LAYERS - 1]]) };
  const outcome = await simulateMeasure(1, { scenario, traced: true });
  expectEvents(outcome, [/← worker\d .*"kept":[1-9]/, /chunk 1 produces NaN/]);
});

test('a slow coordinator hands layers to its worker', { tags: 'long' }, async () => {
  const scenario = {
    ...calmCalibration(1),
    chunks: 100,
    chunkMs: 200,
    refines: false,
    quantizes: false,
    slow: { machine: 0, times: 10 },
  };
  const outcome = await simulateMeasure(1, { scenario, traced: true });
  expectEvents(outcome, [/the coordinator is \d+ times slower/, /→ worker1 .*"from":[01],"to":7/]);
});

test.each([
  ['one window', simulateMeasure],
  ['a stream', simulateStreamedMeasure],
])(
  'repeating a finished calibrating command keeps its files: %s',
  { tags: 'long' },
  async (_, simulate) => {
    const scenario = { ...calmCalibration(1), isRepeated: true };
    const outcome = await simulate(2, { scenario, traced: true });
    expectEvents(outcome, [/has done all/, /has done all/]);
    expect(outcome.faults).toEqual([]);
  },
);

// Goal: who stops a long measurement neither waits for the group that is under way nor loses it.
// Method: two groups, each of 112 s in seven layers; a layer of 16 s ends before the machine stops.
test.each([0, 1])(
  'with %i workers, an interrupted calibration stops promptly and resumes',
  async (workers) => {
    const misfortunes = [100_000, 200_000].map((atMs) => {
      return { atMs, machine: 0, what: { kind: 'interrupt' } as const };
    });
    const scenario: Partial<MeasureScenario> = {
      ...{ kind: 'troubled', workers, coordinatorWorks: true, startsMs: [0], calmFromMs: 300_000 },
      ...{
        chunks: 32,
        chunkMs: 1000,
        ubatchChunks: 0,
        isStreamed: false,
        replicas: 1,
        misfortunes,
      },
      ...{ frail: undefined, slow: undefined, far: undefined, older: undefined, hub: undefined },
      ...{ deathAtDisk: undefined, badAt: new Map(), quantizes: false, network: calmNetwork },
      refines: false,
    };
    // With some seeds the layers move between the two machines, and a group that was begun begins again.
    const outcome = await simulateMeasure(5, { scenario, traced: true });
    expect(outcome.violation).toBeUndefined();
    const at = (what: string): number[] =>
      outcome.trace.filter((line) => line.includes(what)).map((line) => Number.parseFloat(line));
    const ends = at('coordinator ends: QD-1301');
    expect(ends).toHaveLength(2);
    for (const [index, begin] of at('is interrupted').entries()) {
      expect((ends[index] ?? 0) - begin).toBeLessThan(17);
    }
    // Each time the last half minute and a layer.
    expect(outcome.passed).toBeLessThanOrEqual(32 * LAYERS + 2 * 3 * 16);
  },
);

test('a worker adds up its Gram matrices before it sends them', async () => {
  const scenario = { ...calmCalibration(2), chunks: 50, quantizes: false };
  const outcome = await simulateMeasure(1, { scenario, traced: true });
  expectEvents(outcome, [/"group":0,.*"keepsSums":true/, /"group":3,.*"keepsSums":true/]);
  const { forward } = await worldModel();
  const { statistics } = measuredModel(forward, CHUNK_TOKENS, { ...HEAD, moments: true });
  // Of four groups, two machines send their layers' sums once.
  expect(outcome.account.sentBytes.get('sums')).toBeLessThan(sumsBytes(statistics.flat()));
});

describe('with five machines and 100 chunks', { tags: 'long' }, () => {
  const quiet: Partial<MeasureScenario> = {
    kind: 'calm',
    workers: 5,
    coordinatorWorks: false,
    chunks: 100,
    misfortunes: [],
    frail: undefined,
    startsMs: [0, 0, 0, 0, 0],
    calmFromMs: 0,
    chunkMs: 20,
    replicas: 1,
    hintCopies: 1,
    badAt: new Map(),
    refines: false,
    quantizes: false,
    hub: undefined,
    slow: undefined,
    far: undefined,
    older: undefined,
  };

  // A stage of two layers is 13 minutes at a group; the whole takes longer than a world is given.
  const slow: Partial<MeasureScenario> = {
    chunkMs: 25_000,
    calmFromMs: 10_000_000,
    network: calmNetwork,
  };

  test.each<[string, Partial<MeasureScenario>]>([
    ['nothing goes wrong', {}],
    ['no hint arrives', { hintCopies: 0 }],
    ['every hint comes twice', { hintCopies: 2 }],
    ['two machines share each stage', { replicas: 2 }],
    ['all machines share all layers', { replicas: 5 }],
    ['each micro-batch has one chunk', { ubatchChunks: 1 }],
    ['weights do not fit into memory', { isStreamed: true }],
    ['a lease outlasts the inactivity timeout', slow],
    ['each machine fetches its part', { hub: { flips: 0, hasNoWay: [2] } }],
    ['as many machines as layers', { workers: 7, startsMs: [0, 0, 0, 0, 0, 0, 0] }],
  ])('%s: each chunk runs through each layer once', async (_, scenario) => {
    const outcome = await simulateMeasure(1, { scenario: { ...quiet, ...scenario } });
    expect(outcome.violation).toBeUndefined();
    expect(outcome.passed).toBe(100 * LAYERS);
  });

  test.each([
    ['whole groups', 1e9],
    ['is not used for measuring', 1],
  ])(
    'with a machine across the internet ("%s"), each chunk runs through each layer once',
    async (what, speed) => {
      const link = { toBytesPerSecond: speed, fromBytesPerSecond: speed };
      const scenario = { ...quiet, far: { machine: 2, link } };
      const { trace, ...outcome } = await simulateMeasure(1, { scenario, traced: true });
      expect(outcome).toMatchObject({ violation: undefined, passed: 100 * LAYERS });
      expect(trace.filter((line) => line.includes('internet connection'))).toEqual([
        expect.stringContaining(what),
      ]);
    },
  );

  const home = {
    ...{ ...quiet, kind: 'troubled' as const, network: calmNetwork, coordinatorWorks: true },
    calmFromMs: 10_000,
  };

  test('stops assigning work to a machine whose link breaks on every transfer', async () => {
    const scenario = { ...home, workers: 1, frail: 1 };
    const { violation, measuredMs } = await simulateMeasure(1, { scenario });
    expect(violation).toBeUndefined();
    // Without any other machine it takes 13 s, and where that one gets work again and again 330 s.
    expect(measuredMs).toBeLessThan(100_000);
  });

  test('machines that change networks continue, even if they cannot reach each other', async () => {
    const what = { kind: 'move' } as const;
    const misfortunes = [1, 2, 3].map((machine) => ({ atMs: 2_500 * machine, machine, what }));
    // Some seeds would add a power cut.
    const scenario = { ...home, misfortunes, deathAtDisk: undefined };
    const seeds = [1, 2, 3, 4];
    let totalMs = 0;
    for (const seed of seeds) {
      const outcome = await simulateMeasure(seed, { scenario });
      expect(outcome.violation).toBeUndefined();
      expect(outcome.measuredMs).toBeLessThan(60_000);
      totalMs += outcome.measuredMs;
    }
    expect(totalMs / seeds.length).toBeLessThan(45_000);
  });

  test('bad chunks are removed from every layer, even if a whole group is bad', async () => {
    // The last group has four chunks.
    const badAt = new Map([
      [3, 6],
      [17, 0],
      [18, 3],
      ...[96, 97, 98, 99].map((chunk) => [chunk, chunk - 94] as const),
    ]);
    for (const hintCopies of [1, 0]) {
      const scenario = { ...quiet, badAt, hintCopies };
      const { violation } = await simulateMeasure(2, { scenario });
      expect(violation).toBeUndefined();
    }
  });

  test('outputs are made without a chunk that turned out bad in the last layer', async () => {
    const badAt = new Map([[99, LAYERS - 1]]);
    const scenario = { ...quiet, quantizes: true, badWrites: 0, chunkMs: 200, badAt };
    const { violation } = await simulateMeasure(6, { scenario });
    expect(violation).toBeUndefined();
  });

  test('a bit flipped in a download never affects the imatrix, whichever machine used it', async () => {
    const kind = 'troubled' as const;
    const outcomes = [];
    for (const coordinatorWorks of [false, true]) {
      const hub = { flips: 0.02, hasNoWay: [2] };
      const scenario = { ...quiet, kind, hub, coordinatorWorks, chunks: 33, calmFromMs: 30_000 };
      outcomes.push(await simulateMeasure(4, { scenario }));
    }
    expect(outcomes.map(({ violation }) => violation)).toEqual([undefined, undefined]);
    for (const { faults } of outcomes) expect(new Set(faults)).toEqual(new Set(['QD-6801']));
  });

  test('calibration continues if a machine that shares a stage dies with open leases', async () => {
    const shared = { ...quiet, replicas: 2, ubatchChunks: 4, chunkMs: 100, network: calmNetwork };
    const what = { kind: 'kill', awayMs: 3_600_000 } as const;
    // Early and late in the calibration.
    for (const [at, atMs] of [8_000, 16_000].entries()) {
      const misfortunes = [{ atMs, machine: 1 + at, what }];
      const end = { kind: 'one death' as const, calmFromMs: 30_000 };
      const scenario = { ...shared, ...end, misfortunes, isStreamed: false };
      const { violation, passed } = await simulateMeasure(2, { scenario });
      expect(violation).toBeUndefined();
      expect(passed).toBeGreaterThan(100 * LAYERS);
      // Of each machine two leases are open, of a group each.
      expect(passed).toBeLessThanOrEqual(100 * LAYERS + 2 * 16 * LAYERS);
    }
  });

  test('a machine that is much slower than it claims does not stall the run', async () => {
    const times = { chunks: 200, chunkMs: 200, calmFromMs: 10_000_000, network: calmNetwork };
    const even = { ...quiet, ...times, ubatchChunks: 0, isStreamed: false };
    const slow = { machine: 2, times: 10 };
    const slowdowns: number[] = [];
    for (const seed of [1, 2, 3, 9]) {
      const prompt = await simulateMeasure(seed, { scenario: even });
      const delayed = await simulateMeasure(seed, { scenario: { ...even, slow } });
      expect([prompt.violation, delayed.violation]).toEqual([undefined, undefined]);
      // Only what it had begun when its speed became known runs twice.
      expect(delayed.passed).toBeLessThanOrEqual(200 * LAYERS + 16 * LAYERS);
      slowdowns.push(delayed.measuredMs / prompt.measuredMs);
    }
    // The cost depends on how many layers that machine was given; other seeds reach 1.9.
    expect(Math.max(...slowdowns)).toBeLessThan(1.65);
    expect(slowdowns.reduce((sum, each) => sum + each) / slowdowns.length).toBeLessThan(1.5);
  });

  test('after a mid-run upgrade, sums are reused only if the arithmetic is unchanged', async () => {
    const kind = 'troubled' as const;
    const what = { kind: 'kill', awayMs: 500 } as const;
    const misfortunes = [0, 1, 2, 3].map((machine) => ({ atMs: 12_000, machine, what }));
    const times = { chunkMs: 50, calmFromMs: 30_000, network: calmNetwork };
    const troubled = { ...quiet, ...times, kind, workers: 3, misfortunes };
    const passed = new Map<OlderBuild, number>();
    for (const older of ['same', 'other'] as const) {
      const outcome = await simulateMeasure(3, { scenario: { ...troubled, older } });
      expect(outcome.violation).toBeUndefined();
      expect(outcome.deaths).toBe(4);
      passed.set(older, outcome.passed);
    }
    const again = passed.get('same') ?? 0;
    expect(passed.get('other')).toBeGreaterThan(again);
  });

  test('a coordinator that crashes repeatedly never recomputes a stored group', async () => {
    const restarts = [4_000, 9_000, 14_000].map((atMs) => {
      return { atMs, machine: 0, what: { kind: 'kill', awayMs: 500 } as const };
    });
    const scenario = { ...quiet, misfortunes: restarts, kind: 'troubled' as const };
    const outcome = await simulateMeasure(7, { scenario, traced: true });
    expect(outcome.violation).toBeUndefined();
    expect(outcome.deaths).toBe(3);
    const stored = new Set<string>();
    for (const line of outcome.trace.filter((each) => /coordinator → .*"stage"/.test(each))) {
      const { id, request } = JSON.parse(line.slice(line.indexOf('{')));
      const sums: string[] = request.collect.map((layer: number) => `${layer}/${request.group}`);
      if (id !== undefined)
        expect(
          sums.filter((each) => stored.has(each)),
          line,
        ).toEqual([]);
      for (const each of sums.slice(0, request.sumsStored)) stored.add(each);
    }
    expect(stored.size).toBeGreaterThan(6 * LAYERS);
  });
});
