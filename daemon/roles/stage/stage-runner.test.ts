/**
 * Goal: a machine computes as long as it has a micro-batch to compute: the next one is fetched meanwhile, the
 * last one kept, and no more of them are in memory than planned.
 * Method: one layer, a chunk a micro-batch; everything that the runner waits for ends when the test says so.
 */

import { expect, test } from 'vitest';
import { madeModel } from '../../../cluster-tests/forward/made-layers.ts';
import type { LayerJob, LayerResult } from '../../ports/index.ts';
import { Deferred } from '../../util/deferred.ts';
import { Semaphore } from '../../util/semaphore.ts';
import type { StageIo } from './stage-io.ts';
import {
  type StageResult,
  StageRunner,
  type StageRunnerParts,
  type StageTask,
} from './stage-runner.ts';

type Step = 'fetch' | 'compute' | 'keep';

/** What is under way, as `fetch 0` of a chunk: until `end`, or at once where nothing is held up. */
class Stages {
  readonly #under = new Map<string, () => void>();
  readonly #runner: StageRunner;
  readonly #held: ReadonlySet<Step>;
  /** Every step that began, in order. */
  readonly begun: string[] = [];

  constructor(held: readonly Step[], stepMs = 0, processor = new Semaphore(1), model = madeModel) {
    this.#held = new Set(held);
    this.#runner = new StageRunner({
      ...{ model, memoryBytes: 1 << 20, cacheBytes: 1 << 20, sourceBytes: () => 1 },
      processor,
      clock: { now: () => stepMs * this.begun.length },
    } as unknown as StageRunnerParts);
  }

  run(chunks: readonly number[], rank?: number): Promise<StageResult> {
    const task = {
      rank,
      from: 0,
      to: 1,
      chunks,
      collect: new Set<number>(),
      ubatchChunks: 1,
      layer: async () => {
        return {
          scratchBytes: () => 1,
          run: (job: LayerJob) => this.#compute(job),
          close: () => {},
        };
      },
    };
    const io: StageIo = {
      readState: async (_, chunk, [into]) => {
        await this.#step('fetch', chunk);
        into?.fill(chunk);
      },
      readInputs: async () => undefined,
      keepState: (_, chunk, [from]) => {
        expect(from?.[0], 'numbers that are kept are those of their chunk').toBe(chunk);
        return this.#step('keep', chunk);
      },
      reached: async (boundary) => void this.begun.push(`reached ${boundary}`),
      passed: () => undefined,
      keepSums: async () => undefined,
    };
    return this.#runner.run(task, io, new AbortController().signal);
  }

  /** In alphabetical order. */
  get under(): string[] {
    return [...this.#under.keys()].sort();
  }

  end(name: string): void {
    const end = this.#under.get(name);
    expect(end, `${name} is under way`).toBeDefined();
    this.#under.delete(name);
    end?.();
  }

  async #compute({ state }: LayerJob): Promise<LayerResult> {
    await this.#step('compute', state.get('hidden')?.[0] ?? Number.NaN);
    return { bad: [] };
  }

  async #step(step: Step, chunk: number): Promise<void> {
    const name = `${step} ${chunk}`;
    this.begun.push(name);
    if (!this.#held.has(step)) return;
    await new Promise<void>((resolve) => this.#under.set(name, resolve));
  }
}

const expectUnder = (stages: Stages, ...names: string[]): Promise<void> =>
  expect.poll(() => stages.under).toEqual(names);

test('fetches the next micro-batch while computing the current one', async () => {
  const stages = new Stages(['fetch', 'compute']);
  const result = stages.run([0, 1, 2, 3]);
  await expectUnder(stages, 'fetch 0');
  stages.end('fetch 0');
  for (const chunk of [0, 1, 2]) {
    await expectUnder(stages, `compute ${chunk}`, `fetch ${chunk + 1}`);
    stages.end(`fetch ${chunk + 1}`);
    await expectUnder(stages, `compute ${chunk}`);
    stages.end(`compute ${chunk}`);
  }
  await expectUnder(stages, 'compute 3');
  stages.end('compute 3');
  expect(await result).toEqual({ bad: [], computeMs: 0 });
});

test('a finished lease is saved for resuming, unless it is cheap to recompute', async () => {
  for (const stepMs of [1000, 20_000]) {
    const stages = new Stages([], stepMs);
    await stages.run([0]);
    expect(stages.begun.includes('reached 1')).toBe(stepMs > 1000);
  }
});

test('a probe reports no duration, so it cannot mark its machine as slow', async () => {
  const probed = { ...madeModel, probes: [] };
  expect((await new Stages([], 1000).run([0])).computeMs).toBe(1000);
  expect((await new Stages([], 1000, undefined, probed).run([0])).computeMs).toBe(0);
});

test('computes the next micro-batch while storing the previous one', async () => {
  const stages = new Stages(['compute', 'keep']);
  const result = stages.run([0, 1, 2]);
  await expectUnder(stages, 'compute 0');
  stages.end('compute 0');
  await expectUnder(stages, 'compute 1', 'keep 0');
  stages.end('compute 1');
  // Kept in order; and the third micro-batch has no space in memory before the first is gone.
  await expectUnder(stages, 'keep 0');
  expect(stages.begun).not.toContain('fetch 2');
  stages.end('keep 0');
  await expectUnder(stages, 'compute 2', 'keep 1');
  stages.end('keep 1');
  stages.end('compute 2');
  await expectUnder(stages, 'keep 2');
  stages.end('keep 2');
  await result;
});

test('two leases hold three micro-batches between them', async () => {
  const stages = new Stages(['compute']);
  const results = Promise.all([stages.run([0, 1, 2]), stages.run([3, 4, 5])]);
  const fetched = (): number => stages.begun.filter((name) => name.startsWith('fetch')).length;
  for (let done = 0; done < 6; done++) {
    await expect.poll(() => stages.under.length).toBe(1);
    // Everything that may begin has: nothing of it waits for more than promises.
    await new Promise((resolve) => setTimeout(resolve, 1));
    expect(fetched()).toBe(Math.min(6, done + 3));
    stages.end(stages.under[0] ?? '');
  }
  await results;
});

test('of two passes on one machine, the lower-priority one computes only while the other is idle', async () => {
  const processor = new Semaphore(1);
  const first = new Stages(['fetch', 'compute'], 0, processor);
  const later = new Stages(['compute'], 0, processor);
  const results = Promise.all([first.run([0, 1], 0), later.run([0, 1], 1)]);
  await expectUnder(later, 'compute 0');
  first.end('fetch 0');
  await expectUnder(first, 'fetch 1');
  first.end('fetch 1');
  later.end('compute 0');
  for (const chunk of [0, 1]) {
    await expectUnder(first, `compute ${chunk}`);
    expect(later.under).toEqual([]);
    first.end(`compute ${chunk}`);
  }
  await expectUnder(later, 'compute 1');
  later.end('compute 1');
  await results;
});

test('a lease ends without waiting for the weights of its layer', async () => {
  const layer = (): Promise<never> => new Promise(() => undefined);
  const runner = new StageRunner({ model: madeModel } as unknown as StageRunnerParts);
  const lease = new AbortController();
  const ran = runner.run(
    { from: 0, to: 1, layer } as unknown as StageTask,
    {} as StageIo,
    lease.signal,
  );
  lease.abort(new Error('released'));
  await expect(ran).rejects.toThrow('released');
});

/** Three chunks through two layers, the second of which has yet to arrive. */
function startEarly(memoryBytesMax: number | undefined) {
  const [steps, arrival] = [[] as string[], new Deferred<void>()];
  const layer: StageTask['layer'] = async (index) => {
    if (index > 0) await arrival.promise;
    const run = async ({ state }: LayerJob): Promise<LayerResult> => {
      steps.push(`${index}:${state.get('hidden')?.[0]}`);
      return { bad: [] };
    };
    return { scratchBytes: () => 1, run, close: () => undefined };
  };
  const layers = madeModel.layers.map((each) => ({
    ...each,
    operations: [],
    registers: new Map(),
  }));
  const runner = new StageRunner({
    ...{ model: { ...madeModel, layers }, memoryBytes: 1 << 28, memoryBytesMax, threads: 1 },
    sizeScratch: () => 1,
    ...{ sourceBytes: () => 1, processor: new Semaphore(1), clock: { now: () => 0 } },
  } as unknown as StageRunnerParts);
  const readState: StageIo['readState'] = async (_, chunk, [into]) => void into?.fill(chunk);
  const result = runner.run(
    { from: 0, to: 2, chunks: [0, 1, 2], collect: new Set(), ubatchChunks: 1, rank: 0, layer },
    { readState, passed: () => undefined } as unknown as StageIo,
    new AbortController().signal,
  );
  return { steps, arrival, result };
}

test.for([
  { memoryBytesMax: 1 << 30, early: ['0:0', '0:1', '0:2'] },
  { memoryBytesMax: undefined, early: ['0:0', '0:1'] },
])('chunks pass the layers that have arrived, as memory allows: $early', async (given) => {
  const { steps, arrival, result } = startEarly(given.memoryBytesMax);
  await new Promise((resolve) => setTimeout(resolve, 1));
  expect(steps).toEqual(given.early);
  arrival.resolve();
  await result;
  expect(steps.filter((step) => step.startsWith('1'))).toEqual(['1:0', '1:1', '1:2']);
});

test('a lease fails if the weights that its chunks wait for do not arrive', async () => {
  const { steps, arrival, result } = startEarly(1 << 30);
  await expect.poll(() => steps.length).toBe(3);
  arrival.reject(new Error('no weights'));
  await expect(result).rejects.toThrow('no weights');
});
