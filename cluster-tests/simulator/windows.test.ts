/**
 * Goal: a run in several windows gives the right files, imatrix and scores whatever happens, and a machine that is
 * caught miscomputing leaves nothing behind in earlier windows.
 * Method: the simulator with the real windows and provenance record. More seeds:
 * `npm run simulate -- --stream [--measure] --from N --count N`.
 */

import { expect, test } from 'vitest';
import { expectEvents } from './expect-events.ts';
import { calmNetwork } from './fakes/network.ts';
import { calmCalibration, calmScenario, type MeasureScenario, type Scenario } from './scenario.ts';
import { type Outcome, simulateStream, simulateStreamedMeasure } from './simulate.ts';
import { testSeeds } from './test-seeds.ts';

const AGAIN = 'npm run simulate -- --stream';
const CAUGHT = 'worker1 has damaged memory';

testSeeds(
  'streaming produces correct files',
  { from: 1, to: 15 },
  simulateStream,
  `${AGAIN} --seed`,
);
testSeeds(
  'streaming produces a correct imatrix',
  { from: 1, to: 6, tags: 'long' },
  simulateStreamedMeasure,
  `${AGAIN} --measure --seed`,
);

const DAMAGE = new RegExp(CAUGHT);
const DOWNLOAD = /begins a download/;

test.each([
  [
    'redoes wrong blocks of an output that was offline when they were found',
    1001202,
    [DAMAGE, /ends: .*worker1 is offline/, DOWNLOAD],
  ],
  [
    'finishes its rechecks when it is interrupted',
    1001313,
    [/is interrupted/, DAMAGE, /ends: QD-1301/],
  ],
  [
    'redoes blocks from before a crash when it detects a faulty machine',
    1001161,
    [/coordinator is killed/, DAMAGE, DOWNLOAD],
  ],
])('a stream %s', async (_, seed, events) => {
  expectEvents(await simulateStream(seed, { traced: true }), events);
});

test('a stream sends no source to a worker whose disk is full with an output', async () => {
  const outcome = await simulateStream(1000797, { traced: true });
  expectEvents(outcome, [/→ worker1 .*"assemble"/, /→ worker1 .*"seal"/]);
  expect(outcome.account.sentBytes.has('source')).toBe(false);
});

test.each([
  [
    'redoes wrong blocks that were in flight when it restarted',
    1000373,
    [/→ worker\d .*"write"/, DAMAGE, /starts again without it/, DOWNLOAD],
  ],
  [
    'deletes what workers hold of a pass with a bad chunk',
    1000148,
    [/→ worker\d .*"keepsSums":true/, /produces NaN.*starts again/, DOWNLOAD],
  ],
  [
    'moves one-layer windows off a slow coordinator',
    1000175,
    [/→ worker1 .*"request":{"kind":"stage".*"from":[1-6]/],
  ],
  [
    'waits for a worker that has space for its outputs',
    1000395,
    [/coordinator is killed/, /coordinator starts/, /worker1 connected/, /→ worker1 .*"assemble"/],
  ],
])('a calibrating stream %s', { tags: 'long' }, async (_, seed, events) => {
  expectEvents(await simulateStreamedMeasure(seed, { traced: true }), events);
});

test('a stream repairs a bad write in the header of a draft', { tags: 'long' }, async () => {
  const scenario = { ...calmCalibration(0), chunks: 2, badWrites: 0.3, calmFromMs: 300 };
  const faults: string[][] = [];
  for (let seed = 1; seed <= 8; seed++) {
    const outcome = await simulateStreamedMeasure(seed, { scenario, traced: true });
    expect(outcome.violation).toBeUndefined();
    if (outcome.trace.some((line) => line.endsWith('.gguf: bad write at 0')))
      faults.push([...outcome.faults]);
  }
  // If the repair fails too, the run ends, and the next one succeeds.
  expect(faults).toContainEqual([]);
  expect(faults).toContainEqual(['QD-6004']);
});

const caughtLate: Partial<Scenario> = {
  ...{ kind: 'troubled', workers: 2, startsMs: [0, 0], damaged: 1, repeats: 1 },
  ...{ network: calmNetwork, misfortunes: [], badWrites: 0, deathAtDisk: undefined },
  ...{ frail: undefined, far: undefined },
  stream: { layers: 3, prefetches: true, isCaughtLate: true },
};

const lineOf = ({ trace }: Outcome, text: string): number =>
  trace.findIndex((line) => line.includes(text));

test('bad writes are repaired without another download', async () => {
  const badDisk = { badWrites: 0.05, calmFromMs: 600_000 };
  const scenario = { ...caughtLate, ...badDisk, damaged: undefined, repeats: 0 };
  let badWrites = 0;
  // Every third seed has its outputs on workers, which read them back only at the end.
  for (const seed of [1, 2, 5, 7]) {
    const outcome = await simulateStream(seed, { scenario, traced: true });
    expect(outcome, `seed ${seed}`).toMatchObject({ violation: undefined, faults: [] });
    expect(outcome.trace.filter((line) => line.includes('begins a download'))).toHaveLength(1);
    badWrites += outcome.trace.filter((line) => line.includes('bad write')).length;
  }
  expect(badWrites).toBeGreaterThan(0);
});

// Only a machine that gets more work can be caught later; the files of the other seeds stay wrong.
test('blocks of earlier windows are recomputed with one extra download', async () => {
  let caught = 0;
  for (let seed = 1; seed <= 12; seed++) {
    const outcome = await simulateStream(seed, { scenario: caughtLate, traced: true });
    const [caughtAt, wrongAt] = [lineOf(outcome, CAUGHT), lineOf(outcome, '(sealed) is wrong')];
    if (caughtAt < 0 || (wrongAt >= 0 && wrongAt < caughtAt)) continue;
    caught++;
    expect(outcome, `seed ${seed}`).toMatchObject({ violation: undefined, faults: [] });
    expect(outcome.trace.filter((line) => line.includes('begins a download'))).toHaveLength(2);
  }
  expect(caught).toBeGreaterThan(2);
});

test('wrong blocks of earlier windows are recomputed after a crash', { tags: 'long' }, async () => {
  let crashes = 0;
  for (let step = 10; step < 130; step += 6) {
    const deathAtDisk = { step, when: 'after', how: 'power cut' } as const;
    const scenario = { ...caughtLate, deathAtDisk };
    const outcome = await simulateStream(1, { scenario, traced: true });
    const caught = lineOf(outcome, CAUGHT);
    if (caught < 0 || caught > lineOf(outcome, 'coordinator loses power')) continue;
    crashes++;
    expect(outcome.violation, `step ${step}`).toBeUndefined();
  }
  expect(crashes).toBeGreaterThan(0);
});

test.each([
  ['one window', undefined],
  ['several windows', caughtLate.stream],
])(
  'a run that has left out a chunk resumes its outputs in %s',
  { tags: 'long' },
  async (_, stream) => {
    const scenario: Partial<MeasureScenario> = {
      ...calmScenario(0),
      kind: 'troubled',
      stream,
      chunks: 4,
      chunkMs: 1,
      badAt: new Map([[1, 0]]),
      quantizes: true,
      refines: false,
      deathAtDisk: { step: 300, when: 'after', how: 'kill' },
    };
    const { violation, deaths } = await simulateStreamedMeasure(2, { scenario });
    expect({ violation, deaths }).toEqual({ violation: undefined, deaths: 1 });
  },
);

test.each([
  ['one window', undefined],
  ['several windows', caughtLate.stream],
])('wrong activations are discarded in %s', { tags: 'long' }, async (_, stream) => {
  const scenario: Partial<MeasureScenario> = {
    ...{
      ...caughtLate,
      stream,
      damaged: 2,
      damagesLayers: true,
      chunks: 20,
      chunkMs: 20,
      badAt: new Map(),
    },
    quantizes: true,
    refines: true,
    slow: undefined,
    outputs: undefined,
  };
  const outcome = await simulateStreamedMeasure(1, { scenario, traced: true });
  expect(outcome.violation).toBeUndefined();
  expect(lineOf(outcome, 'starts again without it')).toBeGreaterThan(0);
});
