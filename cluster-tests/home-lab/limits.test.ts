/**
 * Goal: a machine remembers its limits, takes new ones while it runs, and ignores no option silently.
 * Method: real daemons, and the commands that their users would type.
 *
 * @module-tag long
 */

import { statSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, expect, test } from 'vitest';
import { findDaemon, stopDaemon } from '../../cli/client/daemon.ts';
import { type Daemon, endDaemons, untilCluster } from '../support/cluster.ts';
import { startRun } from '../support/cluster-run.ts';
import { makeScratch, mustRunQuantd, runQuantd } from '../support/quantd.ts';
import { soakTest } from '../support/soak.ts';
import { labIn, statusOf, typeOn, WAIT } from './lab.ts';

const scratch = await makeScratch('limits');
const at = (...names: string[]): string => join(scratch.path, ...names);
const lab = labIn(at);
afterEach(endDaemons);
afterAll(scratch.remove);

const quantize = (out: string, type = 'Q8_0'): string[] => [
  ...['quantize', 'fixtures/tiny-gemma4', '--type', type],
  ...['--out', at(out), '--yes', '--json'],
];
/** A range of hours that is neither now nor in the next hour. */
const otherHours = (): string =>
  [3, 4].map((ahead) => (new Date().getHours() + ahead) % 24).join('-');

function untilMember(nas: Daemon, expected: object): Promise<unknown> {
  const look = async () => (await nas.view()).members.find(({ isSelf }) => !isSelf);
  return expect.poll(look, WAIT).toMatchObject(expected);
}

test('a member keeps its hours and threads over restarts, and takes new ones while it runs', async () => {
  const nas = await lab.up('nas');
  const hours = otherHours();
  const first = await lab.join(nas, 'desk', '--hours', hours);
  const outside = `outside its hours (${hours})`;
  await untilMember(nas, { pause: outside, threads: 1 });
  expect(await typeOn(nas, 'resume', 'desk')).toContain(`still paused ${outside}`);

  expect(await typeOn(first, 'join', '--threads', '0')).toContain('--threads 0');
  await untilMember(nas, { isConnected: true, pause: outside, threads: 0 });
  const renamed = await runQuantd(['join', '--name', 'other'], first);
  expect([renamed.code, renamed.stderr]).toEqual([2, expect.stringContaining('--name')]);

  await first.stop();
  await untilCluster(nas, ({ members }) => members.some((one) => !one.isConnected), 'offline');
  expect((await runQuantd(['pause', 'desk'], nas)).stderr).toContain('QD-8603');
  const desk = await lab.start('desk', ['join']);
  await untilMember(nas, { isConnected: true, pause: outside, threads: 0 });
  expect(await typeOn(desk, 'limits', '--hours', 'default')).toBe('limits   --threads 0\n');
  await expect.poll(async () => (await nas.view()).members.some(({ pause }) => pause)).toBe(false);

  const unmet = await mustRunQuantd([...quantize('unmet'), '--threads', '2'], nas);
  expect(unmet.stderr).toContain('--threads 2 does not apply');
});

test("the coordinator tightens a member's limits, and only the owner loosens their own", async () => {
  const nas = await lab.up('boss');
  const hours = otherHours();
  const desk = await lab.join(nas, 'tower', '--hours', hours);
  await untilMember(nas, { pause: `outside its hours (${hours})` });
  const refusal = async (...args: string[]) => (await runQuantd(['limits', ...args], nas)).stderr;
  expect(await typeOn(nas, 'limits', 'tower')).toContain(`--threads 1 --hours ${hours} (set by`);
  expect(await refusal('tower', '--threads', '2')).toContain('is up to its owner');
  expect(await refusal('tower', '--auto-upgrade', 'on')).toContain("only a machine's owner");
  expect((await runQuantd(['limits', 'boss'], desk)).stderr).toContain('QD-8601');
  expect(await typeOn(nas, 'limits', 'tower', '--hours', 'default')).toContain('is paused');
  expect(await typeOn(nas, 'resume', 'tower', '--for', '3h')).toContain('Only its owner');
  expect(await typeOn(desk, 'resume')).toContain('quantd resume --for 3h');
  expect(await typeOn(desk, 'resume', '--for', '3h')).toContain('ignores its hours until');

  await typeOn(desk, 'limits', '--hours', 'default');
  const tighter = ['--threads', '0', '--disk', '1MiB', '--hours', hours];
  expect(await typeOn(nas, 'limits', 'tower', ...tighter)).toContain('restarts with them');
  const pause = `outside the hours that boss has set (${hours})`;
  await untilMember(nas, { isConnected: true, pause, threads: 0, diskBytes: 2 ** 20 });
  expect(await typeOn(nas, 'resume', 'tower', '--for', '1h')).toContain('tower works again');
  expect(await typeOn(desk, 'limits', '--threads', '1')).toContain(
    `cluster  --disk 1MiB --hours ${hours} (added by boss)`,
  );
  await untilMember(nas, { isConnected: true, threads: 1 });
  await typeOn(desk, 'leave');
  expect(await typeOn(desk, 'limits')).toBe('limits   --threads 1\n');
});

test('a machine without a cluster waits for its hours, also while its daemon restarts, unless a run has --now', async () => {
  const machine = { data: at('alone') };
  await typeOn(machine, 'limits', '--hours', otherHours());
  await typeOn(machine, ...quantize('now'), '--now');
  const run = startRun(quantize('later'), machine.data);
  await run.until(({ type }) => type === 'waits');
  await typeOn(machine, 'limits', '--ram', '100MiB');
  // The new daemon resumes the run, which then finds that it must wait.
  await expect
    .poll(() => statusOf(machine), WAIT)
    .toMatchObject({ ramBytes: 100 * 2 ** 20, runs: [{ stage: 'waits' }] });
  await typeOn(machine, 'limits', '--hours', 'default');
  await run.done;
  const found = await findDaemon(machine.data);
  if (found !== undefined) await stopDaemon(found.client, machine.data);
});

soakTest("a member's upload limit holds", async () => {
  const nas = await lab.up('hub', '--threads', '0');
  await lab.join(nas, 'slow', '--upload', '4Mbit');
  const startMs = performance.now();
  const run = startRun(quantize('slow-out'), nas.data);
  const { contribution } = await run.done;
  const [file = ''] = run.events.flatMap((event) => (event.type === 'output' ? event.file : []));
  const sentBits = 8 * statSync(at('slow-out', file)).size * (contribution?.quantizing ?? 0);
  expect(sentBits).toBeGreaterThan(8e6);
  expect(sentBits / ((performance.now() - startMs) / 1000)).toBeLessThan(4.4e6);
});
