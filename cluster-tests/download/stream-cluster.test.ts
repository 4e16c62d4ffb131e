/**
 * Goal: a cluster shares the windows of a streamed run, and a machine that miscomputes leaves nothing behind in any of them.
 * Method: a fixture in small shards on the loopback hub, made by three daemons and by one.
 *
 * @module-tag long
 */

import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest';
import { root } from '../support/built.ts';
import { writeRepeatedCheckpoint } from '../support/checkpoints/generate.ts';
import { endDaemons, startDaemon } from '../support/cluster.ts';
import { digestsOf } from '../support/cluster-run.ts';
import { type LoopbackHub, startHub } from '../support/hub/loopback-hub.ts';
import { directoryRepository } from '../support/hub/repository.ts';
import { makeScratch, mustRunQuantd, parseEvents } from '../support/quantd.ts';
import { soakTest } from '../support/soak.ts';

const MODEL = 'test-org/deep';
const TEXT = ['--chunks', '18', '--ctx', '16'];
const EDITED = '# edited\n';
const BROKEN = {
  NODE_OPTIONS: `--require=${JSON.stringify(join(root, 'cluster-tests/support/broken-memory.cjs'))}`,
  BROKEN_COLUMNS: '256',
};

let scratch: Awaited<ReturnType<typeof makeScratch>>;
let hub: LoopbackHub;
let runs = 0;
const at = (name: string): string => join(scratch.path, name);

beforeAll(async () => {
  scratch = await makeScratch('stream-cluster');
  // Three machines take at most 12 layers at a time, so this makes two windows.
  await writeRepeatedCheckpoint(at('deep'), {
    ...{ name: 'deep', seed: 3, dtype: 'BF16', shards: 7, vocabulary: 512, hidden: 256 },
    ...{ layers: 'SF'.repeat(7), heads: 2, kvHeads: 1, globalKvHeads: 1, headDim: 32 },
    ...{ globalHeadDim: 64, keysAreValues: true, dense: 256 },
  });
  hub = await startHub();
  hub.serve(await directoryRepository(at('deep'), { name: MODEL }));
});
afterEach(endDaemons);
afterAll(async () => {
  await hub.close();
  await scratch.remove();
});

/** Streams on three machines, and checks the files against those of an ordinary run on one. */
async function streamOnCluster(options: readonly string[], environment: Record<string, string>) {
  const number = runs++;
  const own = (name: string): string => at(`${number}-${name}`);
  const args = ['quantize', MODEL, '--hub-url', hub.url, '--yes', '--json', ...options];
  await mustRunQuantd([...args, '--out', own('alone')]);
  // A restart must not replace what the user has edited.
  const recipes = readdirSync(own('alone')).filter((file) => file.endsWith('.toml'));
  mkdirSync(own('together'));
  for (const file of recipes) writeFileSync(join(own('together'), file), EDITED);
  const up = ['up', '--listen', '127.0.0.1:0', '--repeat', '100', '--threads', '1'];
  const { token, data } = await startDaemon([...up, '--name', 'nas'], { data: own('nas') });
  const joining = (name: string) => ['join', token, '--name', name, '--threads', '1'];
  await startDaemon(joining('tower'), { data: own('tower') });
  await startDaemon(joining('laptop'), { data: own('laptop'), environment });
  const run = await mustRunQuantd([...args, '--stream', '--out', own('together')], { data });
  expect(digestsOf(own('alone')).size).toBeGreaterThan(0);
  expect(digestsOf(own('together'))).toEqual(digestsOf(own('alone')));
  expect(recipes).toHaveLength(options.includes('--best') ? 1 : 0);
  for (const file of recipes)
    expect(readFileSync(join(own('together'), file), 'utf8')).toBe(EDITED);
  return parseEvents(run);
}

test('workers calibrate a streamed source', async () => {
  const events = await streamOnCluster(['--type', 'Q4_K_M_R', ...TEXT], {});
  const { peers } = events.find(({ type }) => type === 'measured') as {
    peers?: { steps: number }[];
  };
  expect(peers?.map(({ steps }) => steps > 0)).toEqual([true, true]);
});

test('a miscomputing machine is caught once, and excluded from all later windows', async () => {
  // Without a pass, a window is about a sixteenth of the source.
  const events = await streamOnCluster(['--type', 'Q4_K_M'], BROKEN);
  const mismatches = events.filter(({ type }) => type === 'mismatch');
  expect(mismatches).toEqual([expect.objectContaining({ name: 'laptop' })]);
});

soakTest('a machine that is caught while refining has the calibration redone', async () => {
  const events = await streamOnCluster(['--type', 'Q4_K_M_R', ...TEXT], BROKEN);
  expect(events.filter(({ type }) => type === 'mismatch')).toHaveLength(1);
  expect(JSON.stringify(events)).toContain('starts again without it');
});
