/**
 * Goal: after a night's queue, one command shows what has happened, one resumes what has failed, and one frees the disks.
 * Method: real daemons, a hub on loopback, and a small disk that fills up.
 *
 * @module-tag long
 */

import { cpSync, existsSync, readdirSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, expect, test } from 'vitest';
import type { ListedRun } from '../../cli/views/runs-view.ts';
import type { Overview } from '../../proto/reports/overview.ts';
import { root } from '../support/built.ts';
import { endDaemons } from '../support/cluster.ts';
import { digestsOf, past, startRun } from '../support/cluster-run.ts';
import { requireOrSkip, whyNoRoot } from '../support/privileges.ts';
import { makeScratch, parseEvents, runQuantd } from '../support/quantd.ts';
import { withSmallDisk } from '../support/small-disk.ts';
import { labIn, statusOf, typeOn, WAIT } from './lab.ts';

const scratch = await makeScratch('morning');
const at = (...names: string[]): string => join(scratch.path, ...names);
const lab = labIn(at);
const SOURCE = join(root, 'fixtures/published/smollm');
afterEach(endDaemons);
afterAll(scratch.remove);

async function runsOn(machine: { data: string }): Promise<ListedRun[]> {
  return parseEvents(await runQuantd(['runs', '--json'], machine)) as unknown as ListedRun[];
}

test('--keep-going queues the good models, runs shows the results, and retry resumes the failed run', async () => {
  const nas = await lab.up('nas');
  for (const name of ['one', 'two']) cpSync(SOURCE, at(name), { recursive: true });
  const options = ['--type', 'Q8_0', '--score-chunks', '1', '--out', at('out'), '--yes'];
  const release = ['release', at('one'), at('mistyped'), at('two'), ...options, '--detach'];
  expect((await runQuantd(release, nas)).code).toBe(2);
  expect(await runsOn(nas)).toEqual([]);
  await typeOn(nas, 'pause');
  const queued = await runQuantd([...release, '--keep-going'], nas);
  expect([queued.code, queued.stderr]).toEqual([
    4,
    expect.stringContaining(`skipping ${at('mistyped')}`),
  ]);

  renameSync(at('two'), at('moved'));
  await typeOn(nas, 'resume');
  await expect
    .poll(async () => (await runsOn(nas)).map(({ state }) => state), WAIT)
    .toEqual(['done', 'failed']);
  const shown = await typeOn(nas, 'runs');
  expect(shown).toMatch(
    /^ +one-Q8_0\.gguf +[\d.]+ [KM]iB +KL divergence [\d.e-]+, same top token/m,
  );
  expect(shown).toContain(
    `quantd release ${at('two')} ${options.join(' ')} --detach --keep-going\n`,
  );
  expect(shown).toContain('quantd retry 2');
  expect((await runQuantd(['retry', '1'], nas)).stderr).toContain('run 1 is done');

  renameSync(at('moved'), at('two'));
  await typeOn(nas, 'retry', '--failed');
  expect(await runsOn(nas)).toMatchObject([
    { run: 1, state: 'done' },
    { run: 2, state: 'done', files: [{ path: at('out', 'two-GGUF', 'two-Q8_0.gguf') }] },
  ]);
  expect(await typeOn(nas, 'retry', '--failed')).toBe('no run has failed\n');
});

test("status shows what a worker holds, and clean --cluster frees it and a cancelled run's output", async () => {
  const slow = labIn(at, { QUANTD_ISA: 'scalar' });
  const nas = await slow.up('shed', '--threads', '0');
  const mini = await slow.join(nas, 'mini', '--upload', '4Mbit');
  const args = ['quantize', 'fixtures/tiny-gemma4', '--type', 'Q8_0', '--out', at('cancelled')];
  const run = startRun([...args, '--yes', '--json'], nas.data);
  await run.until(past(0.1));
  await typeOn(nas, 'cancel', '1');
  await run.done.catch(() => undefined);
  await expect.poll(async () => (await statusOf(mini)).helps, WAIT).toEqual([]);

  const usedOnMini = async (): Promise<number | undefined> => {
    const { overview } = JSON.parse(await typeOn(nas, 'status', '--json')) as {
      overview: Overview;
    };
    return overview.machines.find(({ name }) => name === 'mini')?.disk.used;
  };
  const { held } = JSON.parse(await typeOn(mini, 'status', '--json'));
  const heldBytes = [...held.freed, ...held.stays].reduce((sum, { bytes }) => sum + bytes, 0);
  expect(heldBytes).toBeGreaterThan(100_000);
  await expect.poll(usedOnMini, WAIT).toBe(heldBytes);

  const part = at('cancelled', 'tiny-gemma4-Q8_0.gguf.part');
  expect(await typeOn(nas, 'clean', '--dry-run')).toContain(`unfinished ${part} of run 1`);
  expect(existsSync(part)).toBe(true);
  expect((await runQuantd(['clean', '--cluster', '--yes'], mini)).stderr).toContain('QD-8601');
  expect(await typeOn(nas, 'clean', '--cluster', '--all', '--yes')).toMatch(
    /^freed .* here, .*iB on mini$/m,
  );
  expect([existsSync(part), readdirSync(join(mini.data, 'leaves'))]).toEqual([false, []]);
  await expect.poll(usedOnMini, WAIT).toBe(0);

  await typeOn(mini, 'limits', '--upload', 'default');
  await typeOn(nas, 'retry', '1');
  expect([...digestsOf(at('cancelled')).keys()]).toEqual(['tiny-gemma4-Q8_0.gguf']);
});

test.skipIf(requireOrSkip('a full disk', whyNoRoot()))(
  'a run that fails because the disk of its record is full says so, and can be retried',
  async () => {
    await withSmallDisk(at('small'), '600m', async (disk) => {
      const nas = await labIn((name) => join(disk.path, name)).up('nas', '--threads', '0');
      const worker = await lab.join(nas, 'slow', '--upload', '4Mbit');
      const args = ['quantize', 'fixtures/tiny-gemma4', '--type', 'Q8_0', '--yes', '--json'];
      const run = startRun([...args, '--out', join(disk.path, 'out')], nas.data);
      await run.until(past(0.1));
      disk.fill();
      await expect(run.done).rejects.toThrow('QD-6102');
      expect(await runsOn(nas)).toMatchObject([{ state: 'failed', fault: { code: 'QD-6102' } }]);
      expect((await runQuantd(['attach', '1'], nas)).stderr).toContain('the disk is full');

      rmSync(join(disk.path, 'filling'));
      await typeOn(worker, 'limits', '--upload', 'default');
      await typeOn(nas, 'retry', '1');
      expect(await runsOn(nas)).toMatchObject([{ run: 1, state: 'done' }]);
      await endDaemons();
    });
  },
);
