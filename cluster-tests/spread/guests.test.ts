/**
 * Goal: guests take whole runs in pairs, a liar is banned, and the releases are those of one machine.
 * Method: real daemons and the loopback hub; the liar's kernels change one bit.
 *
 * @module-tag long
 */

import { writeFileSync } from 'node:fs';
import { afterAll, expect, test } from 'vitest';
import { startRun } from '../support/cluster-run.ts';
import { mustRunQuantd, runQuantd } from '../support/quantd.ts';
import { openQueue, WAIT } from './queue.ts';

const queue = await openQueue(
  ['a', 'b'],
  [
    ...['--type', 'Q4_K_M', '--calibration', 'default'],
    ...['--ctx', '16', '--chunks', '4', '--score-chunks', '1'],
  ],
);
afterAll(queue.close);

test('two guests make a release; if one lies, a trusted machine decides', async () => {
  const { at, release, start, text } = queue;
  const nas = await start('nas', ['up', '--threads', '0', '--listen', '127.0.0.1:0']);
  const join = async (name: string, role: 'guest' | 'worker', args: string[], kernels?: string) => {
    const { token } = await nas.cluster.invite({ role, uses: 1, ttlSeconds: 600 });
    return await start(name, ['join', token, '--threads', '1', ...args], kernels);
  };
  const agreed = ['--busy', '100', '--agree', 'org/b'];
  const [ada, bob] = await Promise.all([
    join('ada', 'guest', [...agreed, '--credit', 'attic lab', '--download', '200Mbit']),
    join('bob', 'guest', [...agreed, '--agree', 'org/a'], 'unit'),
    mustRunQuantd(release('alone')),
  ]);

  const honest = startRun([...release('spread', ['a']), '--spread'], nas.data);
  await expect.poll(async () => (await ada.view()).visit?.asked.length, WAIT).toBe(1);
  await mustRunQuantd(['agree', 'org/a'], { data: ada.data });
  await honest.done;
  await queue.expectSame('spread', 'a');
  expect(text('spread', 'a', 'README.md')).toMatch(
    /Built by (attic lab and confirmed by a guest machine|a guest machine and confirmed by attic lab)/,
  );
  expect(text('spread', 'a', 'REPRODUCE.md')).not.toMatch(/\b(ada|bob)\b/);
  const plan = await runQuantd([...release('planned', ['a']), '--dry-run'], { data: nas.data });
  expect(plan.stdout).toMatch(/guests could take at most \d+ % of this run/);

  writeFileSync(at('bob-armed'), '');
  const disputed = startRun([...release('spread', ['b']), '--spread'], nas.data);
  await disputed.until((event) => event.type === 'notice' && event.text.includes('disagree'));
  await join('tower', 'worker', []);
  await disputed.done;
  expect(await bob.ended).toBe(3);
  await queue.expectSame('spread', 'b');
  expect(text('spread', 'b', 'README.md')).toContain(
    'Built by attic lab and confirmed by the publisher',
  );
  const { guests = [] } = await nas.view();
  expect(guests.flatMap(({ out }) => out?.why ?? [])).toEqual([
    'bob signed a wrong result for the release of org/b',
  ]);
}, 600_000);
