/**
 * Goal: a run waits for a hub that goes down, says so, and makes the same files as from a directory.
 * Method: the loopback hub fails in the middle of a download, and recovers once the user has been told. In the soak
 * (QUANTD_SOAK) it stays down until the workers' pulls from the coordinator have timed out too.
 *
 * @module-tag long
 */

import { cpSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { afterAll, beforeAll, test } from 'vitest';
import { root } from '../support/built.ts';
import { connectedNames, endDaemons, startDaemon, untilCluster } from '../support/cluster.ts';
import { digestsOf, startRun } from '../support/cluster-run.ts';
import { startHub } from '../support/hub/loopback-hub.ts';
import { directoryRepository } from '../support/hub/repository.ts';
import { makeScratch, mustRunQuantd } from '../support/quantd.ts';
import { sampleEvery } from '../support/soak.ts';

const CHECKPOINT = join(root, 'fixtures/tiny-gemma4');
const PLAIN = ['--type', 'Q4_K_M'];
const CALIBRATED = [...PLAIN, '--calibration', 'default', '--chunks', '2', '--ctx', '16'];
const OUTAGE_MS = process.env['QUANTD_SOAK'] ? 8 * 60_000 : 0;
// Without a pause between their attempts, workers turn to the coordinator at once.
const DOWN = {
  times: Number.POSITIVE_INFINITY,
  trouble: { kind: 'status', status: 503, headers: { 'retry-after': '0' } },
} as const;

let scratch: Awaited<ReturnType<typeof makeScratch>>;
const at = (name: string): string => join(scratch.path, name);

beforeAll(async () => {
  scratch = await makeScratch('outage');
  cpSync(CHECKPOINT, at('tiny'), { recursive: true });
});
afterAll(async () => {
  await endDaemons();
  await scratch.remove();
});

test.concurrent.for(
  sampleEvery(
    [
      { name: 'streamed', options: CALIBRATED, isCluster: false },
      { name: 'plain-cluster', options: PLAIN, isCluster: true },
      { name: 'calibrated-cluster', options: CALIBRATED, isCluster: true },
    ],
    2,
  ),
)(
  'a $name run waits out an outage',
  { timeout: OUTAGE_MS + 300_000 },
  async ({ name, options, isCluster }, { expect, onTestFinished }) => {
    const hub = await startHub(await directoryRepository(CHECKPOINT, { name: 'test-org/tiny' }));
    onTestFinished(() => hub.close());
    // A coordinator without threads cannot take over its worker's tasks.
    const up = ['up', '--threads', isCluster ? '0' : '1', '--listen', '127.0.0.1:0'];
    const coordinator = await startDaemon(up, { data: at(name) });
    if (isCluster) {
      await startDaemon(['join', coordinator.token, '--threads', '1'], {
        data: at(`${name}-worker`),
        environment: { HF_ENDPOINT: hub.url },
      });
      await untilCluster(coordinator, (view) => connectedNames(view).length === 1, 'whole');
    }

    hub.rule({ ...DOWN, at: 'storage', path: 'model-00002', sparesHeader: true });
    const run = startRun(
      [
        ...['quantize', 'test-org/tiny', ...options, ...(isCluster ? [] : ['--stream'])],
        ...['--hub-url', hub.url, '--out', at(`${name}-out`), '--json'],
      ],
      coordinator.data,
    );
    await run.until((event) => event.type === 'notice' && /^waiting for the hub/.test(event.text));
    for (const server of ['hub', 'storage'] as const) hub.rule({ ...DOWN, at: server, path: '' });
    await delay(OUTAGE_MS);
    hub.calm();
    await run.done;

    const notices = run.events.flatMap((event) => (event.type === 'notice' ? [event.text] : []));
    expect(notices.join()).not.toMatch(/waiting for a worker|enough space/);
    // A worker may finish before the coordinator tries the hub again.
    if (!isCluster) expect(notices).toContain('the hub is back; the download continues');
    const local = at(`${name}-local`);
    await mustRunQuantd(['quantize', at('tiny'), ...options, '--out', local, '--solo']);
    expect(digestsOf(at(`${name}-out`))).toEqual(digestsOf(local));
  },
);
