/**
 * Goal: the coordinator keeps answering its workers while it plans a large release.
 * Method: a sparse checkpoint of Gemma 4 26B's shapes, real daemons, and the coordinator's log. Only in the soak.
 */

import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { writePublishedCheckpoint } from '../support/checkpoints/generate.ts';
import { endDaemons } from '../support/cluster.ts';
import { startRun } from '../support/cluster-run.ts';
import { startCoordinator, startWorkers } from '../support/imatrix-run.ts';
import { makeScratch, mustRunQuantd } from '../support/quantd.ts';

const scratch = await makeScratch('busy-coordinator');
afterAll(async () => {
  await endDaemons();
  await scratch.remove();
});

test('no worker disconnects while 12 files of Gemma 4 26B are planned', async () => {
  const source = join(scratch.path, 'checkpoint');
  await writePublishedCheckpoint(source);
  const nas = await startCoordinator(scratch.path, 1);
  await startWorkers(scratch.path, nas, [{ name: 'a' }, { name: 'b' }, { name: 'c' }]);
  const outputs = ['--type', 'Q3_K_M,IQ4_XS,Q4_K_M,Q5_K_M,Q6_K', '--size', 'Q4_K_M', '--refine'];
  const args = ['release', source, ...outputs, '--out', scratch.path, '--dry-run', '--json'];
  const run = startRun(args, nas.data);
  // Whether the release fits this disk does not matter.
  await run.done.catch(() => undefined);
  const estimate = run.events.find((event) => event.type === 'estimate');
  expect(estimate?.outputBytes).toBeGreaterThan(200e9);
  const { stdout } = await mustRunQuantd(['logs'], { data: nas.data });
  expect(stdout.match(/ is (dis)?connected/g)).toEqual(Array(3).fill(' is connected'));
}, 600_000);
