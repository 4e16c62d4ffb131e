/** Goal: the graphics card works only when its owner allows it, and other programs get it back. */

import { expect, test } from 'vitest';
import { keptFiles } from '../../cluster-tests/simulator/fakes/durable-files.ts';
import { rngOf } from '../../cluster-tests/simulator/rng.ts';
import { Process, World } from '../../cluster-tests/simulator/world.ts';
import type { LimitOptions } from '../../proto/requests/limit-options.ts';
import type { Gpu, GpuChoice, GpuFault } from '../ports/gpu.ts';
import { GpuLimit } from './gpu-limit.ts';
import { LimitStore } from './limit-store.ts';
import { Pauses } from './pauses.ts';

const WRONG = 'RTX 3060 has given another result than the CPU';

class FakeGpu implements Gpu {
  readonly work = undefined;
  readonly cards = [];
  timings = 0;
  readonly choices: GpuChoice[] = [];
  releases = 0;
  measurements = 0;
  measure: () => Promise<number> = async () => 0;
  readonly #listeners = new Set<Parameters<Gpu['onFault']>[0]>();

  get isEnabled(): boolean {
    return (this.choices.at(-1) ?? 'off') !== 'off';
  }

  choose(choice: GpuChoice): void {
    this.choices.push(choice);
  }

  async find(): Promise<void> {}

  async time(): Promise<void> {
    this.timings++;
  }

  beginRun(): never {
    throw new Error('no limit begins a run');
  }

  suspend(): never {
    throw new Error('no limit suspends the card');
  }

  onFault(listener: Parameters<Gpu['onFault']>[0]): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  release(): void {
    this.releases++;
  }

  othersShare(): Promise<number> {
    this.measurements++;
    return this.measure();
  }

  async fail(kind: GpuFault['kind']): Promise<void> {
    for (const listener of this.#listeners) await listener({ kind, why: WRONG });
  }
}

interface Start {
  /** `alone` is the daemon of a single command, and `unknown` has not read its membership yet. */
  readonly role?: 'alone' | 'unknown' | 'member' | 'guest';
  readonly ownLimits?: LimitOptions;
  readonly kept?: Map<string, Uint8Array>;
}

async function startMachine(
  options: LimitOptions,
  { role = 'member', ownLimits = {}, kept = new Map() }: Start = {},
) {
  const world = new World(rngOf(1));
  const { clock } = new Process(world, 'machine');
  const now = { cpuShare: 0, isDiskFull: false };
  const files = keptFiles(kept);
  const store = await LimitStore.open({
    read: (name) => files.read(name),
    write: async (name, bytes) => {
      await new Promise(setImmediate);
      if (now.isDiskFull) throw new Error('no space left');
      await files.write(name, bytes);
    },
  });
  await store.change(options);
  const date = (): Date => new Date(Date.UTC(2027, 0, 5, 12) + world.nowMs);
  const conditions = {
    isOnBattery: async () => false,
    othersShare: () => now.cpuShare,
    freeBytes: async () => 0,
  };
  const pauses = new Pauses({ store, clock, date, conditions });
  const limit = new GpuLimit(store, pauses, date);
  const gpu = new FakeGpu();
  const logged: string[] = [];
  const peering = role === 'alone' ? undefined : ({ begins: 'join' } as const);
  limit.follow(gpu, { ownLimits, peering }, { write: (_, text) => void logged.push(text) });
  if (role === 'member' || role === 'guest') {
    limit.assumeRole(role);
    await pauses.assumeRole(role);
  }
  return { world, now, store, pauses, limit, gpu, logged };
}

test.each([
  ['alone', {}, ['all']],
  ['member', {}, ['all']],
  ['member', { gpu: 'off' }, []],
  ['member', { gpu: '0' }, [0]],
  ['unknown', {}, []],
  ['unknown', { gpu: 'on' }, ['all']],
  ['guest', {}, []],
  ['guest', { gpu: 'on' }, ['all']],
  ['guest', { gpu: '1' }, [1]],
] as const)('a machine (%s) with %j chooses %j', async (role, options, choices) => {
  expect((await startMachine(options, { role })).gpu.choices).toEqual(choices);
});

test('a machine that joins keeps its card off until it knows that it is a member', async () => {
  const { limit, gpu } = await startMachine({}, { role: 'unknown' });
  limit.assumeRole(undefined);
  expect(gpu.choices).toEqual([]);
  limit.assumeRole('member');
  expect(gpu.choices).toEqual(['all']);
});

test('a member times its cards without waiting for work, but not while it is paused', async () => {
  const { pauses, limit, gpu } = await startMachine({});
  await pauses.pause(undefined, 60);
  limit.keepCardsTimed();
  await new Promise(setImmediate);
  expect(gpu.timings).toBe(0);
  await pauses.resume(undefined, undefined);
  await expect.poll(() => gpu.timings).toBeGreaterThan(0);
});

test('a machine that becomes a guest takes its card back', async () => {
  const { limit, gpu } = await startMachine({});
  limit.assumeRole('guest');
  expect(gpu.choices).toEqual(['all', 'off']);
  expect(limit.decision).toMatchObject({ cause: 'guest', hint: expect.stringMatching(/--gpu on/) });
});

test('only the owner repeats a choice, since that lets a faulty card try again', async () => {
  const { store, pauses, limit, gpu } = await startMachine({ gpu: 'on' });
  await gpu.fail('crash');
  await store.change({ hours: '22-7' });
  await pauses.pause(undefined, 60);
  limit.assumeRole('member');
  await expect(store.change({ gpu: 'yes' })).rejects.toThrow('--gpu');
  expect(gpu.choices).toEqual(['all']);
  for (const value of ['on', '1', 'off', 'default']) await store.change({ gpu: value });
  expect(gpu.choices).toEqual(['all', 'all', 1, 'off', 'all']);
});

test("a command's own --gpu is not stored, and holds until the owner sets the limit", async () => {
  const start = { role: 'alone', ownLimits: { gpu: '1' } } as const;
  const { store, gpu } = await startMachine({ gpu: 'off' }, start);
  await store.change({ busy: '30' });
  expect([gpu.choices, store.stored.options.gpu]).toEqual([[1], 'off']);
  await store.change({ gpu: 'off' });
  expect(gpu.choices).toEqual([1, 'off']);
});

test('after a mismatch the card stays off, also after a restart, until the owner turns it on', async () => {
  const kept = new Map<string, Uint8Array>();
  const first = await startMachine({ gpu: '1' }, { kept });
  await first.gpu.fail('mismatch');
  expect(first.gpu.choices).toEqual([1, 'off']);

  // What is on the disk when the listener returns.
  const second = await startMachine({}, { kept: new Map(kept) });
  expect(second.limit.decision).toEqual({
    choice: 'off',
    cause: 'mismatch',
    why: `on 2027-01-05, ${WRONG}`,
    hint: 'to try it again: quantd limits --gpu 1',
  });
  for (const value of ['off', 'default']) await second.store.change({ gpu: value });
  const oneRun = await startMachine({}, { kept, role: 'alone', ownLimits: { gpu: 'on' } });
  expect([second.gpu.isEnabled, oneRun.gpu.isEnabled]).toEqual([false, false]);

  await first.store.change({ gpu: '1' });
  expect(first.gpu.choices).toEqual([1, 'off', 1]);
  expect((await startMachine({}, { kept })).gpu.choices).toEqual([1]);
});

test('a mismatch on a full disk turns the card off, and does not fail the run', async () => {
  const { now, gpu, logged } = await startMachine({});
  now.isDiskFull = true;
  await gpu.fail('mismatch');
  expect([gpu.isEnabled, logged]).toEqual([false, [expect.stringContaining('no space left')]]);
});

test.each([
  ['member', { busy: '30' }],
  ['guest', { gpu: 'on' }],
] as const)('a %s with %j pauses for as long as a game uses the card', async (role, options) => {
  const { world, pauses, gpu } = await startMachine(options, { role });
  gpu.measure = async () => 0.3;
  await world.pass(11_000);
  expect([pauses.why('others'), gpu.releases]).toEqual([undefined, 0]);
  gpu.measure = async () => 0.9;
  await world.pass(10_000);
  expect([pauses.why('others'), gpu.releases]).toEqual([expect.stringMatching(/busy/), 1]);
  await world.pass(600_000);
  gpu.measure = async () => 0;
  await world.pass(20_000);
  expect(pauses.why('others')).toMatch(/busy/);
  await world.pass(10_000);
  expect([pauses.why('others'), gpu.releases]).toEqual([undefined, 1]);
});

test.each([
  ['member', {}],
  ['member', { busy: '30', gpu: 'off' }],
  ['guest', {}],
  ['guest', { busy: '100', gpu: 'on' }],
] as const)('a %s with %j does not measure its card', async (role, options) => {
  const { world, gpu } = await startMachine(options, { role });
  await world.pass(60_000);
  expect(gpu.measurements).toBe(0);
});

test.each([
  ['fails', () => Promise.reject(new Error('lost')), 5],
  ['hangs', () => new Promise<number>(() => undefined), 2],
])('a card that %s neither prolongs a pause nor prevents one', async (_, measure, measurements) => {
  const { world, now, pauses, gpu } = await startMachine({ busy: '30' });
  gpu.measure = async () => 0.9;
  await world.pass(11_000);
  gpu.measure = measure;
  await world.pass(30_000);
  expect(pauses.why('others')).toBeUndefined();
  now.cpuShare = 0.4;
  await world.pass(10_000);
  expect([pauses.why('others'), gpu.measurements]).toEqual([expect.any(String), measurements]);
});

test("the owner's pause frees the card's memory", async () => {
  const { pauses, gpu } = await startMachine({});
  await pauses.pause(undefined, undefined);
  expect(gpu.releases).toBe(1);
});
