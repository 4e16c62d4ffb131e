/** Goal: a machine pauses when its owner would want it to, and its options mean what they say. */

import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { keptFiles } from '../../cluster-tests/simulator/fakes/durable-files.ts';
import { rngOf } from '../../cluster-tests/simulator/rng.ts';
import { Process, World } from '../../cluster-tests/simulator/world.ts';
import { type LimitOptions, parseLimits } from '../../proto/requests/limit-options.ts';
import { isDischarging } from '../adapters/system/linux.ts';
import { openBandwidth } from './bandwidth.ts';
import { LimitStore } from './limit-store.ts';
import { Pauses } from './pauses.ts';
import { whyLooser } from './tighten.ts';

const HOUR_MS = 3_600_000;
const NAS = { peer: 'peer-of-nas', name: 'nas' };

/** Its clock starts at noon. */
async function openMachine(
  options: LimitOptions,
  role: 'member' | 'guest' = 'member',
  kept = new Map<string, Uint8Array>(),
) {
  const world = new World(rngOf(1));
  const { clock } = new Process(world, 'machine');
  const store = await LimitStore.open(keptFiles(kept));
  await store.change(options);
  const now = { isOnBattery: false, othersShare: 0, freeBytes: 0 };
  const pauses = new Pauses({
    store,
    clock,
    date: () => new Date(new Date(2027, 0, 5, 12).getTime() + world.nowMs),
    conditions: {
      isOnBattery: async () => now.isOnBattery,
      othersShare: () => now.othersShare,
      freeBytes: async () => now.freeBytes,
    },
  });
  await pauses.assumeRole(role);
  const stopped = () => (['others', 'queued', 'now'] as const).filter((work) => pauses.why(work));
  return { world, clock, store, pauses, now, stopped };
}

test.each([
  ['22-2', [10, 11, 12, 13]],
  ['13-15', [1, 2]],
  ['23-24', [11]],
  ['13:30-14:30', [2]],
  ['13-14, 23-1', [1, 11, 12]],
  // The day is a Tuesday.
  ['mon 13-15, Tuesday 23-2', [11, 12, 13]],
  ['wed-mon 0-24', [12, 13, 14]],
  ['sat,tue 13-14 15-16, wed 1-2', [1, 3, 13]],
])('a machine with --hours %s works %j hours after noon', async (hours, expected) => {
  const { world, pauses } = await openMachine({ hours });
  const working = [];
  await world.pass(60_000);
  for (let hour = 0; hour < 15; hour++, await world.pass(HOUR_MS))
    if (pauses.why('others') === undefined) working.push(hour);
  expect(working).toEqual(expected);
});

test.each([
  '',
  'sat',
  '22-7 sat',
  '7:60-9',
  '7:5-9',
  '24-1',
  '1-24:01',
  '7-7:00',
  'mo 1-2',
  'mon-tue-wed 1-2',
])('--hours %j is refused', (hours) =>
  expect(() => parseLimits({ hours })).toThrow('an option has an invalid value'),
);

test("resume --for sets aside the owner's hours only for the owner, and outlasts a restart", async () => {
  const kept = new Map<string, Uint8Array>();
  const { world, pauses, stopped } = await openMachine({ hours: '22-7' }, 'member', kept);
  await pauses.resume(NAS.peer, 3600);
  expect(stopped()).toEqual(['others', 'queued']);
  await pauses.resume(undefined, 3600);
  expect([stopped(), pauses.overtimeEnd]).toEqual([[], '13:00']);
  expect((await openMachine({}, 'member', kept)).stopped()).toEqual([]);
  await world.pass(HOUR_MS + 11_000);
  expect(stopped()).toEqual(['others', 'queued']);
});

test.each([{ hours: '22-7' }, { busy: '30' }, { battery: 'pause' }])(
  "a coordinator's %j stops only the cluster's work, until the owner overrules it",
  async (change) => {
    const own = { hours: '0-24', busy: '90', battery: 'work' };
    const { world, store, now, stopped } = await openMachine(own);
    Object.assign(now, { isOnBattery: true, othersShare: 0.5 });
    await store.changeForCluster(change, NAS.name);
    await world.pass(11_000);
    expect(stopped()).toEqual(['others']);
    await store.overrule(own);
    expect([stopped(), store.stored.cluster]).toEqual([[], undefined]);
  },
);

test.each([
  [{ threads: '4' }, { threads: '5' }, { threads: '0' }],
  [{ ram: '1GiB' }, { ram: '2GiB' }, { ram: '1000MiB' }],
  [{ disk: '1GiB' }, { disk: '2GiB' }, { disk: 'default' }],
  [{}, { gpu: 'on' }, { gpu: 'off' }],
  [{ hours: 'mon 22-7' }, { hours: 'mon 6-22' }, { hours: 'tue 6-22' }],
  [{ busy: '30' }, { busy: '31' }, { busy: '30' }],
  [{}, { battery: 'work' }, { battery: 'pause' }],
  [{ upload: '2Mbit' }, { upload: '3Mbit' }, { download: '3Mbit' }],
])("with the owner's %j, a coordinator may not set %j, but %j", (own, looser, tighter) => {
  expect(whyLooser(looser, own)).toContain('is up to its owner');
  expect(whyLooser(tighter, own)).toBe(undefined);
});

test.each([
  [{}, 'member', ['others']],
  [{}, 'guest', ['others']],
  [{ battery: 'pause' }, 'member', ['others', 'queued']],
  [{ battery: 'work' }, 'guest', []],
] as const)('on battery, %j stops this work of a %s: %j', async (options, role, expected) => {
  const { world, now, stopped } = await openMachine(options, role);
  now.isOnBattery = true;
  await world.pass(11_000);
  expect(stopped()).toEqual(expected);
});

test.each([
  [{}, 'member', 1, []],
  [{}, 'guest', 0.5, []],
  [{}, 'guest', 0.51, ['others']],
  [{ busy: '100' }, 'guest', 1, []],
  [{ busy: '30' }, 'member', 0.4, ['others', 'queued']],
] as const)('%j on a %s with a load of %d stops %j', async (options, role, share, expected) => {
  const { world, now, stopped } = await openMachine(options, role);
  now.othersShare = share;
  await world.pass(11_000);
  now.othersShare = 0;
  await world.pass(20_000);
  expect(stopped()).toEqual(expected);
  await world.pass(10_000);
  expect(stopped()).toEqual([]);
});

test('a coordinator lifts only its own pause, and the owner lifts all', async () => {
  const { pauses, stopped } = await openMachine({});
  await pauses.pause(NAS, undefined);
  await pauses.pause({ peer: 'peer-of-desk', name: 'desk' }, undefined);
  expect(stopped()).toEqual(['others']);
  await pauses.pause(undefined, undefined);
  await pauses.resume(NAS.peer);
  expect([pauses.why('others'), pauses.why('now')]).toEqual(['by its owner', 'by its owner']);
  await pauses.resume(undefined);
  expect(stopped()).toEqual([]);
});

test('limits and pauses outlast a restart, and a timed pause ends by itself', async () => {
  const kept = new Map<string, Uint8Array>();
  const first = await openMachine({ upload: '20Mbit', busy: '30' }, 'member', kept);
  await first.pauses.pause(undefined, 3 * 3600 + 5);
  const { world, store, pauses } = await openMachine({ busy: 'default' }, 'member', kept);
  expect(store.stored.options).toEqual({ upload: '20Mbit' });
  await world.pass(3 * HOUR_MS + 4000);
  expect(pauses.why('now')).toBe('by its owner until 15:00');
  await world.pass(1001);
  expect(pauses.why('now')).toBeUndefined();
});

test('damaged or newer limits are refused, and an invalid value changes nothing', async () => {
  const open = (text: string) =>
    LimitStore.open(keptFiles(new Map([['limits', Buffer.from(text)]])));
  await expect(open('{')).rejects.toThrow(/cannot be read/);
  await expect(open('{"version":3}')).rejects.toThrow(/newer quantd/);
  const { store } = await openMachine({ hours: '22-7' });
  await expect(store.change({ hours: '1-2', busy: '101' })).rejects.toThrow('--busy');
  expect(store.stored.options).toEqual({ hours: '22-7' });
});

test('a machine with a full disk works again when space has been freed', async () => {
  const { world, pauses, now, stopped } = await openMachine({});
  await pauses.pauseForFullDisk(async () => {
    now.freeBytes = 50e6;
  });
  await world.pass(60_000);
  expect(stopped()).toEqual(['others']);
  now.freeBytes = 100e6;
  await world.pass(10_000);
  expect(stopped()).toEqual([]);
});

test('a guest pauses until tomorrow at its daily limit, which a restart does not reset', async () => {
  const kept = new Map<string, Uint8Array>();
  const first = await openMachine({ agree: ['all'], dailyDownload: '1GiB' }, 'guest', kept);
  expect(first.pauses.spendDownload(2 ** 29)).toBe(true);
  await first.world.pass(1);
  const { world, pauses } = await openMachine({}, 'guest', kept);
  expect([pauses.spendDownload(2 ** 29), pauses.spendDownload(1)]).toEqual([true, false]);
  expect(pauses.why('others')).toMatch(/until tomorrow/);
  await world.pass(12 * HOUR_MS + 10_000);
  expect([pauses.why('others'), pauses.spendDownload(2 ** 30)]).toEqual([undefined, true]);
});

test('transfers keep to a rate that can change, and are cancelled with their work', async () => {
  const { world, clock, store } = await openMachine({ download: '1Mbit' });
  const { download } = openBandwidth(clock, () => store.limits);
  const passedMs: number[] = [];
  const work = new AbortController();
  const waits = [0, 1, 2, 3].map(() =>
    download(125_000, work.signal).then(() => passedMs.push(world.nowMs), String),
  );
  await world.pass(2500);
  work.abort(new Error('released'));
  expect([passedMs, await waits[3]]).toEqual([[0, 1000, 2000], 'Error: released']);
  await store.change({ download: 'default' });
  await download(1e12);
});

test('speeds are bits per second, and invalid values are refused', () => {
  expect(parseLimits({ upload: '20Mbit', download: '1Gbit/s' })).toMatchObject({
    upload: 2.5e6,
    download: 125e6,
  });
  const wrong: LimitOptions[] = [
    { upload: '20' },
    { upload: '20MB' },
    { download: '0.5Mbit' },
    { hours: '7-7' },
    { hours: '22-25' },
    { busy: '101' },
    { battery: 'yes' },
    { gpu: 'yes' },
    { gpu: '-1' },
    { gpu: '0.5' },
    { credit: 'a\nb' },
    { agree: ['a'] },
    { agree: ['org/a*'] },
  ];
  for (const options of wrong)
    expect(() => parseLimits(options)).toThrow(`--${Object.keys(options)}`);
});

test.runIf(process.platform === 'linux')(
  'a mouse or USB port is not mistaken for the system battery',
  async () => {
    const supplies = mkdtempSync(join(tmpdir(), 'quantd-power-'));
    const add = (name: string, facts: string): void => {
      mkdirSync(join(supplies, name), { recursive: true });
      writeFileSync(join(supplies, name, 'uevent'), facts);
    };
    add(
      'hidpp_battery_0',
      'POWER_SUPPLY_TYPE=Battery\nPOWER_SUPPLY_STATUS=Discharging\nPOWER_SUPPLY_SCOPE=Device\n',
    );
    add(
      'ucsi-source-psy-1',
      'POWER_SUPPLY_TYPE=USB\nPOWER_SUPPLY_SCOPE=System\nPOWER_SUPPLY_STATUS=Discharging\n',
    );
    add('BAT0', 'POWER_SUPPLY_STATUS=Charging\n');
    expect(await isDischarging(supplies)).toBe(false);
    add('BAT0', 'POWER_SUPPLY_TYPE=Battery\nPOWER_SUPPLY_STATUS=Discharging\n');
    expect(await isDischarging(supplies)).toBe(true);
    add('BAT0', 'POWER_SUPPLY_STATUS=Discharging\n');
    writeFileSync(join(supplies, 'BAT0', 'type'), 'Battery\n');
    expect(await isDischarging(supplies)).toBe(true);
    rmSync(supplies, { recursive: true });
  },
);
