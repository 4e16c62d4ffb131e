/**
 * Goal: a checkpoint in a folder of a repository gives the bytes of that folder on a disk.
 * Method: the loopback hub serves a trainer's repository; one machine, a stream, and a worker that downloads.
 *
 * @module-tag long
 */

import { cpSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { root } from '../support/built.ts';
import { connectedNames, endDaemons, startDaemon, untilCluster } from '../support/cluster.ts';
import { digestsOf } from '../support/cluster-run.ts';
import { askedBy, type LoopbackHub, startHub } from '../support/hub/loopback-hub.ts';
import { directoryRepository } from '../support/hub/repository.ts';
import { makeScratch, mustRunQuantd, parseEvents, runQuantd } from '../support/quantd.ts';

let scratch: Awaited<ReturnType<typeof makeScratch>>;
let hub: LoopbackHub;
const at = (name: string): string => join(scratch.path, name);
const quantize = (source: string, out: string): string[] => [
  ...['quantize', source, '--type', 'Q4_K_M', '--name', 'tiny'],
  ...['--hub-url', hub.url, '--out', at(out), '--json'],
];

beforeAll(async () => {
  scratch = await makeScratch('subfolder');
  cpSync(join(root, 'fixtures/tiny-gemma4'), at('tiny/checkpoint-500'), { recursive: true });
  hub = await startHub(await directoryRepository(at('tiny')));
  await mustRunQuantd(quantize(at('tiny/checkpoint-500'), 'local'));
});
afterAll(async () => {
  await endDaemons();
  await hub.close();
  await scratch.remove();
});

test.each([
  ['test-org/tiny', 'QD-2221'],
  ['test-org/tiny/checkpoint-500/model-00001-of-00002.safetensors', 'QD-2232'],
])('the error for %s names the folder', async (source, code) => {
  const hint = expect.stringMatching(/ test-org\/tiny\/checkpoint-500$/);
  expect(parseEvents(await runQuantd(quantize(source, 'none'))).at(-1)).toMatchObject({
    code,
    hint,
  });
});

test("the address of the folder's page on a mirror works, also as a stream", async () => {
  const page = `${hub.url}/test-org/tiny/tree/main/checkpoint-500`;
  await mustRunQuantd([...quantize(page, 'streamed'), '--stream']);
  expect(digestsOf(at('streamed'))).toEqual(digestsOf(at('local')));
});

test('a worker downloads its part from the folder', async () => {
  const up = ['up', '--threads', '0', '--listen', '127.0.0.1:0'];
  const coordinator = await startDaemon(up, { data: at('coordinator') });
  await startDaemon(['join', coordinator.token, '--threads', '1'], {
    data: at('worker'),
    environment: { HF_ENDPOINT: hub.url, HF_TOKEN: 'hf_a' },
  });
  await untilCluster(coordinator, (view) => connectedNames(view).length === 1, 'whole');
  await mustRunQuantd(quantize('test-org/tiny/checkpoint-500', 'shared'), coordinator);
  expect(digestsOf(at('shared'))).toEqual(digestsOf(at('local')));
  expect(askedBy(hub, 'hf_a').size).toBeGreaterThan(0);
});

test('a mirror that ignores ranges serves whole files, also in place of a stream', async () => {
  hub.habits.ignoresRanges = true;
  const args = [...quantize('test-org/tiny/checkpoint-500', 'whole'), '--stream'];
  const { stdout } = await mustRunQuantd(args);
  expect(stdout).toContain('not streamed: the hub ignores byte ranges');
  expect(digestsOf(at('whole'))).toEqual(digestsOf(at('local')));
});
