/**
 * Goal: `--best` gives the same files, imatrix and scores in any number of windows and machines, whatever happens.
 * Method: the real stages in the simulator, compared with one undisturbed machine. More seeds:
 * `npm run simulate -- --best [--stream] --from N --count N`.
 *
 * @module-tag long
 */

import { expect, test } from 'vitest';
import { worldModel } from './measured-model.ts';
import { calmScenario, type MeasureScenario } from './scenario.ts';
import { simulateBest, simulateStreamedBest } from './simulate.ts';

const calm = (workers: number): Partial<MeasureScenario> => ({
  ...calmScenario(workers),
  best: 4,
  storedWindowLayers: undefined,
  chunkMs: 5,
  replicas: 1,
  waveChunks: 0,
  badAt: new Map(),
  slow: undefined,
  hub: undefined,
});

test.each([2, 4] as const)('method %i keeps each layer on one machine', async (best) => {
  const scenario = { ...calm(2), best };
  const { violation, account, trace } = await simulateBest(1, { scenario, traced: true });
  expect(violation).toBeUndefined();
  expect(account.sentAgain()).toEqual([]);
  const { fileDigests } = await worldModel();
  expect(account.sentFiles.size).toBeGreaterThan(0);
  const weights = [...fileDigests.values()];
  const others = [...account.sentFiles].filter((digest) => !weights.includes(digest));
  // Method 2 may make blocks of its output away from their home, but no blocks of its finalists.
  expect(others.length).toBeLessThanOrEqual(best === 2 ? 1 : 0);
  expect(trace.some((line) => line.includes('"keepsSums":true'))).toBe(true);
  const looksAhead = trace.some((line) => line.includes('"rank":1'));
  expect(looksAhead).toBe(best === 4);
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

test('an interrupted search does not calibrate again if the cache cannot take the imatrix', async () => {
  const scenario = { ...calm(0), best: 2, kind: 'troubled', calmFromMs: 60_000 } as const;
  const whole = await simulateBest(1, { scenario });
  const interrupt = {
    atMs: whole.measuredMs + 500,
    machine: 0,
    what: { kind: 'interrupt' },
  } as const;
  const resumed = await simulateBest(1, { scenario: { ...scenario, misfortunes: [interrupt] } });
  expect(resumed).toMatchObject({ violation: undefined, faults: ['QD-1301'] });
  // The calibration runs 20 chunks through seven layers.
  expect(resumed.passed - whole.passed).toBeLessThan(20 * 7);
});

test('a power cut costs one window, although two are in progress', async () => {
  const scenario = { ...calm(0), chunkMs: 50, kind: 'troubled', calmFromMs: 600_000 } as const;
  const whole = await simulateBest(1, { scenario });
  const deathAtDisk = { step: 200, when: 'after', how: 'power cut' } as const;
  const resumed = await simulateBest(1, { scenario: { ...scenario, deathAtDisk } });
  expect(resumed).toMatchObject({ violation: undefined, deaths: 1 });
  // A window is one layer, which 20 chunks pass.
  expect(resumed.passed - whole.passed).toBeLessThanOrEqual(20);
});

test('the run restarts if a worker asks for a Gram matrix that it lost in a power cut', async () => {
  const { violation, trace } = await simulateBest(82, { traced: true });
  expect(violation).toBeUndefined();
  expect(trace.some((line) => line.includes('the calibration runs again'))).toBe(true);
});
