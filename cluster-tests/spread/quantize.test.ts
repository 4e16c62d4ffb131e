/**
 * Goal: `quantize --spread` writes what `quantize` does, into a folder that its models share.
 * Method: a coordinator without threads, a member, and the loopback hub.
 *
 * @module-tag long
 */

import { readdirSync, readFileSync } from 'node:fs';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { connectedNames, type Daemon, untilCluster } from '../support/cluster.ts';
import { mustRunQuantd, parseEvents, type Run, runQuantd } from '../support/quantd.ts';
import { openQueue } from './queue.ts';

const queue = await openQueue(['a', 'b'], []);
let nas: Daemon;
beforeAll(async () => {
  nas = await queue.startCoordinator();
  await queue.join(nas, 'tower');
  await untilCluster(nas, (view) => connectedNames(view).includes('tower'), 'in');
});
afterAll(queue.close);

const quantize = (out: string, models: string[], options: readonly string[]): string[] => [
  ...['quantize', ...queue.release(out, models).slice(1), ...options],
];
const spread = (args: readonly string[]): Promise<Run> =>
  mustRunQuantd([...args, '--spread'], { data: nas.data });
const readFiles = (out: string): string[][] =>
  readdirSync(queue.at(out))
    .filter((file) => file !== '.quantd')
    .map((file) => [file, readFileSync(queue.at(out, file), 'base64')]);

test('--spread matches a local run on several models, is repeatable, and overwrites no other output', async () => {
  const args = (out: string) => quantize(out, ['a', 'b'], ['--type', 'Q4_0']);
  await mustRunQuantd(args('alone'));
  const events = parseEvents(await spread(args('spread')));
  const done = events.filter(({ type }) => type === 'done');
  expect(done).toMatchObject([{ peers: [{ name: 'tower' }] }, { peers: [{ name: 'tower' }] }]);
  expect(readFiles('spread')).toEqual(readFiles('alone'));
  expect((await spread(args('spread'))).stdout).not.toContain('not spread');

  await mustRunQuantd([...args('spread'), '--pure', '--overwrite']);
  const others = readFiles('spread');
  const refused = await runQuantd([...args('spread'), '--spread'], { data: nas.data });
  expect(parseEvents(refused).at(-1)).toMatchObject({ code: 'QD-6001' });
  expect(readFiles('spread')).toEqual(others);
});

test('--best gives the same files, recipe and gain with --spread', async () => {
  const best = ['--best', '--type', 'Q4_K_M', '--ctx', '16', '--chunks', '2', '--score-chunks=1'];
  const findAdvice = (run: Run) => parseEvents(run).find(({ type }) => type === 'recommendation');
  const { kld, plain } = findAdvice(await mustRunQuantd(quantize('best', ['a'], best))) ?? {};
  expect(plain).toBeDefined();
  const run = await spread(quantize('best-spread', ['a'], best));
  expect(run.stdout).not.toContain('not spread');
  expect(findAdvice(run)).toMatchObject({ kld, plain });
  expect(readFiles('best-spread')).toEqual(readFiles('best'));
});
