import { expect, test, vi } from 'vitest';
import { retryWhileBusy } from '../../../proto/system/retry-busy.ts';
import { checkStorable } from '../hub/hub-file.ts';
import { hasFineSteps } from './cpu-clock.ts';
import { chooseMulticastAddress, type Interfaces, listLanAddresses } from './lan-interfaces.ts';
import { linux } from './linux.ts';
import { Windows } from './windows.ts';

const windows = new Windows();

test.each([
  '..\\x',
  'a/../x',
  '/x',
  'C:x',
  'C:/x',
  'x:stream',
  'NUL',
  'a/con.json',
  'COM1 .gguf',
  'LPT²',
  'CONOUT$',
  'x.',
  'x ',
  '.. /x',
  'x?',
])('refuses the file name "%s"', (name) => {
  expect(() => checkStorable([name], windows)).toThrow(/does not allow/);
});

test('accepts ordinary names, and refuses two that differ only in case', () => {
  const names = [
    'config.json',
    'console.gguf',
    'COM10',
    '1_Pooling/config.json',
    '.gitattributes',
    'modèle 1.gguf',
  ];
  expect(() => checkStorable(names, windows)).not.toThrow();
  expect(() => checkStorable([...names, 'Config.json'], windows)).toThrow(/cannot tell/);
  expect(() => checkStorable([...names, 'Config.json', 'NUL', 'a:b'], linux)).not.toThrow();
});

test('retries a busy file for a minute, and other errors never', async ({ onTestFinished }) => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const attempt = (code: string, busyMs: number): Promise<string> => {
    const endMs = Date.now() + busyMs;
    return retryWhileBusy(windows.busyCodes, async () => {
      if (Date.now() < endMs) throw Object.assign(new Error(code), { code });
      return 'done';
    }).catch((error: Error) => error.message);
  };
  const results = Promise.all([
    attempt('EPERM', 50_000),
    attempt('EPERM', 70_000),
    attempt('ENOSPC', 1),
  ]);
  await vi.runAllTimersAsync();
  expect(await results).toEqual(['done', 'EPERM', 'ENOSPC']);
});

test('leaves out virtual adapters, but not an external switch of Hyper-V', () => {
  const addresses = {
    'vEthernet (WSL (Hyper-V firewall))': '192.168.80.1',
    'vEthernet (Default Switch)': '172.20.0.1',
    'VirtualBox Host-Only Network': '192.168.56.1',
    Tailscale: '100.64.0.7',
    'vEthernet (External)': '192.168.1.7',
  };
  const interfaces = Object.fromEntries(
    Object.entries(addresses).map(([name, address]) => [name, [{ address, internal: false }]]),
  ) as Interfaces;
  expect(listLanAddresses(interfaces)).toEqual(['100.64.0.7', '192.168.1.7']);
  expect(chooseMulticastAddress(interfaces)).toBe('192.168.1.7');
});

test.each([
  [1e-6, true],
  [1 / 64, false],
])('a CPU clock with ticks of %f s can time benchmarks: %s', (tick, isFine) => {
  let seconds = 0;
  const read = (): number => {
    seconds += 5e-5;
    return Math.floor(seconds / tick) * tick;
  };
  expect(hasFineSteps(read)).toBe(isFine);
});
