/**
 * Goal: runs take turns, keep their numbers and are continued; what is told stands in the record already.
 * Method: the queue over records in memory; a test decides when a run ends.
 */

import { expect, test } from 'vitest';
import type { Report, RunEvent } from '../../../proto/events/events.ts';
import { exitCodes, FaultError } from '../../../proto/fault.ts';
import type { RunRecord } from '../../../proto/formats/run-record.ts';
import { type RunRequest, runRequest } from '../../../proto/requests/requests.ts';
import type { QueuePorts, Submitted } from '../../ports/queue.ts';
import { runFaults } from '../shared/faults.ts';
import { RunQueue } from './run-queue.ts';

const request = (source: string, more: object = {}): RunRequest =>
  runRequest.parse({ kind: 'quantize', source, out: '/out', types: ['Q8_0'], ...more });
const verify = runRequest.parse({ kind: 'verify', release: '/release', seed: 1 });

/** A daemon's life over what earlier ones have written. */
class Life {
  readonly queue: RunQueue;
  /** What runs now, by its source, and the way to end it. */
  readonly running = new Map<string, { report: Report; end(): void; fail(error: Error): void }>();
  readonly notified: number[] = [];
  readonly started: RunRequest[] = [];
  readonly #disk: Map<number, RunRecord>;

  /** @param sync delays each write */
  constructor(disk: Map<number, RunRecord>, sync?: () => Promise<void>) {
    this.#disk = disk;
    const records: QueuePorts['records'] = {
      last: Math.max(0, ...disk.keys()),
      unfinished: [...disk.values()].filter(({ state }) => !/done|failed/.test(state)),
      write: async (record) => {
        await sync?.();
        disk.set(record.run, record);
      },
      spend: async () => undefined,
      appendHistory: async () => undefined,
    };
    this.queue = new RunQueue({
      records,
      log: { hasMessages: false, write: () => undefined },
      date: () => new Date(),
      check: (asked) => {
        if ('hub' in asked && asked.hub?.url === 'refused')
          throw new FaultError(runFaults.interrupted);
      },
      notify: ({ run }) => this.notified.push(run),
      messageOf: (error) => {
        if (error instanceof FaultError) return error.toMessage();
        return { code: 'QD-7002', exit: exitCodes.failed, what: String(error), hint: '' };
      },
      carryOut: (_, asked, report, drain) =>
        new Promise((resolve, reject) => {
          this.started.push(asked);
          const source = ('source' in asked ? asked.source : undefined) ?? '';
          const end = (): void => {
            report({ type: 'done' } as RunEvent);
            resolve();
          };
          this.running.set(source, { report, end, fail: reject });
          if (source === '/busy') return;
          drain.addEventListener('abort', () => reject(new FaultError(runFaults.interrupted)));
        }),
    });
  }

  /** The events of a run, each with what the record said when it came. */
  async follow(run: Submitted): Promise<[string, string | undefined][]> {
    const reported: [string, string | undefined][] = [];
    await run.follow(
      ({ type }) => reported.push([type, this.#disk.get(run.run)?.state]),
      new AbortController().signal,
    );
    return reported;
  }
}

const settled = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

test('long runs are queued, while short and explicitly concurrent runs start at once', async () => {
  const life = new Life(new Map());
  const first = await life.queue.submit(request('/a'), {});
  await life.queue.submit(request('/b'), {});
  await life.queue.submit(request('/c'), { isBeside: true });
  await life.queue.submit(request('/d', { dryRun: true }), {});
  await life.queue.submit(verify, {});
  await settled();
  expect([...life.running.keys()].sort()).toEqual(['', '/a', '/c', '/d']);
  const reported = life.follow(first);
  life.running.get('/a')?.end();
  expect(await reported).toEqual([['done', 'done']]);
  await settled();
  expect(life.running.has('/b')).toBe(true);
});

test('a run that starts at once is recorded as running before it is accepted, even on a slow disk', async () => {
  const disk = new Map<number, RunRecord>();
  const { run } = await new Life(disk, settled).queue.submit(request('/a'), {});
  expect(disk.get(run)?.state).toBe('runs');
});

test('dry runs do not use up run numbers', async () => {
  const { queue } = new Life(new Map());
  await queue.submit(request('/a', { dryRun: true }), {});
  await queue.submit(request('/b', { dryRun: true, isStrict: true }), {});
  const real = await queue.submit(request('/b'), {});
  expect(real.run).toBe(1);
});

test('a daemon that is being replaced hands over late requests, and resumes nothing', async () => {
  const life = new Life(new Map());
  await life.queue.close(true);
  const late = await life.queue.submit(request('/a'), {});
  expect(await life.follow(late)).toEqual([['moves', 'paused']]);
  expect(() => life.queue.find(late.run)).toThrow(/QD-7101/);
});

test('repeating a request resumes its stopped run', async () => {
  const life = new Life(new Map());
  const first = await life.queue.submit(request('/a'), {});
  expect((await life.queue.submit(request('/a'), {})).run).toBe(first.run);
  const other = await life.queue.submit(request('/a', { pure: true }), { isBeside: true });
  expect(other.run).toBe(2);
  const reported = life.follow(first);
  await life.queue.stop(first.run);
  expect(await reported).toEqual([
    ['progress', 'runs'],
    ['fault', 'stopped'],
  ]);
  const again = await life.queue.submit(request('/a'), {});
  expect(again.run).toBe(first.run);
  await settled();
  life.running.get('/a')?.end();
  await life.follow(again);
  // What is done is done: the next one is another run.
  expect((await life.queue.submit(request('/a'), {})).run).toBe(3);
});

test('a run is reported as stopping everywhere until it has ended', async () => {
  const life = new Life(new Map());
  const run = await life.queue.submit(request('/busy'), {});
  await settled();
  const { report, end } = life.running.get('/busy') ?? expect.fail('it runs');
  const progress = { type: 'progress', stage: 'measure', bytesTotal: 100 } as const;
  report({ ...progress, bytesDone: 61, bytesPerSecond: 1, secondsLeft: 39 });
  await life.queue.stop(run.run);
  report({ ...progress, bytesDone: 62, bytesPerSecond: 1, secondsLeft: 38 });
  const stopping = { stage: 'stopping', bytesDone: 61, bytesTotal: 100 };
  expect(life.queue.records[0]?.progress).toEqual(stopping);
  const reported: RunEvent[] = [];
  const over = run.follow((event) => reported.push(event), new AbortController().signal);
  expect(reported).toEqual([{ type: 'progress', ...stopping, bytesPerSecond: 0 }]);
  end();
  await over;
  expect(reported.map(({ type }) => type)).toEqual(['progress', 'done']);
});

test('the next daemon resumes interrupted and paused runs, but not stopped ones', async () => {
  const disk = new Map<number, RunRecord>();
  const first = new Life(disk);
  for (const source of ['/cut', '/waiting', '/stopped']) {
    await first.queue.submit(request(source), {});
  }
  await first.queue.stop(3);
  await settled();
  // Killed: nothing is written any more.
  const second = new Life(new Map(disk));
  await second.queue.resume();
  await settled();
  expect(second.queue.records.map(({ run, state }) => [run, state])).toEqual([
    [1, 'runs'],
    [2, 'waits'],
  ]);
  expect((await second.queue.submit(request('/new'), {})).run).toBe(4);
});

test('a run that repeatedly crashes its daemon is abandoned', async () => {
  const disk = new Map<number, RunRecord>();
  await new Life(disk).queue.submit(request('/greedy'), {});
  for (const crashes of [1, 2]) {
    await settled();
    await new Life(disk).queue.resume();
    await settled();
    expect(disk.get(1)).toMatchObject({ state: 'runs', crashes });
  }
  await new Life(disk).queue.resume();
  expect(disk.get(1)).toMatchObject({ state: 'failed', fault: { code: 'QD-7102' } });
});

test('a resumed update may still follow new weights, while other runs keep what they have made', async () => {
  const disk = new Map<number, RunRecord>();
  const life = new Life(disk);
  const update = {
    kind: 'update',
    release: '/release',
    source: '/b',
    out: '/out',
    overwrite: true,
  };
  await life.queue.submit(request('/a', { overwrite: true }), {});
  await life.queue.submit(runRequest.parse(update), { isBeside: true });
  await settled();
  for (const { report } of life.running.values()) report({ type: 'plan' } as RunEvent);
  await settled();
  const next = new Life(disk);
  await next.queue.resume();
  await settled();
  expect(next.started).toMatchObject([{ overwrite: false }, { overwrite: true }]);
});

test('a paused run that is cancelled forgets its token, and calls its command once', async () => {
  const disk = new Map<number, RunRecord>();
  const life = new Life(disk);
  const run = await life.queue.submit(request('hf:a/b', { hub: { token: 'hf_secret' } }), {});
  await life.queue.pause(run.run);
  await life.follow(run);
  expect(JSON.stringify(disk.get(1))).toContain('hf_secret');
  await life.queue.stop(run.run);
  await life.queue.stop(run.run);
  expect(disk.get(1)).toMatchObject({ state: 'stopped', fault: { code: 'QD-1301' } });
  expect(JSON.stringify(disk.get(1))).not.toContain('hf_secret');
  expect(life.notified).toEqual([1]);
});

test('a request with a rejected URL is not recorded', async () => {
  const disk = new Map<number, RunRecord>();
  const refused = new Life(disk).queue.submit(request('hf:a/b', { hub: { url: 'refused' } }), {});
  await expect(refused).rejects.toThrow(FaultError);
  expect(disk.size).toBe(0);
});

test('shutdown pauses active runs, and keeps the hub token only for those', async () => {
  const disk = new Map<number, RunRecord>();
  const life = new Life(disk);
  const proxy = { https: 'http://user:hf_secret@proxy.example' };
  const hub = { token: 'hf_secret', url: 'https://hub.example', proxy };
  const paused = life.follow(await life.queue.submit(request('hf:a/b', { hub }), {}));
  await life.queue.submit(request('hf:a/c', { hub }), { isBeside: true });
  await settled();
  life.running.get('hf:a/c')?.fail(new Error('no such file'));
  await settled();
  await life.queue.close(false);
  expect((await paused).at(-1)).toEqual(['fault', 'paused']);
  expect(disk.get(1)).toMatchObject({ state: 'paused', request: { hub } });
  expect(disk.get(2)).toMatchObject({ state: 'failed', request: { hub: { url: hub.url } } });
  expect(JSON.stringify(disk.get(2))).not.toContain(hub.token);
});
