/**
 * Goal: a streamed run that a released version was killed in resumes, and ends with the files of an uninterrupted one.
 * Method: the data of scripts/record-streams.mjs, and the loopback hub.
 *
 * @module-tag long
 */

import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, renameSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { runId } from '../../daemon/core/ids/unit-id.ts';
import { servedBytes, tensorFileBytes } from '../download/streamed.ts';
import { sha256 } from '../simulator/sha256.ts';
import { root } from '../support/built.ts';
import { connectedNames, endDaemons, startDaemon, untilCluster } from '../support/cluster.ts';
import { digestsOf } from '../support/cluster-run.ts';
import { type LoopbackHub, startHub } from '../support/hub/loopback-hub.ts';
import type { Repository } from '../support/hub/repository.ts';
import { makeScratch, mustRunQuantd, parseEvents } from '../support/quantd.ts';
import { sampleCases } from '../support/soak.ts';
import {
  listStreams,
  POOLED,
  pooledRepository,
  RECORDED_IN,
  STREAMED_MODEL,
  streamedRepository,
} from './streams.ts';

// With the method that --best used.
const VERSIONS = [
  { version: '0.4.0', method: '2' },
  { version: '0.5.0', method: '3' },
  { version: '0.6.0', method: '4' },
  { version: '0.7.0', method: '4' },
  { version: '0.8.0', method: '4' },
];
const cases = sampleCases(VERSIONS, VERSIONS.slice(-1)).flatMap((release) =>
  listStreams(release.version).map((stream) => ({ ...release, ...stream })),
);
const repository = streamedRepository(join(root, 'fixtures'));
let scratch: Awaited<ReturnType<typeof makeScratch>>;
let hub: LoopbackHub;
let pooled: Repository;

beforeAll(async () => {
  scratch = await makeScratch('released-streams');
  for (const { version } of VERSIONS) {
    const archive = join(root, 'fixtures/released', version, 'streams.tar.gz');
    mkdirSync(join(scratch.path, version));
    execFileSync('tar', ['-xzf', archive, '-C', join(scratch.path, version)]);
  }
  pooled = await pooledRepository();
  hub = await startHub(repository, pooled);
});
afterAll(async () => {
  await endDaemons();
  await hub.close();
  await scratch.remove();
});

async function quantize(name: string, options: readonly string[], model = STREAMED_MODEL) {
  const [data, out] = [join(scratch.path, name), join(scratch.path, `${name}-out`)];
  const args = ['quantize', model, '--hub-url', hub.url, '--yes', '--json', '--out', out];
  const events = parseEvents(await mustRunQuantd([...args, ...options], { data }));
  const starts = events.filter(
    ({ stage, bytesDone }) => stage === 'stream' && bytesDone === 0,
  ).length;
  return { starts, units: Number(events.at(-1)?.['unitsMade']), digests: digestsOf(out) };
}

/** Renames a stream's state after the folder that it was unpacked in. */
function moveState(folder: string, name: string, { name: model, commit } = repository): void {
  for (const fields of [
    [model, commit],
    ['samples', commit],
  ]) {
    const locate = (parent: string): string => {
      const id = runId(sha256, ['stream', ...fields, join(parent, `${name}-out`)]);
      return join(folder, name, 'measurements', id);
    };
    if (existsSync(locate(RECORDED_IN))) renameSync(locate(RECORDED_IN), locate(folder));
  }
}

test.each(cases)('a killed stream of $version resumes: $name', async (stream) => {
  const { version, method, name, download, options } = stream;
  moveState(join(scratch.path, version), name);
  // Without --stream: the stored state alone must make it stream.
  const resumed = await quantize(`${version}/${name}`, options);
  const pinned = options.includes('--best') ? ['--method', method] : [];
  const fresh = await quantize(`${version}/${name}-fresh`, [...options, ...pinned, '--stream']);
  expect(resumed.starts).toBeGreaterThan(0);
  expect(fresh.digests.size).toBeGreaterThan(0);
  expect(resumed.digests).toEqual(fresh.digests);
  // The blocks of a mix are made in its last download, so what it saves is the first.
  if (download > 1) expect(resumed.starts).toBeLessThan(fresh.starts);
  else expect(resumed.units).toBeLessThan(fresh.units);
});

/** The same for the folder of the weights that the worker keeps. */
function moveKeptWeights(folder: string): void {
  const { name, worker, model } = POOLED;
  const store = join(folder, name, 'hub', model.replace('/', '--'), pooled.commit);
  const record = readFileSync(join(store, 'records', 'download'), 'latin1');
  const [, download = ''] = /"id":"([^"]+)"/.exec(record) ?? [];
  const locate = (parent: string): string => {
    const fields = ['kept weights', `hf:${model}`, join(parent, `${name}-out`), download];
    return join(folder, worker, 'leaves', runId(sha256, fields));
  };
  renameSync(locate(RECORDED_IN), locate(folder));
}

test('a pooled run of 0.8.0 resumes after both of its machines were killed', async () => {
  const { name, worker, model, options } = POOLED;
  const folder = join(scratch.path, '0.8.0');
  moveState(folder, name, pooled);
  moveKeptWeights(folder);
  const start = (machine: string, ...args: string[]) =>
    startDaemon([...args, '--threads', '1'], {
      data: join(folder, machine),
      environment: { HF_ENDPOINT: hub.url },
    });
  const desk = await start(name, 'up', '--listen', '127.0.0.1:0');
  const invited = await mustRunQuantd(['invite', '--json'], { data: join(folder, name) });
  await start(worker, 'join', String(parseEvents(invited).at(-1)?.['token']));
  await untilCluster(desk, (view) => connectedNames(view).includes(worker), 'connected');
  const servedBefore = servedBytes(hub);
  const resumed = await quantize(`0.8.0/${name}`, options, model);
  expect(servedBytes(hub) - servedBefore).toBeLessThan(tensorFileBytes(pooled) / 2);
  const fresh = await quantize('0.8.0/alone', [...options, '--method', '4', '--stream'], model);
  expect(resumed.digests).toEqual(fresh.digests);
  expect(resumed.units).toBeLessThan(fresh.units);
});

test('a 0.4.0 stream that was killed before writing any file keeps its method', async () => {
  const folder = join(scratch.path, 'first-pass');
  mkdirSync(join(folder, 'best-out', '.quantd'), { recursive: true });
  const archive = join(root, 'fixtures/released/0.4.0/streams.tar.gz');
  execFileSync('tar', ['-xzf', archive, '-C', folder, './best']);
  moveState(folder, 'best');
  const best = listStreams('0.4.0').find(({ name }) => name === 'best');
  await quantize('first-pass/best', best?.options ?? []);
  const recipe = readFileSync(join(folder, 'best-out', 'streamed-Q2_K_MIXR.toml'), 'utf8');
  expect(recipe).toContain('method = 2');
});
