/**
 * Goal: `quantd logs` tells what happened on a machine of a cluster, and no secret with it.
 * Method: two real daemons on the loopback that log every message; one run, then one of them leaves.
 *
 * @module-tag long
 */

import { spawn } from 'node:child_process';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { cryptography } from '../../daemon/adapters/disk/cryptography.ts';
import { decodeToken } from '../../daemon/core/membership/token.ts';
import type { LogEntry } from '../../proto/formats/log-entry.ts';
import { launcher } from '../support/built.ts';
import { connectedNames, endDaemons, startDaemon, untilCluster } from '../support/cluster.ts';
import { startRun } from '../support/cluster-run.ts';
import { makeScratch, mustRunQuantd, parseEvents, runQuantd } from '../support/quantd.ts';

const HUB_TOKEN = 'a-token-of-some-hub';
const environment = { QUANTD_LOG: 'peers', HF_TOKEN: HUB_TOKEN };

let scratch: Awaited<ReturnType<typeof makeScratch>>;
beforeAll(async () => {
  scratch = await makeScratch('log');
});
afterAll(async () => {
  await endDaemons();
  await scratch.remove();
});

const quantizeArgs = (out: string): string[] => [
  ...['quantize', 'fixtures/tiny-gemma4', '--type', 'Q8_0', '--name', 'tiny', '--json'],
  ...['--out', join(scratch.path, out)],
];

async function logOf(data: string): Promise<LogEntry[]> {
  return parseEvents(await mustRunQuantd(['logs', '--json'], { data })) as unknown as LogEntry[];
}

/** Kind and size of the messages that went one way, in their order. */
const messages = (log: readonly LogEntry[], way: 'sent' | 'got'): string[] =>
  log
    .filter(({ level, text }) => level === 'debug' && text.startsWith(way))
    .map(({ text, bytes }) => `${text.match(/ (.*?) (to|from) /)?.[1]} ${bytes}`);

describe('two machines that log their messages', () => {
  const nas = (): string => join(scratch.path, 'nas');
  const tower = (): string => join(scratch.path, 'tower');
  let token = '';

  beforeAll(async () => {
    const args = ['--listen', '127.0.0.1:0', '--name'];
    // Without threads the coordinator leases every task, so the worker's share does not depend on timing.
    const coordinator = await startDaemon(['up', ...args, 'nas', '--threads', '0'], {
      data: nas(),
      environment,
    });
    token = coordinator.token;
    const worker = await startDaemon(['join', token, ...args, 'tower', '--threads', '1'], {
      data: tower(),
      environment,
    });
    const isThere = (view: Parameters<typeof connectedNames>[0]): boolean =>
      connectedNames(view).includes('tower');
    await untilCluster(coordinator, isThere, 'connected');
    await startRun(quantizeArgs('shared'), coordinator.data).done;
    await runQuantd(['quantize', 'nowhere', '--type', 'Q8_0', '--out', 'out'], { data: nas() });
    await worker.stop();
    await untilCluster(coordinator, (view) => !isThere(view), 'without the worker');
  });

  test('record members, runs and faults', async () => {
    const log = await logOf(nas());
    const texts = log.filter(({ level }) => level !== 'debug').map(({ text }) => text);
    const expected = [
      /^quantd .* started/,
      /^tower is now a member/,
      /^tower is connected/,
      /^quantize .*tiny-gemma4 begins$/,
      /^shares a run with tower$/,
      /^the run with tower is over$/,
      /^quantize is done after/,
      /^quantize .*nowhere begins$/,
      /^quantize has ended: QD-6201 no such file or directory/,
      /^tower is disconnected$/,
    ];
    const found = expected.map((pattern) => texts.findIndex((text) => pattern.test(text)));
    expect(found, texts.join('\n')).not.toContain(-1);
    expect(found).toEqual([...found].sort((one, other) => one - other));
    expect(log.filter(({ level }) => level === 'error').map(({ run }) => run)).toEqual([2]);
    expect(new Set(log.map(({ machine }) => machine))).toEqual(new Set(['nas']));
  });

  test('record the same messages, sizes and run at both ends', async () => {
    const [here, there] = [await logOf(nas()), await logOf(tower())];
    const leases = messages(here, 'sent').filter((each) => each.startsWith('call lease'));
    expect(leases.length).toBeGreaterThan(10);
    expect(messages(there, 'got')).toEqual(messages(here, 'sent'));
    expect(messages(here, 'got')).toEqual(messages(there, 'sent'));
    const runs = (log: readonly LogEntry[]): unknown[] =>
      log.filter(({ text }) => text.startsWith('sent call lease to')).map(({ run }) => run);
    const [run] = runs(here);
    expect(run).toMatch(/^[0-9a-f]{32}$/);
    expect(
      there.some((entry) => entry.run === run && entry.text === 'works for a run of nas'),
    ).toBe(true);
  });

  test('never record tokens, keys or invites', () => {
    const { secret, networkKey } = decodeToken(token, cryptography.sha256, Date.now());
    const keys = [nas(), tower()].map((data) => readFileSync(join(data, 'identity')));
    const secrets = [secret, networkKey, ...keys].flatMap((bytes) => [
      ...(['hex', 'base64', 'base64url'] as const).map((form) => Buffer.from(bytes).toString(form)),
      // As a list of numbers.
      bytes.join(','),
    ]);
    for (const data of [nas(), tower()]) {
      const files = readdirSync(join(data, 'log'));
      const text = files.map((file) => readFileSync(join(data, 'log', file), 'utf8')).join('');
      expect(text.length).toBeGreaterThan(1000);
      for (const each of [...secrets, token.slice(0, 40), HUB_TOKEN])
        expect(text).not.toContain(each);
    }
  });
});

test('quantd logs -f waits for the log to appear, and follows it', async () => {
  const data = join(scratch.path, 'followed');
  const args = [launcher, 'logs', '-f', '--json', '--data', data];
  const following = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'inherit'] });
  try {
    const texts: string[] = [];
    const run = mustRunQuantd(quantizeArgs('followed-out'), { data });
    for await (const line of createInterface({ input: following.stdout })) {
      texts.push((JSON.parse(line) as LogEntry).text);
      if (texts.at(-1)?.startsWith('quantize is done')) break;
    }
    await run;
    expect(texts).toHaveLength(2);
  } finally {
    following.kill();
  }
});

test('the error that ends a daemon is the last line of its log', async () => {
  const plant = join(scratch.path, 'plant.mjs');
  writeFileSync(plant, "process.on('SIGUSR2', () => { throw new Error('planted'); });");
  const data = join(scratch.path, 'killed');
  const planted = { NODE_OPTIONS: `--import=${plant}` };
  const daemon = await startDaemon(['up', '--threads', '1'], { data, environment: planted });
  process.kill(daemon.pid, 'SIGUSR2');
  await expect.poll(() => daemon.view().catch(() => 'gone'), { timeout: 30_000 }).toBe('gone');
  const last = (await logOf(data)).at(-1);
  expect(last?.level).toBe('error');
  expect(last?.text).toMatch(/^the daemon crashed: Error: planted\n {4}at /);
});

test('a leaked file handle is logged, and does not end the daemon', async () => {
  const plant = join(scratch.path, 'leak.mjs');
  writeFileSync(
    plant,
    `import { open } from 'node:fs/promises';
    process.on('SIGUSR2', async () => {
      await open(import.meta.filename);
      setInterval(gc, 100).unref();
    });`,
  );
  const data = join(scratch.path, 'leaking');
  const planted = { NODE_OPTIONS: `--expose-gc --import=${plant}` };
  const daemon = await startDaemon(['up', '--threads', '1'], { data, environment: planted });
  process.kill(daemon.pid, 'SIGUSR2');
  await expect
    .poll(() => logOf(data), { timeout: 30_000 })
    .toContainEqual(
      expect.objectContaining({ level: 'warn', text: expect.stringContaining('leak.mjs') }),
    );
  await expect(daemon.view()).resolves.toBeDefined();
  await daemon.stop();
});

test('if there is no log yet, quantd logs says so', async () => {
  const run = await runQuantd(['logs'], { data: join(scratch.path, 'none') });
  expect(run.code).toBe(3);
  expect(run.stderr).toMatch(/there is no log in .*none\/log yet\n {2}hint: /);
});

test('an unwritable log does not fail a run', async () => {
  const data = await makeScratch('log-data');
  try {
    writeFileSync(join(data.path, 'log'), 'a file where the folder should be');
    const run = await mustRunQuantd(quantizeArgs('without-log'), { data: data.path });
    const [notice] = parseEvents(run).filter(({ type }) => type === 'notice');
    expect(notice?.['text']).toMatch(/^the log cannot be written/);
  } finally {
    await data.remove();
  }
});
