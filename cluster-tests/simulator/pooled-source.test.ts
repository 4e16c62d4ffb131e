/**
 * Goal: workers keep their layers for all sweeps, and no loss of a machine or wrong download changes a result.
 * Method: `--best` in the simulator, compared with one undisturbed machine. More seeds:
 * `npm run simulate -- --best --pooled --from N --count N`.
 *
 * @module-tag long
 */

import { expect, test } from 'vitest';
import { sampleCount, sampleEvery } from '../support/soak.ts';
import { expectEvents, findEventMs } from './expect-events.ts';
import { calmCalibration, type MeasureScenario } from './scenario.ts';
import {
  type Outcome,
  simulateBest,
  simulatePipelinedBest,
  simulatePooledBest,
} from './simulate.ts';
import { testSeeds } from './test-seeds.ts';

const stream = { layers: 3, prefetches: true, isCaughtLate: false, workersKeep: 'own' } as const;
const CHUNKS = 32;
const calm: Partial<MeasureScenario> = {
  ...calmCalibration(2),
  chunks: CHUNKS,
  best: 'MIXR',
  stream,
  hub: { flips: 0, hasNoWay: [] },
};
const troubled = { ...calm, kind: 'troubled', calmFromMs: 600_000 } as const;

const play = (scenario: Partial<MeasureScenario>) =>
  simulatePooledBest(1, { scenario, traced: true });
const countFetches = ({ trace }: Outcome, machine: string): number =>
  trace.filter((line) => line.includes(`${machine} downloads`)).length;

testSeeds(
  'a pooled source gives the results of a single machine despite random failures',
  { from: 1, to: sampleCount(4, 2) },
  simulatePooledBest,
  'npm run simulate -- --best --pooled --seed',
);

testSeeds(
  'two windows at once give the results of a single machine despite random failures',
  { from: 1, to: sampleCount(3, 2) },
  simulatePipelinedBest,
  'npm run simulate -- --best --pipelined --seed',
);

test('only the first sweep downloads, and the plain type is still scored', async () => {
  const outcome = await play(calm);
  expectEvents(outcome, [/worker\d downloads/, /begins a download/, /begins a download/]);
  const [, second] = outcome.trace.filter((line) => line.includes('begins a download'));
  const later = outcome.trace.slice(outcome.trace.indexOf(second ?? ''));
  expect(later.filter((line) => line.includes('downloads from the hub'))).toEqual([]);
  expect(outcome.best?.plainScores).toBeDefined();
});

test('a window is calibrated before the one before it is quantized', async () => {
  const outcome = await play(calm);
  expect(outcome.violation).toBeUndefined();
  const calibratesLater = findEventMs(outcome, /"from":3,"to":4.*"keepsSums":true/);
  expect(calibratesLater).toBeLessThan(findEventMs(outcome, /"kind":"lease".*"blk\.1\./));
});

test('Gram matrices and blocks stay at their homes, unless windows have to run one by one', async () => {
  const sentBy = async (prefetches: boolean) => {
    const { violation, account } = await play({ ...calm, stream: { ...stream, prefetches } });
    expect(violation).toBeUndefined();
    return account.sentBytes;
  };
  const [pipelined, serial] = [await sentBy(true), await sentBy(false)];
  expect(pipelined.get('sums')).toBeLessThan((serial.get('sums') ?? 0) / 2);
  expect(pipelined.get('source')).toBeLessThan((serial.get('source') ?? 0) / 10);
});

test('a home that is lost with its Gram matrices costs only the running windows', async () => {
  const undisturbed = await play(troubled);
  const atMs = findEventMs(undisturbed, /→ worker1 .*"kind":"lease".*"blk\.4\./);
  const misfortunes = [{ atMs, machine: 1, what: { kind: 'kill', awayMs: 100_000 } }] as const;
  const outcome = await play({ ...troubled, misfortunes });
  expectEvents(outcome, [/worker1 is killed/, /has left with the Gram matrices/, /has done all/]);
  // The first window has three of the seven layers, and has ended by then.
  const repeated = outcome.passed - undisturbed.passed;
  expect(repeated).toBeGreaterThan(0);
  expect(repeated).toBeLessThanOrEqual(5 * CHUNKS);
});

test('weights that vanish from a home between sweeps cost one note, and no declined layer', async () => {
  const atMs = findEventMs(await play(troubled), /"keepsSums":true/) - 100;
  const misfortunes = [{ atMs, machine: 1, what: { kind: 'deleted files' } }] as const;
  const outcome = await play({ ...troubled, misfortunes });
  expectEvents(outcome, [/has done all/]);
  const notes = outcome.trace.filter((line) => /worker1 (has lost|gets no layers)/.test(line));
  expect(notes).toEqual([expect.stringContaining('has lost or damaged weights')]);
});

test('the search samples rows without fetching their whole fragments', async () => {
  const { violation, account } = await play(calm);
  expect(violation).toBeUndefined();
  expect(account.sentBytes.get('slice')).toBeGreaterThan(0);
});

test('the layers of a local source cross the network once in a run of several windows', async () => {
  const scenario = {
    ...calmCalibration(2),
    best: 'MIXR',
    storedWindowLayers: 3,
    sharesSweeps: true,
  } as const;
  const { violation, account } = await simulateBest(1, { scenario });
  expect(violation).toBeUndefined();
  expect(account.sentBytes.get('source')).toBeGreaterThan(0);
  expect(account.sentAgain()).toEqual([]);
});

test('a coordinator without space runs its layers from the disks of its workers', async () => {
  const outcome = await play({ ...calm, stream: { ...stream, workersKeep: 'all' } });
  expectEvents(outcome, [/copies a segment/]);
});

test.each(
  sampleEvery(
    [
      ['a worker', 1],
      ['the coordinator', 0],
    ],
    2,
  ),
)('workers download nothing again after %s restarts', async (_, machine) => {
  const undisturbed = await play(troubled);
  const atMs = findEventMs(undisturbed, /"keepsSums":true/);
  const misfortunes = [{ atMs, machine, what: { kind: 'kill', awayMs: 1000 } }] as const;
  const outcome = await play({ ...troubled, misfortunes });
  expectEvents(outcome, [/is killed/, /→ worker1 .*"kind":"stage"/]);
  expect(countFetches(outcome, 'worker1')).toBeGreaterThan(0);
  expect(countFetches(outcome, 'worker1')).toBe(countFetches(undisturbed, 'worker1'));
});

test('the layers of a worker that stays away are streamed', async () => {
  const atMs = findEventMs(await play(troubled), /→ worker1 .*"keepsSums":true/);
  const misfortunes = [{ atMs, machine: 1, what: { kind: 'kill', awayMs: 500_000 } }] as const;
  const outcome = await play({ ...troubled, misfortunes });
  expectEvents(outcome, [/worker1 is killed/, /cannot store its layers now/, /has done all/]);
  expect(findEventMs(outcome, /has done all/)).toBeLessThan(atMs + 500_000);
});

test('a wrong bit that a worker downloads ends the run, and leaves nothing behind', async () => {
  const outcome = await play({
    ...troubled,
    calmFromMs: 20_000,
    hub: { flips: 0.2, hasNoWay: [] },
  });
  expectEvents(outcome, [/coordinator ends: .*SHA-256/, /has done all/]);
});

test('workers delete the layers of a download that turned out wrong', async () => {
  // Only a calm run checks their disks at its end.
  const outcome = await play({ ...calm, calmFromMs: 20_000, hub: { flips: 0.2, hasNoWay: [] } });
  expectEvents(outcome, [/worker\d downloads/, /coordinator ends: .*SHA-256/, /has done all/]);
});

test("a keeper's wrong copy of a verified file is replaced without ending the run", async () => {
  // In this seed, a keeper downloads a wrong bit, and then fails before its copy is hashed.
  const scenario = { hub: { flips: 0.04, hasNoWay: [] } };
  const outcome = await simulatePooledBest(119, { scenario, traced: true });
  expectEvents(outcome, [/worker2 has lost or damaged weights/, /has done all/]);
  const failures = outcome.trace.filter((line) => /coordinator ends|gets no layers at/.test(line));
  expect(failures).toEqual([]);
});
