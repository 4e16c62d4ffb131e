/**
 * Goal: machines are compared by the fastest of some matmuls, in multiplications a second.
 * Method: kernels whose matmuls take as long as the test says, on a clock that only they turn.
 */

import { expect, test } from 'vitest';
import type { Forward, Weight } from '../../core/models/forward.ts';
import type { ForwardKernels, LayerJob, PlacedWeight } from '../../ports/index.ts';
import { benchmarkMatmul, benchmarkMultiplying, multipliedWeights } from './benchmark-matmul.ts';
import type { BusyClock } from './benchmark-types.ts';

// Each of two threads gets 256 rows.
const MULTIPLICATIONS = 2 * 256 * 256 * 1024;

function kernelsOf(
  times: readonly number[],
  pauseMs = 0,
): {
  readonly kernels: ForwardKernels;
  readonly clock: BusyClock;
  readonly jobs: LayerJob[];
  readonly placed: PlacedWeight[];
  isClosed: boolean;
} {
  let nowMs = 0;
  let pausedMs = 0;
  const jobs: LayerJob[] = [];
  const placed: PlacedWeight[] = [];
  // Both threads have worked all the time, but where the machine has given them nothing for a while.
  const cpuSeconds = (): number => (2 * (nowMs - pausedMs)) / 1000;
  const made = { jobs, placed, clock: { now: () => nowMs, cpuSeconds }, isClosed: false };
  const kernels: ForwardKernels = {
    isa: 'scalar',
    threads: 2,
    sizeScratch: () => 1,
    prepareLayer: async (_, weights) => {
      placed.push(...weights);
      return {
        scratchBytes: () => 1,
        run: async (job: LayerJob) => {
          nowMs += (times[jobs.length] ?? Number.NaN) + pauseMs;
          pausedMs += pauseMs;
          jobs.push(job);
          return { bad: [] };
        },
        close: () => {
          made.isClosed = true;
        },
      };
    },
    embed: async () => undefined,
    close: () => undefined,
  };
  return Object.assign(made, { kernels });
}

test('the benchmark uses the fastest of several matmuls', async () => {
  const made = kernelsOf([6, 2, ...Array.from({ length: 18 }, () => 3)]);
  const speed = await benchmarkMultiplying('weights', made.kernels, made.clock);
  expect(speed).toBe((MULTIPLICATIONS * 1000) / 2);
  expect(made.isClosed).toBe(true);
  expect(made.jobs).toHaveLength(20);
  // What is multiplied lies in the file, and as many tokens go through as are counted.
  const [weight] = made.placed;
  expect(weight?.pieces).toEqual(Array(2).fill({ path: 'weights', offset: 0, rows: 256 }));
  expect(weight?.weight.type).toBe('BF16');
  expect(multipliedWeights().length).toBe(2 * 256 * 1024);
  const [job] = made.jobs;
  expect(job?.state.get('from')?.length).toBe(256 * 1024);
  expect(job?.state.get('into')?.length).toBe(2 * 256 * 256);
});

test('the benchmark stops after two matmuls on a slow machine', async () => {
  const { kernels, clock, jobs } = kernelsOf([300, 200, 1]);
  expect(await benchmarkMultiplying('weights', kernels, clock)).toBe(
    (MULTIPLICATIONS * 1000) / 200,
  );
  expect(jobs).toHaveLength(2);
});

test('other programs on the machine do not make its benchmark slower', async () => {
  const { kernels, clock } = kernelsOf(Array(20).fill(8), 92);
  const speed = await benchmarkMultiplying('weights', kernels, clock);
  expect(speed).toBeCloseTo((MULTIPLICATIONS * 1000) / 8, 0);
});

test('times the first rows of a large matrix, not a tiny matrix beside it', async () => {
  const weights = [48, 17_408].map((rows): Weight => {
    return { tensor: `rows-${rows}`, type: 'BF16', isKeptF32: false, shape: [5120, rows] };
  });
  const operations = weights.map(({ tensor }) => ({ kind: 'product', weight: tensor }));
  const forward = { layers: [{ weights, operations }] } as unknown as Forward;
  const locate = (weight: Weight): PlacedWeight => {
    const length = (weight.shape[1] ?? 0) / 16;
    return { weight, pieces: Array.from({ length }, () => ({ path: 'a', offset: 0, rows: 16 })) };
  };
  const { kernels, clock, placed } = kernelsOf([300, 300]);
  await benchmarkMatmul(forward, locate, kernels, clock);
  expect(placed).toMatchObject([{ weight: { tensor: 'rows-17408', shape: [5120, 816] } }]);
  expect(placed[0]?.pieces).toHaveLength(816 / 16);
});
