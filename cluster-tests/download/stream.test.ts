/**
 * Goal: a source that does not fit on the disk is streamed, is downloaded once, and gives the files and scores of an
 * ordinary run, also after crashes and on the disks of several machines.
 * Method: the loopback hub, which counts what it serves; file systems that are too small for the source. The soak sets
 * QUANTD_SOAK, and has a source of 12 GB.
 *
 * @module-tag long
 */

import { readdirSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest';
import { type MemoryGroup, makeMemoryGroup, whyNoMemoryGroups } from '../support/cgroups.ts';
import { writeRepeatedCheckpoint } from '../support/checkpoints/generate.ts';
import type { CheckpointSpec } from '../support/checkpoints/spec.ts';
import {
  connectedNames,
  type Daemon,
  endDaemons,
  startDaemon,
  untilCluster,
} from '../support/cluster.ts';
import { type RunningCommand, startRun } from '../support/cluster-run.ts';
import { allocatedBytes, watchDisk } from '../support/disk-use.ts';
import { type LoopbackHub, startHub } from '../support/hub/loopback-hub.ts';
import { directoryRepository } from '../support/hub/repository.ts';
import { requireOrSkip, whyFails } from '../support/privileges.ts';
import { makeScratch } from '../support/quantd.ts';
import { ImageDisks } from '../support/small-disk.ts';
import { soakTest } from '../support/soak.ts';
import { headerBytes, resultsOf, servedBytes, streamedPast, tensorFileBytes } from './streamed.ts';

const MIB = 1 << 20;
const isLarge = process.env['QUANTD_SOAK'] !== undefined;
const small: CheckpointSpec = {
  ...{ name: 'streamed', seed: 7, dtype: 'F32', shards: 16, vocabulary: 512, hidden: 256 },
  ...{ layers: 'SSSF'.repeat(2), heads: 4, kvHeads: 2, globalKvHeads: 1, headDim: 32 },
  ...{ globalHeadDim: 64, keysAreValues: true, dense: 256 },
  experts: { count: 8, used: 2, width: 256, form: 'single' },
};
const SPEC: CheckpointSpec = isLarge
  ? {
      ...{ ...small, dtype: 'BF16', shards: 32, hidden: 512, layers: 'SSSSSF'.repeat(5) },
      experts: { count: 512, used: 16, width: 256, form: 'single' },
    }
  : small;
// Of the source, beside the outputs. For a small one its headers and what quantd leaves free count too.
const ROOM = isLarge
  ? { alone: 0.25, pooled: 0.15, reserve: 0 }
  : { alone: 0.7, pooled: 0.7, reserve: 64 * MIB };
const MEMORY_BYTES = 2e9;
const TIMEOUT_MS = isLarge ? 3 * 3600_000 : 600_000;
const NAME = 'test-org/streamed';
const OPTIONS = [
  ...['--type', 'Q4_K_M_R', '--split-max-size', isLarge ? '200M' : '1M', '--score-chunks', '1'],
  // Two groups, whose Gram matrices have to be added.
  ...['--calibration', 'default', '--chunks', '18', '--ctx', isLarge ? '64' : '16'],
];

const why = whyNoMemoryGroups() ?? whyFails('which', 'mkfs.ext4');
describe.skipIf(requireOrSkip('small disks', why))(
  'a streamed release',
  { timeout: TIMEOUT_MS },
  () => {
    let scratch: Awaited<ReturnType<typeof makeScratch>>;
    let hub: LoopbackHub;
    const memory = new Map<string, MemoryGroup>();
    let ordinary: RunningCommand;
    let [sourceBytes, outputBytes] = [0, 0];
    let confirmedBytes: number;
    const disks = new ImageDisks();
    const at = (name: string): string => join(scratch.path, name);

    const mountDisk = (name: string, bytes: number): string =>
      disks.mount(at(name), ROOM.reserve + bytes);

    /** Each machine has its own memory, also after a restart. */
    function start(disk: string, ...args: string[]): Promise<Daemon> {
      const group = memory.get(disk) ?? makeMemoryGroup(MEMORY_BYTES);
      memory.set(disk, group);
      return startDaemon(args, { data: `${disk}/data`, prefix: group.prefix });
    }

    const up = (disk: string, ...more: string[]): Promise<Daemon> =>
      start(disk, 'up', '--repeat', '0', ...more);

    const memoryKills = (): number =>
      [...memory.values()].reduce((sum, group) => sum + group.killCount(), 0);

    const release = (disk: string, ...more: string[]): RunningCommand => {
      const args = ['release', NAME, '--hub-url', hub.url, '--out', `${disk}/out`, '--json'];
      return startRun([...args, ...OPTIONS, ...more], `${disk}/data`);
    };

    const finished = async (run: RunningCommand): Promise<RunningCommand> =>
      run.done.then(() => run);

    /** Without the facts of its run. */
    const lockOn = (disk: string): unknown =>
      JSON.parse(readFileSync(`${disk}/out/streamed-GGUF/quantd.lock.json`, 'utf8')).lock;

    beforeAll(async () => {
      scratch = await makeScratch('stream');
      await writeRepeatedCheckpoint(at('source'), SPEC);
      const repository = await directoryRepository(at('source'), { name: NAME });
      sourceBytes = tensorFileBytes(repository);
      confirmedBytes = await headerBytes(repository);
      hub = await startHub(repository);
      const daemon = await startDaemon(['up', '--repeat', '0'], { data: at('ordinary/data') });
      ordinary = await finished(release(at('ordinary')));
      await daemon.stop();
      rmSync(at('ordinary/data'), { recursive: true });
      outputBytes = allocatedBytes(at('ordinary'));
    }, TIMEOUT_MS);
    afterEach(async () => {
      await endDaemons();
      disks.removeAll();
    });
    afterAll(async () => {
      for (const group of memory.values()) await group.remove();
      await hub.close();
      await scratch.remove();
    }, TIMEOUT_MS);

    test('stays within its planned disk space and is unchanged after two kills', async () => {
      expect(ordinary.events.some(streamedPast(0))).toBe(false);
      // Its first parts are read back while the others are still made.
      const verifying = ordinary.events.flatMap((event) =>
        event.type === 'progress' && event.stage === 'verify'
          ? event.bytesDone / event.bytesTotal
          : [],
      );
      expect(Math.max(...verifying)).toBe(1);
      const disk = mountDisk('alone', outputBytes + ROOM.alone * sourceBytes);
      let daemon = await up(disk);
      const planned = await finished(release(disk, '--dry-run'));
      const estimate = planned.events.find((event) => event.type === 'estimate');
      expect(estimate).toMatchObject({ faults: [], stream: { downloads: 1 } });
      const before = servedBytes(hub);
      const interrupted = async (): Promise<RunningCommand> => {
        let run = release(disk, '--overwrite');
        for (const share of [0.3, 0.7]) {
          await run.until(streamedPast(share));
          await daemon.kill();
          const files = readdirSync(`${disk}/out`, { recursive: true, encoding: 'utf8' });
          expect(files.filter((file) => file.endsWith('.gguf'))).toEqual([]);
          daemon = await up(disk);
          run = startRun(['attach', '--json'], daemon.data);
        }
        return await finished(run);
      };
      const running = interrupted();
      const most = await watchDisk([disk], running, 50);
      const { events } = await running;
      const served = servedBytes(hub) - before;
      console.log(
        `source ${sourceBytes}, served ${served}; outputs ${outputBytes}, disk ${most}, planned ${estimate?.peers[0]?.diskBytes}`,
      );
      expect(resultsOf(events)).toEqual(resultsOf(ordinary.events));
      expect(lockOn(disk)).toEqual(lockOn(at('ordinary')));
      // A kill loses the downloads that were not yet durable.
      expect(served).toBeLessThan(sourceBytes * (1 + 5 / SPEC.shards));
      // The plan has found the first MiB of each shard on the disk already.
      expect(most - SPEC.shards * MIB).toBeLessThan(estimate?.peers[0]?.diskBytes ?? 0);
      expect(allocatedBytes(`${disk}/data/measurements`)).toBe(0);
      expect(memoryKills()).toBe(0);
      expect((await finished(release(disk))).events.some(streamedPast(0))).toBe(false);
    });

    /** A coordinator and two workers, each with room for half of the outputs. */
    async function startThree(prefix: string) {
      const bytes = outputBytes / 2 + ROOM.pooled * sourceBytes;
      const [disk = '', a = '', b = ''] = ['nas', 'a', 'b'].map((name) =>
        mountDisk(`${prefix}-${name}`, bytes),
      );
      const offer = `${Math.floor((isLarge ? bytes : outputBytes / 2) / MIB)}MiB`;
      const limits = ['--threads', '1', '--disk', offer];
      const startNas = (): Promise<Daemon> => up(disk, '--name', 'nas', '--listen', '127.0.0.1:0');
      const nas = await startNas();
      const worker = await start(a, 'join', nas.token, '--name', 'a', ...limits);
      await start(b, 'join', nas.token, '--name', 'b', ...limits);
      await untilCluster(nas, (view) => connectedNames(view).length === 2, 'whole');
      const startWorker = (): Promise<Daemon> => start(a, 'join', '--name', 'a', ...limits);
      return { disk, nas, worker, startNas, startWorker };
    }

    async function expectKeptByWorkers(disk: string, { events }: RunningCommand): Promise<void> {
      expect(memoryKills()).toBe(0);
      expect(resultsOf(events)).toEqual(resultsOf(ordinary.events));
      const machines = events.flatMap((event) => (event.type === 'output' && event.machine) || []);
      expect(new Set(machines)).toEqual(new Set(['a', 'b']));
      expect(JSON.stringify(events)).not.toContain('signatures are no longer available');
      expect((await finished(release(disk, '--leave'))).events.some(streamedPast(0))).toBe(false);
    }

    soakTest(
      'is stored across three machines that each have room for half of the outputs',
      async () => {
        const { disk } = await startThree('steady');
        const before = servedBytes(hub);
        const run = await finished(release(disk, '--leave'));
        expect(run.events.some(streamedPast(1))).toBe(true);
        expect(servedBytes(hub) - before).toBe(sourceBytes + confirmedBytes);
        await expectKeptByWorkers(disk, run);
      },
    );

    soakTest('three machines finish although the coordinator and a worker are killed', async () => {
      const { disk, nas, worker, startNas, startWorker } = await startThree('killed');
      const before = servedBytes(hub);
      await release(disk, '--leave').until(streamedPast(0.3));
      await nas.kill();
      const resumed = startRun(['attach', '--json'], (await startNas()).data);
      await resumed.until(streamedPast(0.6));
      await worker.kill();
      await startWorker();
      await finished(resumed);
      const served = servedBytes(hub) - before;
      console.log(`source ${sourceBytes}, served ${served}`);
      expect(served).toBeLessThan(sourceBytes * (1 + 5 / SPEC.shards));
      await expectKeptByWorkers(disk, resumed);
    });
  },
);
