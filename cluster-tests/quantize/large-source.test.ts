/**
 * Goal: a local source of more than half the memory runs in shared sweeps, with the results of an ordinary run.
 * Method: a daemon that is told that it has little memory. The soak counts real reads (full-size/source-reads.test.ts).
 *
 * @module-tag long
 */

import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { RESERVE_BYTES } from '../../daemon/core/estimate/fit.ts';
import type { RunEvent } from '../../proto/events/events.ts';
import { resultsOf } from '../download/streamed.ts';
import { root } from '../support/built.ts';
import { writeRepeatedCheckpoint } from '../support/checkpoints/generate.ts';
import { connectedNames, endDaemons, startDaemon, untilCluster } from '../support/cluster.ts';
import { startRun } from '../support/cluster-run.ts';
import { allocatedBytes, usedBytes, watchDisk } from '../support/disk-use.ts';
import { requireOrSkip, whyNoRoot } from '../support/privileges.ts';
import { makeScratch } from '../support/quantd.ts';
import { withSmallDisk } from '../support/small-disk.ts';
import { isLeftToSoak, sampleCases } from '../support/soak.ts';

const TEXT = ['--chunks', '18', '--ctx', '16'];
const PLAIN = ['--type', 'Q4_K_M', '--calibration', 'default', ...TEXT];
const BEST = ['--type', 'Q4_K_M', '--best', '--score-chunks', '1', ...TEXT];

let scratch: Awaited<ReturnType<typeof makeScratch>>;
let folders = 0;
const at = (name: string): string => join(scratch.path, name);

/** @param share of the model's size */
const pretendMemory = (share: number): Record<string, string> => ({
  NODE_OPTIONS: `--require "${join(root, 'cluster-tests/support/small-memory.cjs')}"`,
  PRETENDED_MEMORY: String(Math.floor(share * allocatedBytes(at('model')))),
});

type Machine = 'small' | 'ordinary' | 'desk' | 'laptop';

beforeAll(async () => {
  scratch = await makeScratch('large-source');
  await writeRepeatedCheckpoint(at('model'), {
    name: 'model',
    seed: 9,
    dtype: 'BF16',
    shards: 1,
    vocabulary: 512,
    hidden: 256,
    layers: 'SSF'.repeat(2),
    heads: 2,
    kvHeads: 1,
    globalKvHeads: 1,
    headDim: 32,
    globalHeadDim: 64,
    keysAreValues: true,
    dense: 256,
  });
  const environment = pretendMemory(1.95);
  const up = ['up', '--ram', '512MiB', '--threads', '2'];
  await startDaemon(up, { data: at('small'), environment });
  await startDaemon(up, { data: at('ordinary') });
});
afterAll(async () => {
  await endDaemons();
  await scratch.remove();
});

async function run(machine: Machine, [command = '', ...options]: readonly string[]) {
  const out = at(`${folders++}${command === 'imatrix' ? '/imatrix.gguf' : ''}`);
  const place = command === 'score' ? [] : ['--out', out];
  const { done, events } = startRun(
    [command, at('model'), ...options, ...place, '--json'],
    at(machine),
  );
  await done;
  return events;
}

async function expectSameResults(args: readonly string[]): Promise<readonly RunEvent[]> {
  const [small, ordinary] = [await run('small', args), await run('ordinary', args)];
  expect(resultsOf(small)).not.toEqual({});
  expect(resultsOf(small)).toEqual(resultsOf(ordinary));
  expect(allocatedBytes(at('small/measurements'))).toBe(0);
  return small;
}

async function plan(machine: Machine, options: readonly string[]) {
  return (await run(machine, ['plan', ...options])).find((event) => event.type === 'estimate');
}

test('plan counts four reads for --best and two for a plain type, and times the disk', async () => {
  expect(await plan('small', BEST)).toMatchObject({
    reads: { count: 4, bytesPerSecond: expect.any(Number) },
    strategy: { overlaps: ['hashing', 'prefetch', 'windows'] },
  });
  expect((await plan('small', PLAIN))?.reads?.count).toBe(2);
});

test('quantd up without workers overlaps its windows, like any single machine', async () => {
  const estimate = await plan('ordinary', BEST);
  expect(estimate?.strategy?.overlaps).toEqual(['hashing', 'windows']);
  expect(estimate?.reads).toBeUndefined();
});

test('--best keeps its comparison with the plain type', async () => {
  const events = await expectSameResults(['quantize', ...BEST]);
  expect(events.find((event) => event.type === 'recommendation')?.plain?.name).toBe('Q4_K_M');
});

test('a plain type is the same with a new and with a cached imatrix, and so is its score', async () => {
  await expectSameResults(['quantize', ...PLAIN]);
  const events = await expectSameResults(['quantize', ...PLAIN]);
  const file = events.find((event) => event.type === 'output')?.path ?? '';
  await expectSameResults(['score', file, ...TEXT]);
});

test.skipIf(
  isLeftToSoak('the smallest disk for --best') || requireOrSkip('a nearly full disk', whyNoRoot()),
)(
  '--best on the smallest disk that it accepts needs one more read, and leaves the reserve free',
  async () => {
    await withSmallDisk(at('full'), '2g', async ({ path }) => {
      const data = join(path, 'data');
      const up = ['up', '--ram', '512MiB', '--threads', '2'];
      const daemon = await startDaemon(up, { data, environment: pretendMemory(1.95) });
      const args = ['quantize', at('model'), ...BEST, '--out', join(path, 'out'), '--json'];
      const leaveFree = (bytes: number): void => {
        const size = usedBytes(path) + RESERVE_BYTES + bytes;
        execFileSync('mount', ['-o', `remount,size=${size}`, path]);
      };
      let [refused, accepted] = [0, 2 ** 25];
      while (accepted - refused > 2 ** 19) {
        const bytes = (refused + accepted) / 2;
        leaveFree(bytes);
        const dryRun = startRun([...args, '--dry-run'], data);
        await dryRun.done;
        const fits = dryRun.events.find((event) => event.type === 'estimate')?.faults.length === 0;
        [refused, accepted] = fits ? [refused, bytes] : [bytes, accepted];
      }
      // A run writes its record, and reserves 128 KiB for more, before it checks the disk.
      leaveFree(accepted + 2 ** 18);
      const usedBefore = allocatedBytes(path);
      const { done, events } = startRun(args, data);
      const peakBytes = await watchDisk([path], done, 20);
      await done;
      await daemon.stop();
      const notices = events.flatMap((event) => (event.type === 'notice' ? [event.text] : []));
      expect(notices).toContainEqual(expect.stringMatching(/reads the source 4 times.* only 3$/));
      expect(peakBytes - usedBefore).toBeLessThanOrEqual(accepted);
      expect(resultsOf(events)).toEqual(resultsOf(await run('ordinary', ['quantize', ...BEST])));
    });
  },
);

const COMMANDS = [
  ['imatrix', '--calibration', 'default', '--chunks', '17', '--ctx', '16'],
  ['release', ...PLAIN, '--from-chunk', '1', '--score-chunks', '1'],
  ['quantize', ...PLAIN, '--size', 'Q5_K_M'],
];
test.each(sampleCases(COMMANDS, COMMANDS.slice(0, 2)))(
  '%s gives the same results',
  async (...args) => {
    await expectSameResults(args);
  },
);

describe("a cluster in which a worker's layers exceed its memory", () => {
  beforeAll(async () => {
    const offer = ['--ram', '512MiB', '--threads', '1'];
    const desk = await startDaemon(['up', '--listen', '127.0.0.1:0', '--name', 'desk', ...offer], {
      data: at('desk'),
    });
    await startDaemon(['join', desk.token, ...offer], {
      data: at('laptop'),
      environment: pretendMemory(0.4),
    });
    await untilCluster(desk, (view) => connectedNames(view).length === 1, 'whole');
  });

  test('plans several windows with layers on both machines, and the time without the worker', async () => {
    const estimate = await plan('desk', BEST);
    expect(estimate?.strategy?.windows).toBeGreaterThan(1);
    expect(estimate?.peers.map(({ share }) => share > 0)).toEqual([true, true]);
    expect(estimate?.aloneSeconds).toBeGreaterThan(0);
  });

  const commands = [['quantize', ...BEST], ...COMMANDS];
  test.each(sampleCases(commands, commands.slice(0, 2)))(
    '%s gives the same results',
    async (...args) => {
      const events = await run('desk', args);
      expect(resultsOf(events)).toEqual(resultsOf(await run('ordinary', args)));
      expect(events.find((event) => event.type === 'measured')?.peers[0]?.steps).toBeGreaterThan(0);
    },
  );

  test('a command on the worker says that it runs alone, and where to run it instead', async () => {
    const [notice] = (await run('laptop', ['plan', '--type', 'Q8_0'])).filter(
      (event) => event.type === 'notice',
    );
    expect(notice?.text).toMatch(
      /runs here alone.* run it on desk.* quantd invite --role coordinator/,
    );
  });
});
