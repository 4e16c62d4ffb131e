/**
 * A release in batches, and commands that are killed: each commit on the hub is a whole release.
 * @module-tag long
 */

import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { endDaemons, startDaemon } from '../support/cluster.ts';
import { requireOrSkip, whyNoRoot } from '../support/privileges.ts';
import { withSmallDisk } from '../support/small-disk.ts';
import { isLeftToSoak, soakTest } from '../support/soak.ts';
import {
  digestsOf,
  findEvents,
  Publisher,
  QUICK,
  SOURCE,
  templateWith,
  tensorsOf,
  withOtherWeights,
} from './publisher.ts';

// quantd leaves this much of a disk free.
const RESERVE_BYTES = 64 * 2 ** 20;
const FIRST_KILL_MS = 2000;
const TIMEOUT_MS = 1_800_000;

const cannotMount = requireOrSkip('a small disk', whyNoRoot());

let me: Publisher;
beforeEach(async () => {
  me = await Publisher.start(false);
  me.serve();
});
afterEach(async () => {
  await endDaemons();
  await me.close();
});

const release = (repository: string, out: string, ...args: string[]): string[] => [
  ...['release', SOURCE, ...QUICK, '--out', out],
  ...['--publish', repository, '--delete-uploaded', '--yes', ...args],
];

/** Kills the daemon after each commit, and at ever later times, until the command ends. */
async function runWithKills(args: readonly string[]): Promise<void> {
  for (let waitMs = FIRST_KILL_MS; ; waitMs *= 1.5) {
    const daemon = await startDaemon(['up'], { data: me.data });
    const [commits, endMs] = [me.hub.uploads.commits.length, Date.now() + waitMs];
    let hasEnded = false;
    const running = me.type(args).finally(() => {
      hasEnded = true;
    });
    while (!hasEnded && Date.now() < endMs && me.hub.uploads.commits.length === commits)
      await delay(1);
    const isKilled = !hasEnded;
    await daemon.kill();
    const { code, stderr } = await running;
    if (!isKilled) return expect(code, stderr).toBe(0);
  }
}

async function verifyEachCommit(): Promise<void> {
  for (const { repository } of me.hub.uploads.commits) {
    me.hub.serve({ ...repository, name: 'reader/copy' });
    await me.run(['verify', 'reader/copy', '--download'], 'done', me.at('reader'));
  }
}

/** Publishes the release at once, and then from a disk that holds only a part of it. */
async function publishTwice(
  args: string[],
  run: (args: string[]) => Promise<unknown>,
  afterwards?: (out: string) => Promise<void>,
) {
  await me.run(release('me/whole', me.at('whole'), ...args), 'done', me.at('whole/data'));
  const { outputs } = me.lock('me/whole');
  const bytes = outputs.reduce((sum, output) => sum + output.bytes, 0);
  const size = RESERVE_BYTES + Math.round(0.75 * bytes);
  await withSmallDisk(join(me.path, 'disk'), String(size), async ({ path }) => {
    await run(release('me/parts', path, ...args));
    expect(me.hub.uploads.commits.length).toBeGreaterThan(2);
    expect(digestsOf(me.lock('me/parts'))).toEqual(digestsOf(me.lock('me/whole')));
    await afterwards?.(path);
  });
}

async function switchToNewWeights(out: string): Promise<void> {
  me.serve(withOtherWeights());
  const update = ['--overwrite', '--delete-uploaded', '--yes', '--out'];
  await me.run(['update', 'me/whole', ...update, me.at('whole')], 'done', me.at('whole/data'));
  const commits = me.hub.uploads.commits.length;
  const events = await me.run(['update', 'me/parts', ...update, out]);
  expect(JSON.stringify(findEvents(events, 'notice'))).toContain('too small for all types');
  expect(me.hub.uploads.commits).toHaveLength(commits + 1);
  expect(digestsOf(me.lock('me/parts'))).toEqual(digestsOf(me.lock('me/whole')));
}

test.skipIf(cannotMount)(
  'types are published in batches that fit the disk, and new weights replace them in one commit',
  async () => {
    const types = ['--type', 'Q8_0,Q6_K,Q5_0,Q4_0', '--no-score'];
    await publishTwice(types, (args) => me.run(args), switchToNewWeights);
    await verifyEachCommit();
  },
);

test.skipIf(cannotMount || isLeftToSoak('the default release in batches'))(
  'the default release is the same in batches, whenever it is killed',
  { tags: ['soak'], timeout: TIMEOUT_MS },
  async () => {
    await publishTwice([], runWithKills);
    expect([...me.files('me/parts').keys()]).toContain('tiny-Q4_K_M-MR.gguf');
    await verifyEachCommit();
    await me.run(['reproduce', 'me/parts', '--out', me.at('rebuilt')]);
  },
);

soakTest(
  'the same command finishes an update that was killed',
  async () => {
    await me.run(release('me/tiny', me.at('day'), '--type', 'Q8_0,Q4_0'));
    const before = me.lock('me/tiny');
    me.serve({ 'chat_template.jinja': templateWith('Be thorough.') });
    const update = ['update', 'me/tiny', '--out', me.at('week'), '--yes'];
    await runWithKills(update);
    expect(tensorsOf(me.lock('me/tiny'))).toEqual(tensorsOf(before));
    expect(me.card('me/tiny')).toContain('Be thorough');
    await runWithKills([...update, '--add', 'Q5_0', '--remove', 'Q4_0', '--delete-uploaded']);
    expect(Object.keys(digestsOf(me.lock('me/tiny')))).toEqual([
      'tiny-Q8_0.gguf',
      'tiny-Q5_0.gguf',
    ]);
    await verifyEachCommit();
  },
  TIMEOUT_MS,
);
