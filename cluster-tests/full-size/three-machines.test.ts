/**
 * Goal: three small machines make the same --best file of Gemma 4 26B as one PC, although a worker crashes.
 * Method: a disk image and a memory group for each daemon. README.md says how to resume, and how to try a smaller model.
 *
 * @module-tag long
 */

import { existsSync, mkdirSync, rmSync, statfsSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { expect, onTestFinished, test, vi } from 'vitest';
import { Client } from '../../cli/client/client.ts';
import type { Overview } from '../../proto/reports/overview.ts';
import { tensorFileBytes } from '../download/streamed.ts';
import { root } from '../support/built.ts';
import { makeMemoryGroup, whyNoMemoryGroups } from '../support/cgroups.ts';
import { LAYOUTS } from '../support/checkpoints/layouts.ts';
import { connectedNames, type Daemon, startDaemon, untilCluster } from '../support/cluster.ts';
import { type RunningCommand, startRun } from '../support/cluster-run.ts';
import { type LoopbackHub, startHubAt } from '../support/hub/loopback-hub.ts';
import { virtualRepository } from '../support/hub/virtual-repository.ts';
import { requireOrSkip, whyFails } from '../support/privileges.ts';
import { createImage, withUncachedImage } from '../support/small-disk.ts';
import { isLeftToSoak } from '../support/soak.ts';
import {
  argsFor,
  exchangeDigest,
  findBestFile,
  isHalfCalibrated,
  NAME,
  OPTIONS,
  SIZE,
} from './best-command.ts';
import { generateModel } from './models.ts';
import { formatGiB, RunRecord, type WatchedMachine } from './run-record.ts';

const { QUANTD_TEST_DISK_GIB = '30' } = process.env;
const DISK_BYTES = Number(QUANTD_TEST_DISK_GIB) * 2 ** 30;
const MEMORY_BYTES = 6 * 2 ** 30;
const FOLDER = join(root, 'build/full-size', `${SIZE}-cluster`);
// Longer than a coordinator waits before it gives a machine's layers to others.
const OUTAGE_MS = 30_000;
const POLL_MS = 1000;

interface Machine extends WatchedMachine {
  readonly start: () => Promise<Daemon>;
}

/** Runs a daemon on a disk and in a memory group of its own, for as long as `work` takes. */
function withMachine(
  name: string,
  diskBytes: number,
  command: readonly string[],
  work: (machine: Machine) => Promise<void>,
): Promise<void> {
  const disk = join(FOLDER, name);
  if (!existsSync(`${disk}.img`)) createImage(disk, diskBytes);
  return withUncachedImage(disk, async () => {
    const group = makeMemoryGroup(MEMORY_BYTES);
    const { blocks, bsize } = statfsSync(disk);
    const args = [...command, '--name', name, '--threads', '1', '--disk', String(blocks * bsize)];
    const start = () => startDaemon(args, { data: join(disk, 'data'), prefix: group.prefix });
    try {
      await work({ name, disk, start, daemon: await start() });
    } finally {
      expect.soft(group.killCount(), `processes on ${name} that ran out of memory`).toBe(0);
      await group.remove();
    }
  });
}

type Home = readonly [coordinator: Machine, crashing: Machine, other: Machine];

function withHome(hub: LoopbackHub, work: (home: Home) => Promise<void>): Promise<void> {
  return withMachine('desk', DISK_BYTES, ['up', '--listen', '127.0.0.1:0'], (desk) => {
    const joining = ['join', desk.daemon.token, '--hub-url', hub.url];
    return withMachine('laptop', DISK_BYTES / 2, joining, (laptop) =>
      withMachine('mini', DISK_BYTES / 2, joining, async (mini) => {
        await untilCluster(desk.daemon, (view) => connectedNames(view).length === 2, 'whole');
        await work([desk, laptop, mini]);
      }),
    );
  });
}

/** The events of a run count only the work since it last resumed, so this follows the dashboard's data. */
async function recordLayers(
  run: RunningCommand,
  { data }: Daemon,
  record: RunRecord,
): Promise<void> {
  const client = new Client(join(data, 'api.sock'));
  const ended = Promise.allSettled([run.done]).then(() => true);
  while (!(await Promise.race([ended, delay(POLL_MS, false)]))) {
    // The score of a stream places its layers anew.
    if (run.events.some(({ type }) => type === 'output')) return;
    const { machines } = (await client.ask('GET', '/v1/overview')) as Overview;
    for (const { name, why } of machines) {
      const [, first, last = first] = /^running layers? (\d+)(?: to (\d+))?/.exec(why) ?? [];
      const { layers } = record.findMachine(name);
      for (let layer = Number(first); layer <= Number(last); layer++)
        if (!layers.includes(layer)) layers.push(layer);
    }
  }
}

async function crashOnce(run: RunningCommand, machine: Machine, record: RunRecord): Promise<void> {
  if (record.figures.wasKilled) return;
  await run.until((event) => isHalfCalibrated(event, run.events));
  await delay(OUTAGE_MS / 3);
  record.figures.wasKilled = true;
  await machine.daemon.kill();
  record.log(`killed ${machine.name}`);
  await delay(OUTAGE_MS);
  machine.daemon = await machine.start();
  record.log(`${machine.name} is back`);
}

const TITLE = 'three small machines make the same full-size file as one PC';
const isSkipped =
  isLeftToSoak(TITLE) ||
  requireOrSkip(TITLE, whyNoMemoryGroups() ?? whyFails('which', 'mkfs.ext4'));

test.skipIf(isSkipped)(TITLE, { tags: ['soak'], timeout: 12 * 3600_000 }, async () => {
  vi.stubEnv('QUANTD_SCORE_CHUNKS', undefined);
  onTestFinished(({ task }) => {
    vi.unstubAllEnvs();
    if (task.result?.state === 'pass') rmSync(FOLDER, { recursive: true });
  });
  mkdirSync(FOLDER, { recursive: true });
  const record = new RunRecord(join(FOLDER, 'figures.json'), `${FOLDER}.log`);
  const { figures } = record;
  const repository = await virtualRepository(
    NAME,
    await generateModel(SIZE),
    LAYOUTS['two-shards'],
  );
  const hub = await startHubAt('127.0.0.1', [repository], figures.hubPort);
  onTestFinished(() => hub.close());
  figures.hubPort = Number(new URL(hub.url).port);

  await withHome(hub, async (machines) => {
    if (figures.output !== undefined) return;
    const [desk, laptop] = machines;
    const run = startRun(['quantize', ...argsFor(hub, desk.disk), ...OPTIONS], desk.daemon.data);
    await Promise.all([
      record.watch(run, { hub, sourceBytes: tensorFileBytes(repository), machines }),
      recordLayers(run, desk.daemon, record),
      crashOnce(run, laptop, record),
    ]);
    record.log(`shares since the last start: ${JSON.stringify((await run.done).contribution)}`);
    figures.output = findBestFile(run.events);
    record.save();
  });

  record.log(`run: ${figures.downloads.toFixed(3)} downloads, ${figures.seconds.toFixed(0)} s`);
  for (const name of ['desk', 'laptop', 'mini']) {
    const { layers, peakDiskBytes, peakAnonymousBytes } = record.findMachine(name);
    record.log(
      `${name}: ${layers.length} layers, disk ${formatGiB(peakDiskBytes)}, memory ${formatGiB(peakAnonymousBytes)}`,
    );
    expect.soft(layers.length, `layers of ${name}`).toBeGreaterThanOrEqual(6);
  }
  record.log(`output: ${figures.output?.bytes} bytes, SHA-256 ${figures.output?.sha256}`);
  const other = exchangeDigest('three-machines', String(figures.output?.sha256));
  if (other !== undefined) expect.soft(figures.output?.sha256).toBe(other);
  expect.soft(figures.downloads, 'downloads').toBeLessThanOrEqual(1.7);
});
