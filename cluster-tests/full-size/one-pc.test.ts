/**
 * Goal: an ordinary PC makes the --best file of Gemma 4 26B from a hub despite a crash, and `plan` predicts what it needs.
 * Method: a generated model, a disk image and a memory group. README.md says how to resume, and how to try a smaller model.
 *
 * @module-tag long
 */

import { existsSync, mkdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { tensorFileBytes } from '../download/streamed.ts';
import { openOracle, whyNoOracle } from '../oracle/llama.ts';
import { root } from '../support/built.ts';
import { makeMemoryGroup, whyNoMemoryGroups } from '../support/cgroups.ts';
import { LAYOUTS } from '../support/checkpoints/layouts.ts';
import { type Daemon, startDaemon } from '../support/cluster.ts';
import { startRun } from '../support/cluster-run.ts';
import { startHub, startHubAt } from '../support/hub/loopback-hub.ts';
import type { Repository } from '../support/hub/repository.ts';
import { virtualRepository } from '../support/hub/virtual-repository.ts';
import { requireOrSkip, whyFails } from '../support/privileges.ts';
import { createImage, withUncachedImage } from '../support/small-disk.ts';
import { isLeftToSoak } from '../support/soak.ts';
import {
  argsFor,
  DEFAULTS,
  exchangeDigest,
  findBestFile,
  isHalfCalibrated,
  NAME,
  OPTIONS,
  SIZE,
} from './best-command.ts';
import { generateModel } from './models.ts';
import { formatGiB, RunRecord } from './run-record.ts';

const { QUANTD_TEST_DISK_GIB = '30' } = process.env;
const DISK_BYTES = Number(QUANTD_TEST_DISK_GIB) * 2 ** 30;
const MEMORY_BYTES = 8 * 2 ** 30;
const FOLDER = join(root, 'build/full-size', SIZE);
const PROMPT = [2, 300, 301, 302];
const NEW_TOKENS = 3;

/** Mounts the disk, and lets `work` start daemons on it that share the limited memory. */
function withMachine<Result>(
  disk: string,
  work: (up: () => Promise<Daemon>) => Promise<Result>,
): Promise<Result> {
  return withUncachedImage(disk, async () => {
    const group = makeMemoryGroup(MEMORY_BYTES);
    try {
      return await work(() =>
        startDaemon(['up'], { data: join(disk, 'data'), prefix: group.prefix }),
      );
    } finally {
      expect.soft(group.killCount(), 'processes that ran out of memory').toBe(0);
      await group.remove();
    }
  });
}

/** Uses an empty disk and a hub of its own, so a resumed test gets the same plan as a new one. */
async function plan(repository: Repository, options: readonly string[]) {
  const hub = await startHub(repository);
  onTestFinished(() => hub.close());
  const disk = join(FOLDER, 'plan');
  createImage(disk, DISK_BYTES);
  return await withMachine(disk, async (up) => {
    const run = startRun(['plan', ...argsFor(hub, disk), ...options], (await up()).data);
    // A plan that does not fit fails after it has printed its estimate.
    const failure = await run.done.catch((error: unknown) => error);
    const estimate = run.events.find((event) => event.type === 'estimate');
    if (estimate?.peers[0] === undefined) throw failure;
    const { diskBytes, ramBytes } = estimate.peers[0];
    const faults = estimate.faults.map(({ why }) => why);
    const text = `${estimate.stream?.downloadRatio ?? 1} downloads, disk ${formatGiB(diskBytes)}, memory ${formatGiB(ramBytes)}`;
    return { diskBytes, ramBytes, faults, text: [text, ...faults].join('; ') };
  });
}

/** Kills the daemon once, repeats the command, and returns the event of its best file. */
async function quantize(repository: Repository, disk: string, record: RunRecord) {
  const { figures } = record;
  const hub = await startHubAt('127.0.0.1', [repository], figures.hubPort);
  onTestFinished(() => hub.close());
  figures.hubPort = Number(new URL(hub.url).port);
  const sourceBytes = tensorFileBytes(repository);
  return await withMachine(disk, async (up) => {
    const start = async () => {
      const daemon = await up();
      const run = startRun(['quantize', ...argsFor(hub, disk), ...OPTIONS], daemon.data);
      return {
        daemon,
        run,
        ended: record.watch(run, { hub, sourceBytes, machines: [{ name: 'pc', disk, daemon }] }),
      };
    };
    if (!figures.wasKilled) {
      const { daemon, run, ended } = await start();
      await run.until((event) => isHalfCalibrated(event, run.events));
      figures.wasKilled = true;
      await daemon.kill();
      await ended;
      record.log(`killed the daemon after ${figures.downloads.toFixed(3)} downloads`);
    }
    const { run, ended } = await start();
    await ended;
    await run.done;
    return findBestFile(run.events);
  });
}

/** Greedy decoding by llama.cpp. */
async function generateTokens(file: string): Promise<number[]> {
  const oracle = openOracle();
  const tokens: number[] = [];
  try {
    while (tokens.length < NEW_TOKENS) {
      const [logits = new Float32Array()] = await oracle.logits(file, [[...PROMPT, ...tokens]]);
      expect(logits.every(Number.isFinite)).toBe(true);
      expect(new Set(logits).size).toBeGreaterThan(500);
      tokens.push(logits.indexOf(logits.reduce((a, b) => Math.max(a, b))));
    }
    return tokens;
  } finally {
    await oracle.close();
  }
}

const TITLE = '--best of a full-size model stays within the disk and memory of one PC';
const isSkipped =
  isLeftToSoak(TITLE) ||
  requireOrSkip(TITLE, whyNoMemoryGroups() ?? whyFails('which', 'mkfs.ext4') ?? whyNoOracle());

test.skipIf(isSkipped)(TITLE, { tags: ['soak'], timeout: 12 * 3600_000 }, async () => {
  vi.stubEnv('QUANTD_SCORE_CHUNKS', undefined);
  onTestFinished(({ task }) => {
    vi.unstubAllEnvs();
    if (task.result?.state === 'pass') rmSync(FOLDER, { recursive: true });
  });
  mkdirSync(FOLDER, { recursive: true });
  const record = new RunRecord(join(FOLDER, 'figures.json'), `${FOLDER}.log`);
  const disk = join(FOLDER, 'disk');
  if (existsSync(`${disk}.img`)) record.log(`resuming; delete ${FOLDER} to start over`);
  else createImage(disk, DISK_BYTES);
  const model = await generateModel(SIZE);
  const repository = await virtualRepository(NAME, model, LAYOUTS['two-shards']);

  const planned = await plan(repository, OPTIONS);
  const byDefault = await plan(repository, DEFAULTS);
  const logPlans = (): void => {
    record.log(`plan with default options: ${byDefault.text}`);
    record.log(`plan: ${planned.text}`);
  };
  logPlans();
  record.figures.output ??= await quantize(repository, disk, record);
  record.save();
  const { path, bytes, sha256 } = record.figures.output;
  const { seconds, downloads } = record.figures;
  const { peakDiskBytes, peakAnonymousBytes } = record.findMachine('pc');
  logPlans();
  record.log(
    `run: ${downloads.toFixed(3)} downloads, disk ${formatGiB(peakDiskBytes)}, memory ${formatGiB(peakAnonymousBytes)}, ${seconds.toFixed(0)} s`,
  );
  record.log(`output: ${bytes} bytes, SHA-256 ${sha256}`);

  const other = exchangeDigest('one-pc', String(sha256));
  if (other !== undefined) expect.soft(sha256).toBe(other);
  expect.soft(downloads, 'downloads').toBeLessThanOrEqual(2.3);
  const diskError = Math.abs(planned.diskBytes / peakDiskBytes - 1);
  expect.soft(diskError, 'error of the planned disk space').toBeLessThanOrEqual(0.25);
  const memoryError = Math.abs(planned.ramBytes / peakAnonymousBytes - 1);
  expect.soft(memoryError, 'error of the planned memory').toBeLessThanOrEqual(0.25);
  expect.soft([...planned.faults, ...byDefault.faults]).toEqual([]);
  expect.soft(byDefault.diskBytes, 'disk space with default options').toBeLessThan(DISK_BYTES);
  const tokens = await withUncachedImage(disk, () => generateTokens(path));
  record.log(`llama.cpp generated the tokens ${tokens.join(' ')}`);
});
