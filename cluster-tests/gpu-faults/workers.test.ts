/**
 * Goal: a run ends with the bytes of the CPU although the graphics card of a worker miscomputes.
 * Method: a coordinator without threads, and a worker whose kernels miscompute until they report a fault.
 *
 * @module-tag long
 */

import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { root } from '../support/built.ts';
import {
  connectedNames,
  type Daemon,
  endDaemons,
  startDaemon,
  untilCluster,
} from '../support/cluster.ts';
import { startHub } from '../support/hub/loopback-hub.ts';
import { directoryRepository } from '../support/hub/repository.ts';
import { makeScratch, mustRunQuantd, parseEvents, type Run } from '../support/quantd.ts';
import { BEST, listNotices, listScores, MODEL, readFiles, TEXT } from './commands.ts';
import { FaultyCard } from './faulty-card.ts';

const scratch = await makeScratch('gpu-workers');
const at = (...names: string[]): string => join(scratch.path, ...names);
const hub = await startHub(await directoryRepository(join(root, MODEL), { name: 'org/model' }));
const card = new FaultyCard(at('card.json'));
const NOTICE = expect.stringMatching(/^the graphics card of tower has miscomputed: .* again$/);
let nas: Daemon;
let right: Run;

const best = (out: string, ...more: string[]): Promise<Run> => {
  const source = ['org/model', '--hub-url', hub.url, '--yes', '--json'];
  return mustRunQuantd(['quantize', ...source, ...BEST, ...more, '--out', at(out)], nas);
};

async function clearCaches(): Promise<void> {
  for (const data of [nas.data, at('tower')])
    await mustRunQuantd(['clean', '--all', '--yes'], { data });
}

beforeAll(async () => {
  // A repeated task would expel the worker before its card has reported anything.
  const up = ['up', '--threads', '0', '--repeat', '0', '--listen', '127.0.0.1:0', '--name', 'nas'];
  nas = await startDaemon(up, { data: at('nas') });
  // A machine announces its card when it starts.
  card.follow({});
  const environment = { ...card.environment, HF_ENDPOINT: hub.url };
  const joining = ['join', nas.token, '--threads', '1', '--name', 'tower'];
  await startDaemon(joining, { data: at('tower'), environment });
  await untilCluster(nas, (view) => connectedNames(view).includes('tower'), 'in');
  right = await best('right');
});
afterAll(async () => {
  await endDaemons();
  await hub.close();
  await scratch.remove();
});

test('the blocks of a worker are discarded, also from an output on its disk', async () => {
  // The larger of two outputs stays on the coordinator.
  const two = ['--type', 'Q4_1'];
  card.follow({});
  const expected = await best('two', ...two);
  await clearCaches();
  const once = { folder: at('tower', 'outputs'), name: '\\.part$', calls: 10 };
  card.follow({ wrong: ['blocks'], once, fault: 'mismatch' });
  const run = await best('pooled', ...two, '--pool-outputs');
  expect(listNotices(run)).toContainEqual(NOTICE);
  expect(parseEvents(run).filter(({ type }) => type === 'assembly')).toHaveLength(2);
  expect(readFiles(at('pooled'))).toEqual(readFiles(at('two')));
  expect(listScores(run)).toEqual(listScores(expected));
});

test('the sums of a worker are discarded, with the imatrix and the cached matrix', async () => {
  await clearCaches();
  const once = { folder: at('sums'), name: 'imatrix\\.gguf$' };
  card.follow({ wrong: ['sums'], once, fault: 'mismatch' });
  const run = await best('sums');
  expect(listNotices(run)).toContainEqual(NOTICE);
  expect(readFiles(at('sums'))).toEqual(readFiles(at('right')));
  expect(listScores(run)).toEqual(listScores(right));
});

test('a machine that makes a whole run starts it again', async () => {
  await clearCaches();
  const once = { folder: at('tower', 'assignments'), name: 'MIXR\\.gguf$' };
  card.follow({ wrong: ['sums', 'blocks'], once, fault: 'mismatch' });
  const run = await best('spread', '--spread');
  expect(listNotices(run)).toContainEqual(NOTICE);
  expect(run.stdout).not.toContain('not spread');
  expect(readFiles(at('spread'))).toEqual(readFiles(at('right')));
  expect(listScores(run)).toEqual(listScores(right));
});

test("reproduce repeats on the coordinator what a worker's card has made differently", async () => {
  card.follow({});
  const types = ['--type', 'Q4_0_R', ...TEXT, '--no-score'];
  await mustRunQuantd(['release', MODEL, '--name', 'm', ...types, '--out', at('release')], nas);
  card.follow({ wrong: ['blocks'] });
  const reproduce = ['reproduce', at('release', 'm-GGUF'), '--source', MODEL, '--json'];
  const run = await mustRunQuantd(reproduce, nas);
  expect(listNotices(run)).toContainEqual(expect.stringContaining('the result differs, but'));
});
