/** Goal: a guest pauses when its user would want it to, and its options mean what they say. */

import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { type GuestOptions, parseGuestOptions } from '../../proto/requests/guest-options.ts';
import { isDischarging } from '../adapters/system/linux.ts';
import { whyPause } from './pauses.ts';

const parse = (options: GuestOptions) => parseGuestOptions(options, (option) => new Error(option));
const idle = { hour: 12, isOnBattery: false, othersShare: 0 };

test('a range of hours may span midnight', () => {
  const working = (hours: string): number[] =>
    [...Array(24).keys()].filter((hour) => !whyPause(parse({ hours }), { ...idle, hour }));
  expect(working('22-2')).toEqual([0, 1, 22, 23]);
  expect(working('9-11')).toEqual([9, 10]);
  expect(working('23-24')).toEqual([23]);
});

test('a guest pauses on battery, and while other programs use over half of the CPU', () => {
  expect(whyPause(parse({}), { ...idle, isOnBattery: true })).toBe('on battery');
  expect(whyPause(parse({}), { ...idle, othersShare: 0.5 })).toBeUndefined();
  expect(whyPause(parse({}), { ...idle, othersShare: 0.51 })).toMatch(/other programs/);
  expect(whyPause(parse({ busy: '100' }), { ...idle, othersShare: 1 })).toBeUndefined();
});

test('parses speeds as bits per second, and rejects invalid option values', () => {
  expect(parse({ upload: '20Mbit', download: '1Gbit/s' })).toMatchObject({
    upload: 2.5e6,
    download: 125e6,
  });
  const wrong = [{ upload: '20' }, { upload: '20MB' }, { download: '0.5Mbit' }, { hours: '7-7' }];
  for (const options of [
    ...wrong,
    { hours: '22-25' },
    { busy: '101' },
    { credit: 'a\nb' },
    { agree: ['a'] },
  ]) {
    expect(() => parse(options)).toThrow(`--${Object.keys(options)}`);
  }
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
