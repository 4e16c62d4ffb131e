/**
 * Goal: a new chat template costs no block that another machine has, finished or not, and nothing of what
 * had the old one stays there.
 * Method: daemons joined over loopback, a checkpoint whose template changes between commands. The files
 * are compared with those of a run that knew of no other machine.
 *
 * @module-tag long
 */

import { cpSync, existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { Client } from '../../cli/client/client.ts';
import type { RunEvent } from '../../proto/events/events.ts';
import {
  REMOTE_OUTPUTS_FILE,
  remoteOutputsRecord,
} from '../../proto/formats/remote-outputs-record.ts';
import { root } from '../support/built.ts';
import { type Daemon, endDaemons } from '../support/cluster.ts';
import { digestsOf, past, type RunningCommand, startRun } from '../support/cluster-run.ts';
import { startCoordinator, startWorkers } from '../support/imatrix-run.ts';
import { makeScratch, mustRunQuantd } from '../support/quantd.ts';
import { soakTest } from '../support/soak.ts';

const TYPES = 'Q2_K,IQ4_XS,Q4_K_M';

let scratch: Awaited<ReturnType<typeof makeScratch>>;
let coordinator: Daemon;
let workers: readonly Daemon[];
const at = (...names: string[]): string => join(scratch.path, ...names);
beforeAll(async () => {
  scratch = await makeScratch('new-header-elsewhere');
  cpSync(join(root, 'fixtures', 'tiny-gemma4'), at('model'), { recursive: true });
  coordinator = await startCoordinator(scratch.path);
  workers = await startWorkers(scratch.path, coordinator, [{ name: 'a' }, { name: 'b' }]);
});
afterAll(async () => {
  await endDaemons();
  await scratch.remove();
});

/** The publisher writes another template, and a run without other machines makes its files. */
async function changeTemplate(args: string): Promise<ReadonlyMap<string, string>> {
  const path = at('model', 'tokenizer_config.json');
  const config = JSON.parse(readFileSync(path, 'utf8')) as { chat_template: string };
  config.chat_template += `{# ${args.repeat(300)} #}`;
  writeFileSync(path, JSON.stringify(config));
  const out = at('alone', args);
  const made = ['quantize', at('model'), '--type', TYPES, '--name', 'tiny', '--out', out];
  await mustRunQuantd(made);
  return digestsOf(out);
}

const start = (command: string, out: string, ...more: string[]): RunningCommand => {
  const options = [at('model'), '--type', TYPES, '--out', at(out), '--json', ...more];
  return startRun([command, ...options], coordinator.data);
};
const named = ['--name', 'tiny'];

const of = <T extends RunEvent['type']>({ events }: RunningCommand, type: T) =>
  events.filter((event): event is Extract<RunEvent, { type: T }> => event.type === type);

/** What the other machines have of outputs, finished or not, with its journals. */
function elsewhere(): string[] {
  return workers.flatMap(({ data }) => {
    const folder = join(data, 'outputs');
    const names = existsSync(folder) ? readdirSync(folder, { recursive: true }) : [];
    return names.map(String).filter((file) => /\.gguf/.test(file));
  });
}
/** Each of them has its file and its journal. */
const FILES = 2;

/** The digests of a run's outputs, of which so many lie elsewhere. */
function reported(run: RunningCommand): Map<string, string> {
  const outputs = of(run, 'output');
  expect(outputs.filter(({ machine }) => machine !== undefined).length).toBe(2);
  for (const { file, path, sha256 } of outputs) {
    expect(digestsOf(dirname(path)).get(file)).toBe(sha256);
  }
  return new Map(outputs.map(({ file, sha256 }) => [file, sha256] as const).sort());
}

test("remote outputs get the new header in place, and another folder's outputs are untouched", async () => {
  const first = await changeTemplate('first');
  const before = start('quantize', 'left', ...named, '--leave');
  await before.done;
  expect(reported(before)).toEqual(first);

  const second = await changeTemplate('second');
  const other = start('quantize', 'other', ...named, '--leave');
  expect((await other.done).unitsMade).toBeGreaterThan(0);
  expect(reported(other)).toEqual(second);
  expect(reported(before)).toEqual(first);

  const third = await changeTemplate('third');
  const again = start('quantize', 'left', ...named, '--leave');
  expect(await again.done).toMatchObject({ unitsMade: 0, sourceBytesRead: 0 });
  expect(reported(again)).toEqual(third);
  expect(of(again, 'taken-over').length).toBe(3);
  expect(reported(other)).toEqual(second);
  expect(elsewhere().length).toBe(4 * FILES);

  const fourth = await changeTemplate('fourth');
  for (const folder of ['left', 'other']) {
    const collected = start('quantize', folder, ...named);
    expect(await collected.done).toMatchObject({ unitsMade: 0, sourceBytesRead: 0 });
    expect(digestsOf(at(folder))).toEqual(fourth);
  }
  expect(elsewhere()).toEqual([]);
});

test('an unfinished output on another machine keeps its blocks', async () => {
  await changeTemplate('fifth');
  const run = start('quantize', 'pooled', ...named, '--pool-outputs');
  const accepted = await run.until(({ type }) => type === 'accepted');
  await run.until(past(0.5));
  const number = accepted.type === 'accepted' ? accepted.run : 0;
  await new Client(join(coordinator.data, 'api.sock')).stop(number);
  await expect(run.done).rejects.toThrow('QD-1301');
  const sixth = await changeTemplate('sixth');
  const later = start('quantize', 'pooled', ...named, '--pool-outputs');
  const { unitsMade } = await later.done;
  const kept = of(later, 'taken-over').reduce((sum, { runs }) => sum + runs, 0);
  expect(kept).toBeGreaterThan(0);
  expect(unitsMade).toBeLessThan(of(later, 'plan')[0]?.units ?? 0);
  expect(digestsOf(at('pooled'))).toEqual(sixth);
  expect(elsewhere()).toEqual([]);
});

soakTest(
  'a release records remote outputs after a header change, and reproduce leaves them in place',
  async () => {
    await start('release', 'releases', ...named, '--calibration=none', '--leave').done;
    await changeTemplate('seventh');
    const again = start('release', 'releases', ...named, '--calibration=none', '--leave');
    expect(await again.done).toMatchObject({ unitsMade: 0 });
    const folder = at('releases', 'tiny-GGUF');
    const { outputs } = remoteOutputsRecord.parse(
      JSON.parse(readFileSync(join(folder, REMOTE_OUTPUTS_FILE), 'utf8')),
    );
    expect(outputs.length).toBe(2);
    await mustRunQuantd(['verify', folder], { data: coordinator.data });
    const reproduced = ['reproduce', folder, '--source', at('model'), '--json'];
    const { unitsMade } = await startRun(reproduced, coordinator.data).done;
    expect(unitsMade).toBeGreaterThan(0);
    for (const { path } of outputs) expect(existsSync(path)).toBe(true);
    expect(elsewhere().length).toBe(2 * FILES);
  },
);
