/**
 * Goal: `plan` counts on the disks and the memory of all machines, and on one internet connection.
 * Method: the headers of Gemma 4 in their published shards on the loopback hub; a sparse disk image for the coordinator.
 *
 * @module-tag long
 */

import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, describe, expect, test, vi } from 'vitest';
import { twoShards } from '../support/checkpoints/layouts.ts';
import { generateRealShapes } from '../support/checkpoints/real-shapes.ts';
import { layOut } from '../support/checkpoints/virtual.ts';
import { connectedNames, endDaemons, startDaemon, untilCluster } from '../support/cluster.ts';
import { startRun } from '../support/cluster-run.ts';
import { type LoopbackHub, startHub } from '../support/hub/loopback-hub.ts';
import { generatedRepository, memoryRepository, repositoryOf } from '../support/hub/repository.ts';
import { requireOrSkip, whyFails, whyNoRoot } from '../support/privileges.ts';
import { makeScratch } from '../support/quantd.ts';
import { ImageDisks } from '../support/small-disk.ts';
import { sampleCases, soakTest } from '../support/soak.ts';

const GIB = 2 ** 30;
const BEST = ['--type', 'Q4_K_M', '--best'];
/** The share of the bytes that is in the first of the two shards. */
const FIRST_SHARD = { 'gemma-4-26B-A4B-it': 0.967, 'gemma-4-31B-it': 0.796 };
type ModelName = keyof typeof FIRST_SHARD;

describe.skipIf(requireOrSkip('large disks', whyNoRoot() ?? whyFails('which', 'mkfs.ext4')))(
  'plans for a home',
  () => {
    const disks = new ImageDisks();
    let scratch: Awaited<ReturnType<typeof makeScratch>>;
    let hub: LoopbackHub;
    let folders = 0;
    const newFolder = (): string => join(scratch.path, String(folders++));

    beforeAll(async () => {
      vi.stubEnv('QUANTD_SCORE_CHUNKS', undefined);
      scratch = await makeScratch('pooled-plans');
      hub = await startHub();
    });
    afterEach(async () => {
      await endDaemons();
      disks.removeAll();
    });
    afterAll(async () => {
      vi.unstubAllEnvs();
      await hub.close();
      await scratch.remove();
    });

    /** @param gibs the coordinator's disk, and what each worker offers */
    async function plan(model: ModelName, [own = 0, ...offered]: readonly number[], args = BEST) {
      const name = `test-org/${model}`;
      const { smallFiles, shards } = layOut(
        await generateRealShapes(model),
        twoShards(FIRST_SHARD[model]),
      );
      const files = [...memoryRepository(smallFiles).files, ...generatedRepository(shards).files];
      hub.serve(repositoryOf(files, { name }));
      const disk = disks.mount(newFolder(), own * GIB);
      const up = ['up', '--listen', '127.0.0.1:0', '--threads', '1', '--name', 'desk'];
      const desk = await startDaemon(up, { data: join(disk, 'data') });
      for (const gibs of offered) {
        const disk = `${Math.ceil(1024 * gibs)}MiB`;
        await startDaemon(['join', desk.token, '--threads', '1', '--disk', disk], {
          data: newFolder(),
        });
      }
      await untilCluster(desk, (view) => connectedNames(view).length === offered.length, 'whole');
      const out = join(disk, 'out');
      const run = startRun(
        ['plan', name, ...args, '--hub-url', hub.url, '--out', out, '--json'],
        desk.data,
      );
      // A plan that does not fit fails after it has printed its estimate.
      const failure = await run.done.catch((error: unknown) => error);
      const estimate = run.events.find((event) => event.type === 'estimate');
      if (estimate === undefined) throw failure;
      return estimate;
    }

    const homes = [
      ['gemma-4-26B-A4B-it', [40, 40, 40]],
      ['gemma-4-31B-it', [45, 45, 45, 45]],
    ] as const;

    test.each(sampleCases(homes, homes.slice(0, 1)))(
      '--best of %s needs one download with disks of %j GiB',
      async (model, gibs) => {
        const { faults, stream, peers, seconds, aloneSeconds } = await plan(model, gibs);
        expect(faults).toEqual([]);
        expect(stream).toMatchObject({ downloads: 1, downloadRatio: 1 });
        expect(peers).toHaveLength(gibs.length);
        for (const { layerCount, diskBytes, diskOffered } of peers) {
          expect(layerCount).toBeGreaterThan(3);
          expect(diskBytes).toBeLessThan(diskOffered ?? 0);
        }
        expect(seconds).toBeLessThan(aloneSeconds ?? 0);
      },
    );

    soakTest(
      'small disks keep what fits, and the --disk that the plan names keeps the rest',
      async () => {
        const { faults, stream } = await plan('gemma-4-26B-A4B-it', [30, 15, 15]);
        expect(faults).toEqual([]);
        expect(stream?.downloadRatio).toBeGreaterThan(1.2);
        expect(stream?.downloadRatio).toBeLessThanOrEqual(1.6);
        const more = (stream?.shortfallBytes ?? 0) / GIB;
        const after = await plan('gemma-4-26B-A4B-it', [30, 15 + more, 15]);
        expect(after.stream?.downloadRatio).toBeLessThanOrEqual(1.1);
      },
    );

    soakTest('a coordinator without space for the output is named', async () => {
      const { faults, aloneSeconds } = await plan('gemma-4-26B-A4B-it', [15, 100]);
      expect(faults).toMatchObject([
        { why: expect.stringContaining('must be written on desk'), remedies: [{ kind: 'room' }] },
      ]);
      expect(aloneSeconds).toBeNull();
    });

    soakTest('a calibrated type stays within every disk, and shares one connection', async () => {
      const args = ['--type', 'Q4_K_M', '--calibration', 'default'];
      const { faults, peers, stages, downloadBytes } = await plan(
        'gemma-4-26B-A4B-it',
        [33, 20, 20],
        args,
      );
      expect(faults).toEqual([]);
      for (const { diskBytes, diskOffered } of peers)
        expect(diskBytes).toBeLessThan(diskOffered ?? 0);
      const seconds = stages.find(({ stage }) => stage === 'download')?.seconds ?? 0;
      expect((8 * downloadBytes) / seconds).toBeLessThanOrEqual(100e6);
    });
  },
);
