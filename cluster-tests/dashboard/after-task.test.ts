/**
 * Goal: a run knows its whole time from the start, and a machine that leaves after its tasks loses none.
 * Method: real daemons with a source that is large enough for an estimate.
 *
 * @module-tag long
 */

import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { Client } from '../../cli/client/client.ts';
import type { Overview } from '../../proto/reports/overview.ts';
import { writeRepeatedCheckpoint } from '../support/checkpoints/generate.ts';
import { checkpointSpecs } from '../support/checkpoints/spec.ts';
import { endDaemons, startDaemon } from '../support/cluster.ts';
import { past, startRun } from '../support/cluster-run.ts';
import { makeScratch, mustRunQuantd } from '../support/quantd.ts';

// The slowest kernels and a slow type, so that the run has a middle.
const SLOW = { QUANTD_ISA: 'scalar' };

afterAll(endDaemons);

test('a machine finishes its current tasks before it leaves', async () => {
  const scratch = await makeScratch('after-task');
  const at = (name: string): string => join(scratch.path, name);
  const [spec] = checkpointSpecs(1);
  if (spec === undefined) throw new Error('there are specs');
  // 39 MB, in many small tasks.
  const experts = { count: 48, used: 2, width: 256, form: 'stacked' } as const;
  await writeRepeatedCheckpoint(at('source'), { ...spec, experts });
  const up = ['up', '--name', 'nas', '--threads', '0', '--repeat', '0', '--listen', '127.0.0.1:0'];
  const nas = await startDaemon(up, { data: at('nas') });
  const joining = ['join', nas.token, '--name', 'tower', '--threads', '1'];
  const encoder = await startDaemon(joining, { data: at('tower'), environment: SLOW });
  const client = new Client(join(nas.data, 'api.sock'));
  const overview = async () => (await client.ask('GET', '/v1/overview')) as Overview;

  const args = ['quantize', at('source'), '--type', 'IQ3_S', '--out', at('out'), '--json'];
  const run = startRun(args, nas.data);
  // Before a byte is hashed, only the plan can know it.
  const first = await run.until(({ type }) => type === 'progress');
  expect(first).toMatchObject({
    stage: 'fingerprint',
    bytesDone: 0,
    secondsLeft: expect.any(Number),
  });
  await run.until(past(0.01));
  const worker = (await overview()).machines.find(({ name }) => name === 'tower');
  expect(worker?.memory.needed).toBeGreaterThan(0);
  expect(worker?.disk.needed).toBeGreaterThan(30e6);

  await mustRunQuantd(['leave', '--after-task'], encoder);
  expect(await encoder.ended).toBe(0);
  const refused =
    /^tower is not accepting work at the moment: it leaves the cluster after its tasks$/;
  await run.until((event) => event.type === 'notice' && refused.test(event.text));
  const { machines, run: left } = await overview();
  expect(machines.map(({ name }) => name)).toEqual(['nas']);
  expect(left).toMatchObject({ secondsLeft: null, limit: { kind: 'stuck' } });

  await startDaemon(['join', nas.token, '--name', 'pi', '--threads', '1'], { data: at('pi') });
  const { sourceBytes, sourceBytesRead } = await run.done;
  // A task that was cut off would have been read again.
  expect(sourceBytesRead).toBe(sourceBytes);
  await endDaemons();
  await scratch.remove();
});
