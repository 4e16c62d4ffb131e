/**
 * Goal: a run outlives its command, its terminal and its daemon, and `quantd runs` tells how it stands.
 * Method: whole processes that are killed in the middle of a run; the files are compared.
 *
 * @module-tag long
 */

import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { RunEvent } from '../../proto/events/events.ts';
import { launcher, root } from '../support/built.ts';
import { digestsOf, past } from '../support/cluster-run.ts';
import { makeScratch, mustRunQuantd, parseEvents, runQuantd } from '../support/quantd.ts';

// Slow enough on one thread and by the slowest kernels to be met at work.
const TYPES = 'F32,BF16,Q4_0,Q5_1,Q8_0,Q2_K,Q3_K_M,Q4_K_M,Q5_K_M,Q6_K';
const SLOW = { QUANTD_ISA: 'scalar' };

let scratch: Awaited<ReturnType<typeof makeScratch>>;
let reference: Map<string, string>;
const at = (name: string): string => join(scratch.path, name);
const args = (out: string): string[] => [
  ...['quantize', 'fixtures/tiny-gemma4', '--type', TYPES, '--out', at(out), '--name', 'tiny'],
  ...['--threads', '1', '--json'],
];

beforeAll(async () => {
  scratch = await makeScratch('runs');
  await mustRunQuantd(args('reference'));
  reference = digestsOf(at('reference'));
});
afterAll(() => scratch.remove());

interface Command {
  readonly process: ChildProcess;
  readonly run: number;
  readonly events: RunEvent[];
  readonly ended: Promise<number | null>;
}

/** Starts a command and resolves when its run is under way. */
async function start(
  data: string,
  typed: readonly string[],
  isThere: (event: RunEvent) => boolean = past(0.4),
): Promise<Command> {
  const child = spawn(process.execPath, [launcher, ...typed], {
    cwd: root,
    env: { ...process.env, ...SLOW, QUANTD_DATA: data },
    stdio: ['ignore', 'pipe', 'ignore'],
  });
  const ended = once(child, 'close').then(([code]) => code as number | null);
  const events: RunEvent[] = [];
  const lines = createInterface({ input: child.stdout });
  await new Promise<void>((resolve) => {
    lines.on('line', (line) => {
      const event = JSON.parse(line) as RunEvent;
      events.push(event);
      if (isThere(event) || event.type === 'done') resolve();
    });
  });
  const [first] = events;
  const run = first?.type === 'accepted' ? first.run : 0;
  expect(events.at(-1)?.type).toBe('progress');
  return { process: child, run, events, ended };
}

async function runsOf(data: string): Promise<Record<string, unknown>[]> {
  return parseEvents(await mustRunQuantd(['runs', '--json'], { data }));
}

test.each(['SIGHUP', 'SIGKILL'] as const)(
  'a run outlives %s of its command, and can be followed and cancelled',
  async (signal) => {
    const data = at(signal);
    // Minutes of work: it is still there when the last command has found it.
    const measure = [
      'imatrix',
      'fixtures/tiny-gemma4',
      '--out',
      at(`${signal}.gguf`),
      '--ctx',
      '32',
    ];
    const isMeasuring = ({ type }: RunEvent): boolean => type === 'progress';
    const first = await start(data, [...measure, '--json'], isMeasuring);
    first.process.kill(signal);
    await first.ended;
    expect(await runsOf(data)).toMatchObject([{ run: first.run, state: 'runs', kind: 'imatrix' }]);

    const view = await start(data, ['attach', '--json'], isMeasuring);
    expect(view.run).toBe(first.run);
    view.process.kill('SIGINT');
    expect(await view.ended).toBe(0);

    await mustRunQuantd(['cancel', String(first.run)], { data });
    const end = parseEvents(await runQuantd(['attach', String(first.run), '--json'], { data }));
    expect(end.at(-1)).toMatchObject({ v: 1, type: 'fault', code: 'QD-1301' });
    expect(await runsOf(data)).toMatchObject([{ run: first.run, state: 'stopped' }]);
  },
);

test.each(['imatrix', 'quantize', 'release'])(
  '%s --detach returns while its run continues',
  async (kind) => {
    const data = at(`detached-${kind}`);
    // Minutes of work.
    const measured = ['fixtures/tiny-gemma4', '--calibration', 'default', '--ctx', '32'];
    const types = kind === 'imatrix' ? [] : ['--type', 'Q4_K_M'];
    const typed = [kind, ...measured, ...types, '--out', at(`${kind}-out`), '--detach', '--json'];
    const [accepted] = parseEvents(await mustRunQuantd(typed, { data }));
    expect(accepted).toMatchObject({ type: 'accepted', run: 1 });
    expect(await runsOf(data)).toMatchObject([{ run: 1, state: 'runs', kind }]);
    await mustRunQuantd(['cancel', '1'], { data });
  },
);

test('the command reports that its daemon was killed, and the next daemon continues', async () => {
  const data = at('killed');
  const first = await start(data, args('killed-out'));
  const [pid = ''] = readFileSync(join(data, 'lock'), 'utf8').split(' ');
  process.kill(Number(pid), 'SIGKILL');
  expect(await first.ended).toBe(3);
  expect(first.events.at(-1)).toMatchObject({ type: 'fault', code: 'QD-7105' });
  expect(await runsOf(data)).toMatchObject([{ run: first.run, state: 'cut off' }]);

  // Any command starts the next daemon.
  await mustRunQuantd(['inspect', 'fixtures/tiny-gemma4/model-00001-of-00002.safetensors'], {
    data,
  });
  const end = parseEvents(await mustRunQuantd(['attach', String(first.run), '--json'], { data }));
  expect(end.at(-1)).toMatchObject({ type: 'done' });
  expect(digestsOf(at('killed-out'))).toEqual(reference);
});

test('SIGTERM pauses a run; the same command continues it', async () => {
  const data = at('paused');
  const first = await start(data, args('paused-out'));
  first.process.kill('SIGTERM');
  expect(await first.ended).toBe(130);
  expect(await runsOf(data)).toMatchObject([{ run: first.run, state: 'paused' }]);
  const again = parseEvents(await mustRunQuantd(args('paused-out'), { data }));
  expect(again[0]).toMatchObject({ type: 'accepted', run: first.run });
  expect(digestsOf(at('paused-out'))).toEqual(reference);
  expect(await runsOf(data)).toMatchObject([{ run: first.run, state: 'done', share: 1 }]);
});

test('a daemon ends when its data directory is gone', async () => {
  const data = await makeScratch('gone');
  await mustRunQuantd(['inspect', 'fixtures/tiny-gemma4/model-00001-of-00002.safetensors'], {
    data: data.path,
  });
  const [pid = ''] = readFileSync(join(data.path, 'lock'), 'utf8').split(' ');
  expect(existsSync(`/proc/${pid}`)).toBe(true);
  await data.remove();
  await expect.poll(() => existsSync(`/proc/${pid}`), { timeout: 10_000 }).toBe(false);
  expect(existsSync(data.path)).toBe(false);
});

test('ten commands that start at once finish ten runs, one after the other', async () => {
  const data = at('ten');
  const names = Array.from({ length: 10 }, (_, index) => `n${index}`);
  const quantize = ['quantize', 'fixtures/tiny-gemma4', '--type', 'Q8_0', '--out', at('ten-out')];
  await Promise.all(names.map((name) => mustRunQuantd([...quantize, '--name', name], { data })));
  expect([...digestsOf(at('ten-out')).keys()]).toEqual(names.map((name) => `${name}-Q8_0.gguf`));
  const runs = await runsOf(data);
  expect(runs.map(({ run, state }) => [run, state])).toEqual(
    names.map((_, index) => [index + 1, 'done']),
  );
});

test("--overwrite replaces other runs' files, but resumes its own", async () => {
  const data = at('replaced');
  const overwrite = [...args('replaced-out'), '--overwrite'];
  await mustRunQuantd([...args('replaced-out'), '--pure'], { data });
  const first = await start(data, overwrite);
  first.process.kill('SIGINT');
  expect(await first.ended).toBe(130);
  const again = parseEvents(await mustRunQuantd(overwrite, { data }));
  const plan = again.find(({ type }) => type === 'plan') ?? {};
  expect(Number(again.at(-1)?.['unitsMade'])).toBeLessThan(Number(plan['units']));
  expect(digestsOf(at('replaced-out'))).toEqual(reference);
});
