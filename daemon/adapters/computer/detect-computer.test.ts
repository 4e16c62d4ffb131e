import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { listAmdCards } from './detect-computer.ts';
import { combineCards, parseNvidiaSmi, parseRegistry, pickLargest } from './graphics-cards.ts';

const GIB = 1024 ** 3;

test('adds up the cards of nvidia-smi, and rounds to their nominal size', () => {
  const text = 'NVIDIA GeForce RTX 4070, 12282\r\nNVIDIA GeForce RTX 4060, 8188\r\n';
  expect(combineCards(parseNvidiaSmi(text))).toEqual({
    name: 'NVIDIA GeForce RTX 4070 and NVIDIA GeForce RTX 4060',
    vramBytes: 20 * GIB,
  });
});

test.each([
  '',
  "NVIDIA-SMI has failed because it couldn't communicate with the NVIDIA driver.\n",
  'NVIDIA GB10, [N/A]\n',
])('finds no card in %j', (text) => {
  expect(combineCards(parseNvidiaSmi(text))).toBeUndefined();
});

test('takes the largest dedicated card of the registry, also above 4 GiB', () => {
  const adapter = (number: string, name: string, size?: string): string =>
    [
      `HKEY_LOCAL_MACHINE\\SYSTEM\\CurrentControlSet\\Control\\Class\\{4d36e968}\\${number}`,
      `    DriverDesc    REG_SZ    ${name}`,
      ...(size ? [`    HardwareInformation.qwMemorySize    REG_QWORD    ${size}`] : []),
      '\r\n',
    ].join('\r\n');
  const text = [
    adapter('0000', 'AMD Radeon(TM) Graphics', '0x800000000'),
    adapter('0001', 'AMD Radeon RX 580', '0x200000000'),
    adapter('0002', 'AMD Radeon RX 7800 XT', '0x3ff000000'),
    adapter('0003', 'Microsoft Basic Display Adapter'),
  ].join('');
  expect(combineCards(pickLargest(parseRegistry(text)))).toEqual({
    name: 'AMD Radeon RX 7800 XT',
    vramBytes: 16 * GIB,
  });
});

test('reads AMD cards from sysfs, and leaves out an integrated GPU', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'quantd-drm-'));
  try {
    const sizes = { card0: GIB / 2, card1: 17_163_091_968, 'card1-DP-1': 16 * GIB };
    for (const [card, bytes] of Object.entries(sizes)) {
      await mkdir(join(folder, card, 'device'), { recursive: true });
      await writeFile(join(folder, card, 'device/mem_info_vram_total'), `${bytes}\n`);
    }
    await mkdir(join(folder, 'card2'));
    const card = combineCards(await listAmdCards(folder));
    expect(card).toEqual({ name: 'AMD Radeon', vramBytes: 16 * GIB });
  } finally {
    await rm(folder, { recursive: true });
  }
});
