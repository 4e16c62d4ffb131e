/**
 * Goal: layers that run several times give the same bytes however a run is cut into windows, stages and attempts.
 * Method: a refined file of the fixture from one machine, against every other way to make it.
 *
 * @module-tag long
 */

import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest';
import type { RunEvent } from '../../proto/events/events.ts';
import {
  headerBytes,
  resultsOf,
  servedBytes,
  streamedPast,
  tensorFileBytes,
} from '../download/streamed.ts';
import { published } from '../published/families.ts';
import { endDaemons, startDaemon } from '../support/cluster.ts';
import { digestsOf, type RunningCommand, startRun } from '../support/cluster-run.ts';
import { type LoopbackHub, startHub } from '../support/hub/loopback-hub.ts';
import { reshardedRepository } from '../support/hub/resharded.ts';
import { stagesOf, startCoordinator, startWorkers } from '../support/imatrix-run.ts';
import { makeScratch } from '../support/quantd.ts';
import { isSoak, soakTest } from '../support/soak.ts';

const repository = reshardedRepository(join(published, 'inkling2'), {
  name: 'test-org/looped',
  shards: 8,
});
// Two groups of chunks, so that the order of groups and visits matters for Gram matrices.
const TEXT = ['--chunks', '18', '--ctx', '16'];
// The probes of a search take most of the time.
const STEPS = isSoak ? ['--best', '--score-chunks', '1'] : ['--refine'];
/** Positions in a pass. */
const LOOP = { from: 2, to: 14 };

let scratch: Awaited<ReturnType<typeof makeScratch>>;
let hub: LoopbackHub;
let alone: readonly RunEvent[];
const at = (name: string): string => join(scratch.path, name);
const up = (name: string) => startDaemon(['up'], { data: at(`${name} data`) });

function start(name: string, data: string, ...more: string[]): RunningCommand {
  const source = [repository.name, '--hub-url', hub.url, '--mmproj', 'none'];
  const options = ['--type', 'Q4_K_M', ...STEPS, ...TEXT, ...more];
  return startRun(['quantize', ...source, ...options, '--out', at(name), '--json'], data);
}

async function expectSame(name: string, run: RunningCommand): Promise<readonly RunEvent[]> {
  await run.done;
  expect(digestsOf(at(name))).toEqual(digestsOf(at('alone')));
  expect(resultsOf(run.events)).toEqual(resultsOf(alone));
  return run.events;
}

async function startCluster(): Promise<string> {
  const coordinator = await startCoordinator(scratch.path, 1);
  await startWorkers(scratch.path, coordinator, [{ name: 'tower' }, { name: 'laptop' }]);
  return coordinator.data;
}

function expectShared(events: readonly RunEvent[]): void {
  const measured = events.findLast((event) => event.type === 'measured');
  expect(measured?.peers.filter(({ steps }) => steps > 0)).toHaveLength(2);
}

beforeAll(async () => {
  scratch = await makeScratch('loop');
  hub = await startHub(repository);
  const run = start('alone', (await up('alone')).data, '--solo');
  await run.done;
  alone = run.events;
  expect([...digestsOf(at('alone')).keys()].join()).toMatch(/Q4_K_M_(?:MIX)?R/);
});
afterEach(endDaemons);
afterAll(async () => {
  await hub.close();
  await scratch.remove();
});

test('coverage names each layer once', () => {
  const coverage = alone.findLast((event) => event.type === 'coverage');
  expect(coverage?.layers.map(({ layer }) => layer)).toEqual([0, 1, 2, 3, 4, 5, 6, 7]);
});

test('a stream downloads a looped layer once in each sweep', async () => {
  const before = servedBytes(hub);
  await expectSame('streamed', start('streamed', (await up('streamed')).data, '--stream'));
  const served = servedBytes(hub) - before - (await headerBytes(repository));
  expect(served / tensorFileBytes(repository)).toBeLessThanOrEqual(isSoak ? 2 : 1);
});

soakTest('a cluster splits the looped layers between machines', async () => {
  const events = await expectSame('cluster', start('cluster', await startCluster()));
  expect(stagesOf(events).some(({ from }) => from > LOOP.from && from < LOOP.to)).toBe(true);
  expectShared(events);
});

soakTest('a run that is killed inside the loop resumes there', async () => {
  const daemon = await up('killed');
  const first = start('killed', daemon.data, '--stream');
  // A search takes a sweep of its own, before the text is reported.
  const { events: before } = first;
  const calibrating = await first.until(({ type }) => type === 'calibration');
  const isLater = (event: RunEvent) => before.indexOf(event) > before.indexOf(calibrating);
  await first.until((event) => isLater(event) && streamedPast(0.5)(event));
  await daemon.kill();
  const resumed = startRun(['attach', '--json'], (await up('killed')).data);
  const events = await expectSame('killed', resumed);
  const units = [events, alone].map((all) => all.findLast((event) => event.type === 'done'));
  expect(units[0]?.unitsMade).toBeLessThan(units[1]?.unitsMade ?? 0);
});

soakTest('a cluster streams a model with looped layers', async () => {
  expectShared(await expectSame('both', start('both', await startCluster(), '--stream')));
});

soakTest('one window and many windows give the same result', async () => {
  await expectSame('whole', start('whole', (await up('whole')).data, '--keep-moments'));
});
