/** Goal: the daemon's limits on bandwidth reach every transfer with a hub. Only lower bounds are timed, which a busy machine cannot break. */

import { afterAll, beforeAll, expect, test } from 'vitest';
import { runQuantd } from '../support/quantd.ts';
import { Publisher, SOURCE } from './publisher.ts';

const REPOSITORY = 'me/tiny-GGUF';
const BYTES_PER_MS = 4000;
// The last part of a transfer is charged to the next one.
const UNPAID_BYTES = 256 * 1024;

let me: Publisher;
beforeAll(async () => {
  me = await Publisher.start();
  me.serve();
});
afterAll(() => me.close());

async function expectPaced(option: string, args: readonly string[], count: () => number) {
  const limits = ['--upload', '--download'].flatMap((each) => [
    each,
    each === option ? '32Mbit' : 'default',
  ]);
  expect((await runQuantd(['limits', ...limits], { data: me.data })).code).toBe(0);
  const [before, startMs] = [count(), performance.now()];
  await me.run(args);
  const paidBytes = count() - before - UNPAID_BYTES;
  expect(paidBytes).toBeGreaterThan(0);
  expect(performance.now() - startMs).toBeGreaterThan(paidBytes / BYTES_PER_MS);
}

const countServed = () => me.hub.served.values().reduce((sum, bytes) => sum + bytes, 0);

test('publishing keeps to --upload, and an update of a file on the hub to --download', async () => {
  const plain = ['--type', 'BF16', '--calibration', 'none', '--no-score', '--out', me.at('first')];
  await me.run(['release', SOURCE, ...plain]);
  const publish = ['publish', me.at('first/tiny-GGUF'), '--repo', REPOSITORY, '--yes'];
  await expectPaced('--upload', publish, () => me.uploadedBytes);
  const update = ['update', REPOSITORY, '--by', 'Me', '--yes', '--out', me.at('second')];
  await expectPaced('--download', update, countServed);
});
