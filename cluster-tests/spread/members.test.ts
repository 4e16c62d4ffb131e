/**
 * Goal: members take whole runs, and the releases are those of one machine, also if a member vanishes and the
 * coordinator is killed. Method: real daemons and the loopback hub; a held machine stops in its calibration.
 *
 * @module-tag long
 */

import { readdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest';
import {
  connectedNames,
  type Daemon,
  endDaemons,
  startDaemon,
  untilCluster,
} from '../support/cluster.ts';
import { startRun } from '../support/cluster-run.ts';
import { mustRunQuantd } from '../support/quantd.ts';
import { soakTest } from '../support/soak.ts';
import { liveRuns, openQueue, runPlaces, SOURCE, WAIT } from './queue.ts';

const queue = await openQueue(
  ['a', 'b'],
  [
    ...['--type', 'Q4_0', '--calibration', 'fixtures/evaluation.txt'],
    ...['--ctx', '16', '--chunks', '4', '--no-score'],
  ],
);
beforeAll(() => mustRunQuantd(queue.release('alone')), WAIT.timeout);
afterEach(endDaemons);
afterAll(queue.close);

async function joinHeld(coordinator: Daemon, name: string): Promise<Daemon> {
  const member = await queue.join(coordinator, name, { kernels: 'held' });
  writeFileSync(queue.at(`${name}-held`), '');
  return member;
}

test('one run is taken over from a member that vanishes, and one resumes after the coordinator is killed', async () => {
  const { at, release, startCoordinator } = queue;
  const first = await startCoordinator();
  const [tower, laptop] = await Promise.all([joinHeld(first, 'tower'), joinHeld(first, 'laptop')]);
  await untilCluster(first, (view) => connectedNames(view).length === 2, 'in');

  await mustRunQuantd([...release('spread'), '--spread', '--detach'], { data: first.data });
  await expect.poll(() => runPlaces(first), WAIT).toEqual(['laptop measure', 'tower measure']);
  const { stdout: status } = await mustRunQuantd(['status'], { data: first.data });
  expect(status).toMatch(/tower +working .* run \d, org\/[ab]: calibrating/);
  const { stdout: runs } = await mustRunQuantd(['runs'], { data: first.data });
  expect(runs).toContain(', on laptop');

  await laptop.kill();
  await first.kill();
  const nas = await startCoordinator();
  rmSync(at('tower-held'));
  await expect.poll(() => liveRuns(nas), WAIT).toEqual([]);

  for (const name of ['a', 'b']) {
    await queue.expectSame('spread', name);
    expect(queue.text('spread', name, 'REPRODUCE.md')).toContain('| machine 1 |');
    expect(queue.text('spread', name, 'quantd.lock.json')).not.toContain('tower');
    expect(queue.text('spread', name, '.quantd/spread.json')).not.toContain('tower');
    expect(queue.text('spread', name, 'attestations.ndjson')).not.toBe('');
    const signer = JSON.parse(queue.text('spread', name, 'quantd.lock.json.sig')).peer;
    expect(signer).toBe((await nas.view()).members.find(({ isSelf }) => isSelf)?.peer);
  }
  await expect
    .poll(() => readdirSync(at('tower', 'assignments'), { recursive: true }), WAIT)
    .toEqual([]);
  await tower.stop();

  // No machine is left that could compute it again.
  await mustRunQuantd([...release('spread', ['a']), '--spread'], { data: nas.data });
  await queue.expectSame('spread', 'a');
  const reproduce = ['reproduce', at('spread', 'a-GGUF'), '--hub-url', queue.hub.url];
  await mustRunQuantd([...reproduce, '--calibration', 'fixtures/evaluation.txt']);
}, 600_000);

soakTest(
  'a member that comes back resumes its run without a second download, and --overwrite repeats it',
  async () => {
    const { at, hub, release } = queue;
    const coordinator = await queue.startCoordinator('desk');
    const member = await joinHeld(coordinator, 'attic');
    const run = startRun([...release('resumed', ['a']), '--spread'], coordinator.data);
    await expect.poll(() => runPlaces(coordinator), WAIT).toEqual(['attic measure']);

    await member.kill();
    const servedBytes = (): number => [...hub.served.values()].reduce((sum, bytes) => sum + bytes);
    const before = servedBytes();
    await startDaemon(['join', '--threads', '1'], {
      data: at('attic'),
      environment: { HF_ENDPOINT: hub.url },
    });
    await run.done;
    // Headers and small files are fetched again.
    const sourceBytes = readdirSync(SOURCE).reduce(
      (sum, name) => sum + statSync(join(SOURCE, name)).size,
      0,
    );
    expect(servedBytes() - before).toBeLessThan(sourceBytes / 2);
    await queue.expectSame('resumed', 'a');

    writeFileSync(at('resumed', 'a-GGUF', 'a-Q4_0.gguf'), 'damaged');
    const again = startRun(
      [...release('resumed', ['a']), '--spread', '--overwrite'],
      coordinator.data,
    );
    await again.until((event) => event.type === 'assigned' && event.machines.includes('attic'));
    await again.done;
    await queue.expectSame('resumed', 'a');
  },
  600_000,
);
