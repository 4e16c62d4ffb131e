/**
 * Goal: a pause frees a machine within seconds, the others take over, and the file has the usual bytes.
 * Method: real daemons with the slowest kernels, so that a run has a middle. The soak takes a model whose layers
 * need far more memory than a paused daemon may have.
 *
 * @module-tag long
 */

import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { afterAll, afterEach, beforeAll, expect, test, vi } from 'vitest';
import { writeCheckpoint } from '../support/checkpoints/generate.ts';
import { checkpointSpecs } from '../support/checkpoints/spec.ts';
import { type Daemon, endDaemons } from '../support/cluster.ts';
import { digestsOf, type RunningCommand, startRun } from '../support/cluster-run.ts';
import { requireOrSkip, whyNoRoot } from '../support/privileges.ts';
import { makeScratch, mustRunQuantd, parseEvents, runQuantd } from '../support/quantd.ts';
import { withSmallDisk } from '../support/small-disk.ts';
import { isLeftToSoak, isSoak, soakTest } from '../support/soak.ts';
import { anonymousBytes, labIn, processorMs, statusOf, typeOn, WAIT } from './lab.ts';

const scratch = await makeScratch('pause');
const at = (...names: string[]): string => join(scratch.path, ...names);
const lab = labIn(at, isSoak ? {} : { QUANTD_ISA: 'scalar' });
const SIZE = isSoak ? { hidden: 1024, dense: 4096 } : { hidden: 256, dense: 256 };
const TEXT = isSoak ? ['--chunks', '48', '--ctx', '128'] : ['--chunks', '48', '--ctx', '32'];
const quantize = (out: string, ...how: string[]): string[] => [
  ...['quantize', at('model'), '--type', 'Q4_K_M', ...TEXT, ...how],
  ...['--out', at(out), '--yes', '--json'],
];
const BEST = ['--best', '--score-chunks', '2'];
const CALIBRATED = ['--calibration', 'default'];

beforeAll(async () => {
  const [spec] = checkpointSpecs(1).filter(({ experts, perLayer }) => !experts && !perLayer);
  if (spec === undefined) throw new Error('there is a dense model');
  await writeCheckpoint(at('model'), { ...spec, ...SIZE, layers: 'SSFSSF' });
  await mustRunQuantd(quantize('best', ...BEST), { timeoutMs: 900_000 });
  await mustRunQuantd(quantize('calibrated', ...CALIBRATED));
}, 1_200_000);
afterEach(endDaemons);
afterAll(scratch.remove);

async function stepsOf(worker: Pick<Daemon, 'data'>): Promise<number> {
  const [help] = (await statusOf(worker)).helps;
  return (help?.steps ?? 0) + (help?.sourceBytes ?? 0);
}

/** Resolves when the process has been idle for a second, with little memory. */
async function expectFreed({ pid }: Pick<Daemon, 'pid'>): Promise<void> {
  const look = async () => {
    const beforeMs = processorMs(pid);
    await delay(1000);
    return { isIdle: processorMs(pid) - beforeMs <= 30, isSmall: anonymousBytes(pid) <= 200e6 };
  };
  await expect
    .poll(look, { timeout: 10_000, interval: 1 })
    .toEqual({ isIdle: true, isSmall: true });
}

const notesOf = ({ events }: RunningCommand): string[] =>
  events.flatMap((event) =>
    event.type === 'notice' && /^(nas|tower|mini) /.test(event.text) ? event.text : [],
  );

test('a worker that is paused in mid-layer is free within ten seconds, and works again after resume', async () => {
  const nas = await lab.up('nas', '--threads', '0');
  const workers = await Promise.all([lab.join(nas, 'tower'), lab.join(nas, 'mini')]);
  const run = startRun(quantize('paused', ...BEST), nas.data);
  const { name, pid, data } = await vi.waitUntil(async () => {
    const statuses = await Promise.all(workers.map(statusOf));
    const status = statuses.find(({ helps }) => helps.some(({ steps }) => steps > 0));
    return status && { ...status, data: status.dataDirectory };
  }, WAIT);
  const workingBytes = anonymousBytes(pid);

  expect(await typeOn(nas, 'pause', name)).toContain(`${name} is paused by nas`);
  await expectFreed({ pid });
  console.log(`memory: ${workingBytes} bytes at work, ${anonymousBytes(pid)} paused`);
  expect(await stepsOf({ data })).toBe(0);
  expect(await typeOn(nas, 'peers')).toMatch(new RegExp(`^${name} +\\S+ +worker +paused`, 'm'));
  expect(notesOf(run)).toEqual([`${name} is paused by nas, so the other machines take over`]);

  expect(await typeOn(nas, 'resume', name)).toContain(`${name} works again`);
  // The rest of the run is then the first one's.
  await typeOn(nas, 'pause', name === 'tower' ? 'mini' : 'tower');
  await expect.poll(() => stepsOf({ data }), WAIT).toBeGreaterThan(0);
  await run.done;
  expect(digestsOf(at('paused'))).toEqual(digestsOf(at('best')));
}, 1_200_000);

soakTest(
  'a paused coordinator leaves the run to its worker, and waits and says why when that pauses too',
  async () => {
    const nas = await lab.start('nas2', ['up', '--listen', '127.0.0.1:0', '--threads', '1']);
    const tower = await lab.join(nas, 'tower2');
    const run = startRun(quantize('waited', ...CALIBRATED), nas.data);
    await expect.poll(() => stepsOf(tower), WAIT).toBeGreaterThan(0);
    await typeOn(tower, 'pause');
    await typeOn(nas, 'pause', '--for', '3h');
    await run.until((event) => event.type === 'waits');
    await Promise.all([expectFreed(nas), expectFreed(tower)]);
    expect(parseEvents(await runQuantd(['runs', '--json'], nas))).toMatchObject([
      {
        state: 'waits',
        why: expect.stringMatching(
          /^nas2 is paused by its owner until .*; tower2 is paused by its owner$/,
        ),
      },
    ]);

    expect(await typeOn(nas, 'resume', 'tower2')).toContain('tower2 is still paused by its owner');
    const refused = await runQuantd(['resume', 'nas2'], tower);
    expect([refused.code, refused.stderr]).toEqual([2, expect.stringContaining('QD-8601')]);

    await typeOn(tower, 'resume');
    const { contribution } = await run.done;
    expect(contribution?.quantizing).toBeGreaterThan(0.9);
    expect(digestsOf(at('waited'))).toEqual(digestsOf(at('calibrated')));
    expect(run.events.filter(({ type }) => type === 'output')).toHaveLength(1);
  },
  600_000,
);

const FULL_DISK = 'a worker with a full disk';

test.skipIf(isLeftToSoak(FULL_DISK) || requireOrSkip(FULL_DISK, whyNoRoot()))(
  'a worker with a full disk costs one note, and comes back by itself when there is space',
  async () => {
    await withSmallDisk(at('small'), '512m', async (disk) => {
      const nas = await lab.up('nas3');
      const mini = await labIn((name) => join(disk.path, name)).join(nas, 'mini');
      disk.fill();
      const run = startRun(quantize('full', ...CALIBRATED), nas.data);
      await run.done;
      expect(notesOf(run)).toEqual([
        'mini is paused while its disk is full, so the other machines take over',
      ]);
      expect(digestsOf(at('full'))).toEqual(digestsOf(at('calibrated')));
      rmSync(join(disk.path, 'filling'));
      await expect.poll(async () => (await statusOf(mini)).pause, WAIT).toBeUndefined();
      await endDaemons();
    });
  },
  600_000,
);
