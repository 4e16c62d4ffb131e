/**
 * Goal: an importance matrix has one SHA-256, whoever measures it and however the work is cut.
 * Method: daemons joined by real invites over loopback, with threads, instruction sets, replicas and
 * micro-batches of all kinds; each matrix is compared with that of a run that knew of no other machine.
 *
 * @module-tag long
 */

import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest';
import { type Daemon, endDaemons } from '../support/cluster.ts';
import { startRun } from '../support/cluster-run.ts';
import {
  imatrixArgs,
  type MachineOptions,
  type Measuring,
  matrixDigest,
  measureAlone,
  SHARING_SOURCE,
  stagesOf,
  startCoordinator,
  startWorkers,
} from '../support/imatrix-run.ts';
import { makeScratch, mustRunQuantd } from '../support/quantd.ts';
import { sampleEvery, soakTest } from '../support/soak.ts';

// Three groups, the last of them not whole.
const plain: Measuring = { chunks: 40, ctx: 64 };
const withHead: Measuring = { ...plain, chunks: 20, more: ['--ppl', '--process-output'] };
const sharing: Measuring = { source: SHARING_SOURCE, chunks: 40, ctx: 32 };

let scratch: Awaited<ReturnType<typeof makeScratch>>;
let reference: string;
beforeAll(async () => {
  scratch = await makeScratch('measure');
  reference = (await measureAlone(scratch.path, 'alone', plain)).digest;
});
afterEach(() => endDaemons());
afterAll(async () => {
  await endDaemons();
  await scratch.remove();
});

/** Runs on a daemon that is up, and says what it told. */
async function measureOn(
  coordinator: Daemon,
  out: string,
  measuring: Measuring,
): Promise<{ digest: string; stages: ReturnType<typeof stagesOf> }> {
  // What the run before has measured would be taken.
  rmSync(join(coordinator.data, 'matrices'), { recursive: true, force: true });
  const run = startRun(imatrixArgs(scratch.path, out, measuring), coordinator.data);
  await run.done;
  return { digest: matrixDigest(scratch.path, out), stages: stagesOf(run.events) };
}

const named = (...names: string[]): MachineOptions[] => names.map((name) => ({ name }));

test.each(
  sampleEvery(
    [
      ['one thread', ['--threads', '1'], {}],
      ['two threads', ['--threads', '2'], {}],
      ['micro-batches of one chunk', ['--wave', '1'], {}],
      ['micro-batches of three chunks', ['--wave', '3'], {}],
      ['scalar kernels', [], { QUANTD_ISA: 'scalar' }],
      ['avx2 kernels', [], { QUANTD_ISA: 'avx2' }],
    ],
    3,
  ),
)('one machine with %s produces the same imatrix', async (name, more, environment) => {
  const choice = { ...plain, more };
  const { digest } = await measureAlone(
    scratch.path,
    name.replaceAll(' ', '-'),
    choice,
    environment,
  );
  expect(digest).toBe(reference);
});

soakTest(
  'two machines produce the same imatrix with any micro-batch size, and as replicas',
  async () => {
    const coordinator = await startCoordinator(scratch.path);
    await startWorkers(scratch.path, coordinator, named('a', 'b'));
    const two = await measureOn(coordinator, 'two', plain);
    expect(two.digest).toBe(reference);
    expect(two.stages.length).toBeGreaterThanOrEqual(1);
    for (const ubatch of ['1', '3']) {
      const choice = { ...plain, more: ['--wave', ubatch] };
      expect((await measureOn(coordinator, `two-${ubatch}`, choice)).digest).toBe(reference);
    }
    const replicas = await measureOn(coordinator, 'replicas', {
      ...plain,
      more: ['--replicas', '2'],
    });
    expect(replicas.digest).toBe(reference);
    expect(replicas.stages).toMatchObject([{ from: 0, names: { length: 2 } }]);
  },
);

test('a worker reports which coordinator it works for, and stops when the run does', async () => {
  const coordinator = await startCoordinator(scratch.path);
  const [worker] = await startWorkers(scratch.path, coordinator, named('a'));
  const { data } = worker ?? coordinator;
  // Minutes of work.
  const args = [
    'imatrix',
    'fixtures/tiny-gemma4',
    '--ctx',
    '32',
    '--out',
    join(data, 'never.gguf'),
  ];
  await mustRunQuantd([...args, '--detach'], { data: coordinator.data });
  const output = async (): Promise<string> => (await mustRunQuantd(['status'], { data })).stdout;
  const isMeasuring = expect.stringMatching(/working for \S+: \d+ calibration step/);
  await expect.poll(output, { timeout: 60_000, interval: 500 }).toEqual(isMeasuring);
  await mustRunQuantd(['cancel', '1'], { data: coordinator.data });
  await expect.poll(output, { timeout: 60_000, interval: 500 }).not.toContain('working for');
});

test('three different workers and the coordinator produce the same imatrix', async () => {
  const coordinator = await startCoordinator(scratch.path, 1);
  await startWorkers(scratch.path, coordinator, [
    { name: 'a', isa: 'scalar' },
    { name: 'b', isa: 'avx2' },
    { name: 'c', threads: 2 },
  ]);
  const { digest, stages } = await measureOn(coordinator, 'mixed', plain);
  expect(digest).toBe(reference);
  expect(stages.length).toBeGreaterThanOrEqual(2);
});

soakTest(
  'five machines produce the same imatrix for a model with fewer than five layers',
  async () => {
    const coordinator = await startCoordinator(scratch.path);
    await startWorkers(scratch.path, coordinator, named('a', 'b', 'c', 'd', 'e'));
    const five = await measureOn(coordinator, 'five', plain);
    expect(five.digest).toBe(reference);
    expect(five.stages.length).toBeGreaterThanOrEqual(3);

    // The head is a layer more, with losses of its own and the statistic of the output matrix.
    const alone = await measureAlone(scratch.path, 'head-alone', withHead);
    const head = await measureOn(coordinator, 'head-five', withHead);
    expect(head.digest).toBe(alone.digest);
    expect(head.digest).not.toBe(reference);
  },
);

test('a model with shared KV layers can be split at every layer', async () => {
  const alone = await measureAlone(scratch.path, 'sharing-alone', sharing);
  const coordinator = await startCoordinator(scratch.path);
  await startWorkers(scratch.path, coordinator, named('a', 'b', 'c', 'd'));
  const four = await measureOn(coordinator, 'sharing-four', sharing);
  expect(four.digest).toBe(alone.digest);
  expect(four.stages.length).toBeGreaterThanOrEqual(2);
});
