/**
 * Goal: members take whole runs, and the releases are those of one machine, also if a member vanishes and the
 * coordinator is killed. Method: real daemons and the loopback hub; a held machine stops in its calibration.
 *
 * @module-tag long
 */

import { readdirSync, rmSync, writeFileSync } from 'node:fs';
import { afterAll, expect, test } from 'vitest';
import { connectedNames, untilCluster } from '../support/cluster.ts';
import { mustRunQuantd } from '../support/quantd.ts';
import { liveRuns, openQueue, WAIT } from './queue.ts';

const queue = await openQueue(
  ['a', 'b'],
  [
    ...['--type', 'Q4_0', '--calibration', 'fixtures/evaluation.txt'],
    ...['--ctx', '16', '--chunks', '4', '--no-score'],
  ],
);
afterAll(queue.close);

test('one run is taken over from a member that vanishes, and one resumes after the coordinator is killed', async () => {
  const { at, release, start } = queue;
  const up = ['up', '--threads', '0', '--listen', '127.0.0.1:0'];
  const first = await start('nas', up);
  const join = async (name: string) => {
    const { token } = await first.cluster.invite({ role: 'worker', uses: 1, ttlSeconds: 600 });
    const member = await start(name, ['join', token, '--threads', '1'], 'held');
    writeFileSync(at(`${name}-held`), '');
    return member;
  };
  const [tower, laptop] = await Promise.all([
    join('tower'),
    join('laptop'),
    mustRunQuantd(release('alone')),
  ]);
  await untilCluster(first, (view) => connectedNames(view).length === 2, 'in');

  await mustRunQuantd([...release('spread'), '--spread', '--detach'], { data: first.data });
  const places = async () =>
    (await liveRuns(first)).map(({ machines, stage }) => `${machines} ${stage}`).sort();
  await expect.poll(places, WAIT).toEqual(['laptop measure', 'tower measure']);
  const { stdout: status } = await mustRunQuantd(['status'], { data: first.data });
  expect(status).toMatch(/tower +working .* run \d, org\/[ab]: calibrating/);
  const { stdout: runs } = await mustRunQuantd(['runs'], { data: first.data });
  expect(runs).toContain(', on laptop');

  await laptop.kill();
  await first.kill();
  const nas = await start('nas', up);
  rmSync(at('tower-held'));
  await expect.poll(() => liveRuns(nas), WAIT).toEqual([]);

  for (const name of ['a', 'b']) {
    await queue.expectSame('spread', name);
    expect(queue.text('spread', name, 'REPRODUCE.md')).toContain('| tower |');
    expect(queue.text('spread', name, 'attestations.ndjson')).not.toBe('');
    const signer = JSON.parse(queue.text('spread', name, 'quantd.lock.json.sig')).peer;
    expect(signer).toBe((await nas.view()).members.find(({ isSelf }) => isSelf)?.peer);
  }
  await expect.poll(() => readdirSync(at('tower', 'assignments')), WAIT).toEqual([]);
  await tower.stop();

  // No machine is left that could compute it again.
  await mustRunQuantd([...release('spread', ['a']), '--spread'], { data: nas.data });
  await queue.expectSame('spread', 'a');
  const reproduce = ['reproduce', at('spread', 'a-GGUF'), '--hub-url', queue.hub.url];
  await mustRunQuantd([...reproduce, '--calibration', 'fixtures/evaluation.txt']);
}, 600_000);
