/**
 * Goal: a streamed run that 0.4.0 was killed in resumes, and ends with the files of an uninterrupted one.
 * Method: the data of scripts/record-streams.mjs, and the loopback hub.
 *
 * @module-tag long
 */

import { execFileSync } from 'node:child_process';
import { renameSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { runId } from '../../daemon/core/ids/unit-id.ts';
import { sha256 } from '../simulator/sha256.ts';
import { root } from '../support/built.ts';
import { endDaemons } from '../support/cluster.ts';
import { digestsOf } from '../support/cluster-run.ts';
import { type LoopbackHub, startHub } from '../support/hub/loopback-hub.ts';
import { makeScratch, mustRunQuantd, parseEvents } from '../support/quantd.ts';
import { RECORDED_IN, STREAMED_MODEL, STREAMS, streamedRepository } from './streams.ts';

const repository = streamedRepository(join(root, 'fixtures'));
let scratch: Awaited<ReturnType<typeof makeScratch>>;
let hub: LoopbackHub;

beforeAll(async () => {
  scratch = await makeScratch('released-streams');
  const archive = join(root, 'fixtures/released/0.4.0/streams.tar.gz');
  execFileSync('tar', ['-xzf', archive, '-C', scratch.path]);
  hub = await startHub(repository);
});
afterAll(async () => {
  await endDaemons();
  await hub.close();
  await scratch.remove();
});

async function quantize(name: string, options: readonly string[]) {
  const [data, out] = [join(scratch.path, name), join(scratch.path, `${name}-out`)];
  const args = ['quantize', STREAMED_MODEL, '--hub-url', hub.url, '--yes', '--json', '--out', out];
  const events = parseEvents(await mustRunQuantd([...args, ...options], { data }));
  const starts = events.filter(
    ({ stage, bytesDone }) => stage === 'stream' && bytesDone === 0,
  ).length;
  return { starts, units: Number(events.at(-1)?.['unitsMade']), digests: digestsOf(out) };
}

test.each(STREAMS)('a killed stream resumes: $name', async ({ name, download, options }) => {
  const stateIn = (folder: string): string => {
    const fields = ['stream', STREAMED_MODEL, repository.commit, join(folder, `${name}-out`)];
    return join(scratch.path, name, 'measurements', runId(sha256, fields));
  };
  renameSync(stateIn(RECORDED_IN), stateIn(scratch.path));
  // Without --stream: the stored state alone must make it stream.
  const resumed = await quantize(name, options);
  const method = options.includes('--best') ? ['--method', '2'] : [];
  const fresh = await quantize(`${name}-fresh`, [...options, ...method, '--stream']);
  expect(resumed.starts).toBeGreaterThan(0);
  expect(fresh.digests.size).toBeGreaterThan(0);
  expect(resumed.digests).toEqual(fresh.digests);
  // The blocks of a mix are made in its last download, so what it saves is the first.
  if (download > 1) expect(resumed.starts).toBeLessThan(fresh.starts);
  else expect(resumed.units).toBeLessThan(fresh.units);
});
