/**
 * Goal: guests take whole runs in pairs, and the releases are those of one machine, also if guests lie or vanish.
 * Method: real daemons and the loopback hub; a liar changes one bit of a block, or the chat template.
 *
 * @module-tag long
 */

import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest';
import { isWithoutEmulator, withEmulatedCard } from '../gpu/emulated-card.ts';
import { endDaemons } from '../support/cluster.ts';
import { startRun } from '../support/cluster-run.ts';
import { mustRunQuantd, runQuantd } from '../support/quantd.ts';
import { soakTest } from '../support/soak.ts';
import { openQueue, runPlaces, WAIT } from './queue.ts';

const queue = await openQueue(
  ['a', 'b'],
  [
    ...['--type', 'Q4_K_M', '--calibration', 'default'],
    ...['--ctx', '16', '--chunks', '4', '--score-chunks', '1'],
  ],
);
beforeAll(() => mustRunQuantd(queue.release('alone')), WAIT.timeout);
afterEach(endDaemons);
afterAll(queue.close);

const hasCard = !isWithoutEmulator("a guest's card");
const GUEST_OF_A = { role: 'guest', args: ['--busy', '100', '--agree', 'org/a'] } as const;

test('two guests make a release; if one lies, a trusted machine decides', async () => {
  const { at, release, join, text } = queue;
  const nas = await queue.startCoordinator();
  const agreed = ['--busy', '100', '--agree', 'org/b'];
  const [ada, bob] = await Promise.all([
    join(nas, 'ada', {
      role: 'guest',
      args: [...agreed, '--credit', 'attic lab', '--download', '200Mbit', '--gpu', 'on'],
      environment: hasCard ? withEmulatedCard({ log: at('card.log') }) : {},
    }),
    join(nas, 'bob', { role: 'guest', args: [...agreed, '--agree', 'org/a'], kernels: 'unit' }),
  ]);

  if (hasCard) {
    const cards = async () =>
      (await nas.view()).guests?.flatMap(({ machines }) =>
        machines.flatMap((one) => one.cards ?? []),
      );
    await expect
      .poll(cards, WAIT)
      .toMatchObject([{ refinedBytesPerSecond: expect.toSatisfy(Boolean) }]);
  }
  writeFileSync(at('card.log'), '');
  const honest = startRun([...release('spread', ['a']), '--spread'], nas.data);
  await expect.poll(async () => (await ada.view()).visit?.asked.length, WAIT).toBe(1);
  await mustRunQuantd(['agree', 'org/a'], { data: ada.data });
  await honest.done;
  await queue.expectSame('spread', 'a');
  // Only another guest checks the run, so no card may take part.
  expect(readFileSync(at('card.log'), 'utf8')).toBe('');
  expect(text('spread', 'a', 'README.md')).toMatch(
    /Built by (attic lab and confirmed by a guest machine|a guest machine and confirmed by attic lab)/,
  );
  expect(text('spread', 'a', 'REPRODUCE.md')).not.toMatch(/\b(ada|bob)\b/);
  const plan = await runQuantd([...release('planned', ['a']), '--dry-run'], { data: nas.data });
  expect(plan.stdout).toMatch(/guests could take at most \d+ % of this run/);

  writeFileSync(at('bob-armed'), '');
  const disputed = startRun([...release('spread', ['b']), '--spread'], nas.data);
  await disputed.until((event) => event.type === 'notice' && event.text.includes('disagree'));
  await join(nas, 'tower');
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

soakTest(
  'another guest takes over from one that vanishes, and the release reproduces',
  async () => {
    const { at, release, join } = queue;
    const desk = await queue.startCoordinator('desk');
    const [lost] = await Promise.all([
      join(desk, 'lost', { ...GUEST_OF_A, kernels: 'held' }),
      join(desk, 'steady', { ...GUEST_OF_A, kernels: 'held' }),
    ]);
    for (const name of ['lost', 'steady']) writeFileSync(at(`${name}-held`), '');
    const run = startRun([...release('taken-over', ['a']), '--spread'], desk.data);
    await expect.poll(() => runPlaces(desk), WAIT).toEqual(['lost,steady measure']);

    await lost.kill();
    rmSync(at('steady-held'));
    await join(desk, 'spare', GUEST_OF_A);
    await run.done;
    await queue.expectSame('taken-over', 'a');
    await mustRunQuantd(['reproduce', at('taken-over', 'a-GGUF'), '--hub-url', queue.hub.url]);
  },
  600_000,
);

soakTest(
  'two guests that agree on another chat template are rejected and banned',
  async () => {
    const { release, join } = queue;
    const shed = await queue.startCoordinator('shed');
    const forgers = await Promise.all(
      ['left', 'right'].map((name) => join(shed, name, { ...GUEST_OF_A, kernels: 'template' })),
    );
    const run = startRun([...release('forged', ['a']), '--spread'], shed.data);
    await run.until(
      (event) => event.type === 'notice' && /rejected: the header of .* source/.test(event.text),
    );
    await join(shed, 'trusted');
    await run.done;
    await queue.expectSame('forged', 'a');
    expect(await Promise.all(forgers.map(({ ended }) => ended))).toEqual([3, 3]);
  },
  600_000,
);

soakTest(
  'a trusted machine repeats the run while guests upload slowly',
  async () => {
    const { at, hub, join } = queue;
    const barn = await queue.startCoordinator('barn');
    const slow = { role: 'guest', args: [...GUEST_OF_A.args, '--upload', '1Mbit'] } as const;
    await Promise.all(['east', 'west'].map((name) => join(barn, name, slow)));
    // These take seconds to make, and minutes to upload.
    const types = ['--type', 'F32,F16,BF16', '--no-score'];
    const options = ['--hub-url', hub.url, '--out', at('overtaken'), '--spread', '--yes', '--json'];
    const run = startRun(['release', 'org/a', ...types, ...options], barn.data);
    await run.until((event) => event.type === 'progress' && event.stage === 'collect');
    await join(barn, 'near');
    const { peers } = await run.done;
    expect(peers.map(({ name }) => name)).toEqual(['a guest', 'a guest', 'near']);
    await mustRunQuantd(['verify', at('overtaken', 'a-GGUF')]);
  },
  600_000,
);
