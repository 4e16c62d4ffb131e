/**
 * Goal: machines whose disks hold the source only together make the --best file from one download, whoever comes or goes.
 * Method: generated models in the shards of Gemma 4 on the loopback hub, a disk image for each daemon, and a single machine's run.
 *
 * @module-tag long
 */

import { readdirSync, statSync, writeFileSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest';
import { RESERVE_BYTES } from '../../daemon/core/estimate/fit.ts';
import type { RunEvent } from '../../proto/events/events.ts';
import { generateCheckpoint } from '../support/checkpoints/generate.ts';
import { twoShards } from '../support/checkpoints/layouts.ts';
import type { CheckpointSpec } from '../support/checkpoints/spec.ts';
import { connectedNames, endDaemons, startDaemon, untilCluster } from '../support/cluster.ts';
import { type RunningCommand, startRun } from '../support/cluster-run.ts';
import { allocatedBytes, usedBytes } from '../support/disk-use.ts';
import { type LoopbackHub, startHub, TOKEN } from '../support/hub/loopback-hub.ts';
import { virtualRepository } from '../support/hub/virtual-repository.ts';
import { requireOrSkip, whyFails, whyNoRoot } from '../support/privileges.ts';
import { makeScratch } from '../support/quantd.ts';
import { sampleUntil } from '../support/sample-until.ts';
import { ImageDisks } from '../support/small-disk.ts';
import { sampleCases, soakTest } from '../support/soak.ts';
import { resultsOf, servedBytes, streamedPast, tensorFileBytes } from './streamed.ts';

const MIB = 1 << 20;
const NAME = 'test-org/model';
const BEST = ['--type', 'Q4_K_M', '--best', '--chunks', '2', '--ctx', '16', '--score-chunks', '1'];
/** Activations and a window's sums, which do not shrink with the model. */
const TEMPORARY_BYTES = 40 * MIB;

// F32 has the fewest weights to compute for its size.
const SHAPE = {
  name: 'model',
  seed: 5,
  dtype: 'F32',
  shards: 1,
  vocabulary: 512,
  hidden: 256,
  heads: 2,
  kvHeads: 1,
  globalKvHeads: 1,
  headDim: 32,
  globalHeadDim: 64,
  keysAreValues: true,
} as const;

interface ScaledHome {
  readonly spec: CheckpointSpec;
  readonly firstShard: number;
  /** Each worker's disk, and the coordinator's space beside its other files, as shares of the source. */
  readonly workerDisks: readonly number[];
  readonly ownSpace: number;
}

/** The proportions of the 26B on three disks of 40 GiB, and of the 31B on four of 45. */
const HOMES = {
  mixture: {
    spec: {
      ...SHAPE,
      layers: 'SSSSSF'.repeat(3),
      dense: 32,
      experts: { count: 4, used: 1, width: 256, form: 'stacked' },
    },
    firstShard: 0.967,
    workerDisks: [0.83, 0.83],
    ownSpace: 0.35,
  },
  dense: {
    spec: { ...SHAPE, layers: 'SSSSSF'.repeat(5), dense: 512 },
    firstShard: 0.796,
    workerDisks: [0.77, 0.77, 0.77],
    ownSpace: 0.3,
  },
} as const satisfies Record<string, ScaledHome>;

type Access = 'open' | 'gated';

const findRecommendation = (events: readonly RunEvent[]) =>
  events.find((event) => event.type === 'recommendation');
const listNotices = ({ events }: RunningCommand): string =>
  events.flatMap((event) => (event.type === 'notice' ? event.text : [])).join('\n');

function damageWeights(folder: string): void {
  for (const name of readdirSync(folder, { recursive: true, encoding: 'utf8' })) {
    const file = join(folder, name);
    if (statSync(file).size > 65_536) writeFileSync(file, 'damage', { flag: 'r+' });
  }
}

describe.skipIf(requireOrSkip('small disks', whyNoRoot() ?? whyFails('which', 'mkfs.ext4')))(
  'disks that hold the source together',
  () => {
    const disks = new ImageDisks();
    const singleRuns = new Map<
      CheckpointSpec,
      { events: readonly RunEvent[]; outputBytes: number }
    >();
    let scratch: Awaited<ReturnType<typeof makeScratch>>;
    let hub: LoopbackHub;
    let folders = 0;
    const newFolder = (): string => join(scratch.path, String(folders++));

    beforeAll(async () => {
      scratch = await makeScratch('pooled-disks');
      hub = await startHub();
    });
    afterEach(async () => {
      await endDaemons();
      disks.removeAll();
    });
    afterAll(async () => {
      await hub.close();
      await scratch.remove();
    });

    function quantize(folder: string, ...more: string[]): RunningCommand {
      const args = ['quantize', NAME, ...BEST, '--hub-url', hub.url, '--out', join(folder, 'out')];
      return startRun([...args, ...more, '--json'], join(folder, 'data'), { HF_TOKEN: TOKEN });
    }

    async function runAlone(spec: CheckpointSpec) {
      const folder = newFolder();
      const { events, done } = quantize(folder, '--solo');
      await done;
      const alone = { events, outputBytes: allocatedBytes(join(folder, 'out')) };
      singleRuns.set(spec, alone);
      return alone;
    }

    async function startHome(
      { spec, firstShard, workerDisks, ownSpace }: ScaledHome,
      access: Access,
      workerThreads = 1,
    ) {
      const repository = await virtualRepository(
        NAME,
        generateCheckpoint(spec),
        twoShards(firstShard),
      );
      hub.serve({ ...repository, access });
      const sourceBytes = tensorFileBytes(repository);
      const alone = singleRuns.get(spec) ?? (await runAlone(spec));
      const spaceBytes = alone.outputBytes + TEMPORARY_BYTES + ownSpace * sourceBytes;
      const disk = disks.mount(newFolder(), RESERVE_BYTES + spaceBytes);
      const up = () =>
        startDaemon(['up', '--listen', '127.0.0.1:0', '--threads', '1'], {
          data: join(disk, 'data'),
        });
      const desk = await up();
      const workers = [];
      for (const [at, share] of workerDisks.entries()) {
        const bytes = Math.floor(share * sourceBytes);
        const options = {
          data: join(disks.mount(newFolder(), bytes), 'data'),
          environment: { HF_ENDPOINT: hub.url },
        };
        // The file system itself takes the rest.
        const offer = ['--disk', String(bytes - 4 * MIB), '--threads', String(workerThreads)];
        const start = () =>
          startDaemon(['join', desk.token, '--name', `w${at}`, ...offer], options);
        workers.push({ start, daemon: await start() });
      }
      await untilCluster(desk, (view) => connectedNames(view).length === workers.length, 'whole');
      const servedBefore = servedBytes(hub);
      /** @returns the number of downloads */
      const expectSameResults = async (
        run: RunningCommand,
        comparison: 'made' | 'left out' = 'made',
      ): Promise<number> => {
        let peak = 0;
        await sampleUntil(run.done, 20, () => {
          peak = Math.max(peak, usedBytes(disk));
        });
        await run.done;
        expect(resultsOf(run.events)).toEqual(resultsOf(alone.events));
        expect(findRecommendation(run.events)?.plain).toEqual(
          comparison === 'made' ? findRecommendation(alone.events)?.plain : undefined,
        );
        // The whole source would fit into the reserve.
        expect(peak, 'peak disk use').toBeLessThanOrEqual(spaceBytes);
        return (servedBytes(hub) - servedBefore) / sourceBytes;
      };
      return { disk, desk, workers, expectSameResults };
    }

    const cases = [
      ['mixture', 'gated'],
      ['dense', 'open'],
      ['mixture', 'open'],
      ['dense', 'gated'],
    ] as const;

    test.each(sampleCases(cases, cases.slice(0, 1)))(
      'a %s model in a repository that is %s is downloaded once',
      async (model, access) => {
        const { disk, workers, expectSameResults } = await startHome(HOMES[model], access);
        const run = quantize(disk);
        expect(await expectSameResults(run)).toBeLessThanOrEqual(1.1);
        expect(findRecommendation(run.events)?.plain).toBeDefined();
        expect(listNotices(run)).toContain('spread over the cluster');
        expect(listNotices(run).includes('receives its part')).toBe(access === 'gated');
        const measured = run.events.findLast((event) => event.type === 'measured');
        expect(measured?.peers.filter(({ steps }) => steps > 0)).toHaveLength(workers.length);
        for (const { daemon } of workers)
          await expect.poll(() => allocatedBytes(join(daemon.data, 'leaves'))).toBeLessThan(MIB);
      },
    );

    soakTest(
      'with space for two windows at once, the results and the disk use are as planned',
      async () => {
        const home = { ...HOMES.mixture, workerDisks: [1.2, 1.2], ownSpace: 0.58 };
        const { disk, expectSameResults } = await startHome(home, 'open');
        const plan = quantize(disk, '--dry-run');
        await plan.done;
        const estimate = plan.events.find((event) => event.type === 'estimate');
        expect(estimate?.strategy?.overlaps).toContain('windows');
        const run = quantize(disk);
        expect(await expectSameResults(run)).toBeLessThanOrEqual(1.1);
        expect(listNotices(run)).toContain('spread over the cluster');
      },
    );

    soakTest('a worker that is killed and returns reuses its layers', async () => {
      const {
        disk,
        workers: [worker],
        expectSameResults,
      } = await startHome(HOMES.mixture, 'open');
      const run = quantize(disk);
      await run.until(({ type }) => type === 'mix');
      await worker?.daemon.kill();
      await worker?.start();
      expect(await expectSameResults(run)).toBeLessThanOrEqual(1.35);
    });

    soakTest('the layers of a lost worker are streamed', async () => {
      const {
        disk,
        workers: [worker],
        expectSameResults,
      } = await startHome(HOMES.mixture, 'open');
      const run = quantize(disk);
      await run.until(streamedPast(0.4));
      await worker?.daemon.kill();
      expect(await expectSameResults(run, 'left out')).toBeGreaterThan(1.3);
      expect(listNotices(run)).toContain('w0 cannot store its layers now');
    });

    soakTest(
      'a full disk and a damaged one are reported, and cost no more than a stream',
      async () => {
        const home = { ...HOMES.mixture, ownSpace: 0.1 };
        const { disk, workers, expectSameResults } = await startHome(home, 'open', 0);
        const [full = '', damaged = ''] = workers.map(({ daemon }) => daemon.data);
        // The worker has offered its space already.
        await expect(writeFile(join(full, 'filler'), Buffer.alloc(200 * MIB))).rejects.toThrow(
          'ENOSPC',
        );
        const run = quantize(disk);
        await run.until(({ type }) => type === 'mix');
        damageWeights(join(damaged, 'leaves'));
        // A stream takes two downloads, and the full disk wastes an attempt in each.
        expect(await expectSameResults(run, 'left out')).toBeLessThanOrEqual(2.25);
        expect(listNotices(run)).toMatch(/w0 cannot store its layers now.* again/);
        expect(listNotices(run)).toContain('w1 has lost or damaged weights');
      },
    );

    soakTest('machines that do not compute still store layers', async () => {
      const { disk, expectSameResults } = await startHome(
        { ...HOMES.mixture, ownSpace: 0.1 },
        'open',
        0,
      );
      const run = quantize(disk);
      expect(await expectSameResults(run)).toBeLessThanOrEqual(1.1);
      expect(listNotices(run)).toContain('spread over the cluster');
    });
  },
);
