/**
 * Goal: `--best` gives the same files, imatrix and scores in any number of windows and machines, whatever happens.
 * Method: the real stages in the simulator, compared with one undisturbed machine. More seeds:
 * `npm run simulate -- --best [--stream] --from N --count N`.
 *
 * @module-tag long
 */

import { describe, expect, test } from 'vitest';
import { gramBytes } from '../../daemon/core/importance/gram.ts';
import { measuredModel } from '../../daemon/core/models/forward/measured-model.ts';
import { sampleCount, soakTest } from '../support/soak.ts';
import { expectEvents, findEventMs } from './expect-events.ts';
import { CHUNK_TOKENS, worldModel } from './measured-model.ts';
import { calmCalibration, type MeasureScenario, type PlannedFailure } from './scenario.ts';
import { simulateBest, simulateStreamedBest } from './simulate.ts';
import { testSeeds } from './test-seeds.ts';

const calm = (workers: number): Partial<MeasureScenario> => ({
  ...calmCalibration(workers),
  best: 'MIXR',
});

testSeeds(
  '--best matches a single-machine run despite random failures',
  { from: 1, to: sampleCount(10, 4) },
  simulateBest,
  'npm run simulate -- --best --seed',
);

test('--best keeps each layer on one machine', async () => {
  const { violation, account, trace } = await simulateBest(1, { scenario: calm(2), traced: true });
  expect(violation).toBeUndefined();
  expect(account.sentAgain()).toEqual([]);
  const { fileDigests } = await worldModel();
  expect(account.sentFiles.size).toBeGreaterThan(0);
  const weights = [...fileDigests.values()];
  const others = [...account.sentFiles].filter((digest) => !weights.includes(digest));
  expect(others).toEqual([]);
  expect(trace.some((line) => line.includes('"keepsSums":true'))).toBe(true);
  const looksAhead = trace.some((line) => line.includes('"rank":1'));
  expect(looksAhead).toBe(true);
  expect(trace.some((line) => line.includes('-trial.gguf'))).toBe(true);
});

test('Gram matrices are not transferred unless another machine needs them', async () => {
  const { violation, account, trace } = await simulateBest(1, { scenario: calm(2), traced: true });
  expect(violation).toBeUndefined();
  // The calibration is the pass that runs beside the search with rank 1.
  const lease = trace.find((line) => /"rank":1/.test(line) && /"keepsSums":true/.test(line)) ?? '';
  const run = /"run":"(\w+)"/.exec(lease)?.[1] ?? 'none';
  const [, sumsBytes = Number.NaN] = [...account.sentSums].find(([id]) => id.startsWith(run)) ?? [];
  const head = { perplexity: false, output: false, signed: true, moments: true } as const;
  const { statistics } = measuredModel((await worldModel()).forward, CHUNK_TOKENS, head);
  // The workers have over half of the layers.
  const sent = sumsBytes + (account.sentBytes.get('importance') ?? 0);
  expect(sent).toBeLessThan(gramBytes(statistics.flat()) / 4);
});

test('a search repeats no chunk on a machine that is far slower than it claims', async () => {
  const prompt = await simulateBest(1, { scenario: calm(0) });
  const scenario = { ...calm(0), slow: { machine: 0, times: 1000 }, calmFromMs: 100_000_000 };
  const slow = await simulateBest(1, { scenario });
  expect(slow).toMatchObject({ violation: undefined, passed: prompt.passed });
  expect(slow.measuredMs).toBeGreaterThan(60 * 60_000);
});

test('a worker with little memory gets no more tasks than fit', async () => {
  const scenario = { ...calm(2), workerRamBytes: 12_000 };
  const outcome = await simulateBest(1, { scenario, traced: true });
  expectEvents(outcome, [/→ worker\d .*"kind":"lease"/]);
});

test('a worker can rejoin while a mix is being quantized', async () => {
  const scenario = { ...calm(2), best: 'MIX', kind: 'troubled', calmFromMs: 120_000 } as const;
  const write = /_MIX.gguf: write/;
  const lease = /→ worker1 .*"kind":"lease"/;
  const atMs = findEventMs(await simulateBest(1, { scenario, traced: true }), lease);
  const misfortunes = [{ atMs, machine: 1, what: { kind: 'kill', awayMs: 10 } }] as const;
  const outcome = await simulateBest(1, { scenario: { ...scenario, misfortunes }, traced: true });
  expectEvents(outcome, [/worker1 is killed/, /coordinator – worker1 connected/, write]);
});

test('a stream of a mix probes before it deletes the source', async () => {
  const scenario = { ...calm(1), best: 'MIX' } as const;
  const outcome = await simulateStreamedBest(2, { scenario, traced: true });
  expectEvents(outcome, [/begins a download/, /has measured all/, /_MIX.gguf/]);
  // The probes share the short pass's download, and the output shares the calibration's download.
  expect(outcome.trace.filter((line) => line.includes('begins a download'))).toHaveLength(2);
});

test('repeating a finished --best command keeps its files and scores', async () => {
  const outcome = await simulateBest(1, {
    scenario: { ...calm(0), isRepeated: true },
    traced: true,
  });
  expectEvents(outcome, [/has done all/, /has done all/]);
  expect(outcome.faults).toEqual([]);
});

test.each([
  ['one machine', calm(0)],
  ['a cluster in one window', calm(2)],
  ['a cluster in several windows', { ...calm(2), storedWindowLayers: 3 }],
])('%s resumes after Ctrl-C and a power cut', async (_, machines) => {
  const scenario: Partial<MeasureScenario> = {
    ...machines,
    kind: 'troubled',
    calmFromMs: 120_000,
    misfortunes: [{ atMs: 3000, machine: 0, what: { kind: 'interrupt' } }],
    deathAtDisk: { step: 100, when: 'after', how: 'power cut' },
  };
  const { violation, faults, deaths } = await simulateBest(1, { scenario });
  expect({ violation, faults, deaths }).toEqual({
    violation: undefined,
    faults: ['QD-1301'],
    deaths: 1,
  });
});

test('a stream downloads the source twice', async () => {
  const { violation, trace } = await simulateStreamedBest(2, { scenario: calm(2), traced: true });
  expect(violation).toBeUndefined();
  expect(trace.filter((line) => line.includes('begins a download'))).toHaveLength(2);
});

test('a power cut at the 200th disk operation costs at most one window', async () => {
  const scenario = { ...calm(0), chunkMs: 50, kind: 'troubled', calmFromMs: 600_000 } as const;
  const whole = await simulateBest(1, { scenario });
  const deathAtDisk = { step: 200, when: 'after', how: 'power cut' } as const;
  const resumed = await simulateBest(1, { scenario: { ...scenario, deathAtDisk } });
  expect(resumed).toMatchObject({ violation: undefined, deaths: 1 });
  // A window is one layer, which 20 chunks pass.
  expect(resumed.passed - whole.passed).toBeLessThanOrEqual(20);
});

describe('a single machine that keeps its windows in memory', () => {
  // A window is one layer, which 20 chunks pass.
  const WINDOW_STEPS = 20;

  /** The steps that are repeated after a failure at each of several moments of the calibration. */
  async function countRepeated(chunkMs: number, what: PlannedFailure['what']): Promise<number[]> {
    const scenario = { ...calm(0), chunkMs, kind: 'troubled', calmFromMs: 100_000_000 } as const;
    const whole = await simulateBest(1, { scenario, traced: true });
    const startMs = findEventMs(whole, /_MIXR.gguf: remove journal/);
    const endMs = findEventMs(whole, /has measured all/);
    const repeated: number[] = [];
    for (const share of [0.2, 0.35, 0.5, 0.65, 0.8, 0.98]) {
      const misfortunes = [{ atMs: startMs + share * (endMs - startMs), machine: 0, what }];
      const resumed = await simulateBest(1, { scenario: { ...scenario, misfortunes } });
      expect(resumed.violation).toBeUndefined();
      // The failure has really ended one attempt.
      expect(resumed.deaths + resumed.faults.length).toBe(1);
      repeated.push(resumed.passed - whole.passed);
    }
    return repeated;
  }

  test('loses only the window in progress to Ctrl-C', async () => {
    const repeated = await countRepeated(50, { kind: 'interrupt' });
    expect(Math.max(...repeated)).toBeLessThanOrEqual(WINDOW_STEPS);
  });

  test('loses at most a minute and the window in progress to a power cut', async () => {
    const repeated = await countRepeated(1200, { kind: 'power cut', awayMs: 10 });
    expect(Math.max(...repeated)).toBeGreaterThan(WINDOW_STEPS);
    expect(Math.max(...repeated)).toBeLessThanOrEqual(60_000 / 1200 + WINDOW_STEPS);
  });

  soakTest('loses one window to a power cut if each takes over a minute', async () => {
    const repeated = await countRepeated(4000, { kind: 'power cut', awayMs: 10 });
    expect(Math.max(...repeated)).toBeLessThanOrEqual(WINDOW_STEPS);
  });
});

test('the run restarts if a worker asks for a Gram matrix that it lost in a power cut', async () => {
  const { violation, trace } = await simulateBest(82, { traced: true });
  expect(violation).toBeUndefined();
  expect(trace.some((line) => line.includes('the calibration runs again'))).toBe(true);
});
