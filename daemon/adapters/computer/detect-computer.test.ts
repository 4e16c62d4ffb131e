import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import {
  describeAppleSilicon,
  describeComputer,
  parseNvidiaSmi,
  parseRegistry,
} from './graphics-cards.ts';
import { listSysfsGpus } from './sysfs.ts';

const GIB = 1024 ** 3;

describe('nvidia-smi', () => {
  const TWO =
    'NVIDIA GeForce RTX 4070, 12282, GPU-aa1\r\nNVIDIA GeForce RTX 4060, 8188, GPU-bb2\r\n';
  const cardOf = (text: string, visible?: string) =>
    describeComputer(32 * GIB, parseNvidiaSmi(text, visible) ?? []).card;

  test('two cards add up, less the reserves of the second', () => {
    expect(cardOf(TWO)).toEqual({
      name: 'NVIDIA GeForce RTX 4070 and NVIDIA GeForce RTX 4060',
      vramBytes: 18.25 * GIB,
    });
  });

  test.each([
    ['1', 8],
    ['GPU-aa', 12],
    ['0,7,1', 12],
    ['', undefined],
    ['-1', undefined],
  ])('CUDA_VISIBLE_DEVICES=%s leaves %s GB', (visible, size) => {
    expect(cardOf(TWO, visible)?.vramBytes).toBe(size && size * GIB);
  });

  test.each([
    '',
    "NVIDIA-SMI has failed because it couldn't communicate with the NVIDIA driver.\n",
  ])('lists nothing in %j', (text) => {
    expect(parseNvidiaSmi(text)).toBeUndefined();
  });

  test('a DGX Spark has unified memory', () => {
    const computer = describeComputer(
      120 * GIB,
      parseNvidiaSmi('NVIDIA GB10, [N/A], GPU-c\n') ?? [],
    );
    expect(computer).toEqual({
      ramBytes: 120 * GIB,
      usableBytes: 90 * GIB,
      hasUnifiedMemory: true,
    });
  });
});

describe('the registry', () => {
  function detect(...adapters: [name: string, size?: string][]) {
    const keys = adapters.map(([name, size], at) =>
      [
        `HKEY_LOCAL_MACHINE\\SYSTEM\\CurrentControlSet\\Control\\Class\\{4d36e968}\\000${at}`,
        `    DriverDesc    REG_SZ    ${name}`,
        ...(size ? [`    HardwareInformation.qwMemorySize    ${size}`] : []),
        '\r\n',
      ].join('\r\n'),
    );
    return describeComputer(64 * GIB, parseRegistry(keys.join('')));
  }

  test('the largest dedicated card counts, also above 4 GiB', () => {
    const computer = detect(
      ['AMD Radeon(TM) Graphics', 'REG_QWORD    0x800000000'],
      ['AMD Radeon RX 580', 'REG_QWORD    0x200000000'],
      ['AMD Radeon RX 7800 XT', 'REG_QWORD    0x3ff000000'],
      ['Microsoft Basic Display Adapter'],
    );
    expect(computer).toMatchObject({
      ramBytes: 64 * GIB,
      card: { name: 'AMD Radeon RX 7800 XT', vramBytes: 16 * GIB },
    });
  });

  test('the memory that Strix Halo has set aside counts as RAM', () => {
    const computer = detect(['AMD Radeon(TM) 8060S Graphics', 'REG_QWORD    0x1000000000']);
    expect(computer).toEqual({
      ramBytes: 128 * GIB,
      usableBytes: 96 * GIB,
      hasUnifiedMemory: true,
    });
  });

  test('a binary size is little-endian', () => {
    const { card } = detect(['Intel(R) Arc(TM) B580 Graphics', 'REG_BINARY    0000000003000000']);
    expect(card?.vramBytes).toBe(12 * GIB);
  });

  test.each([
    ['Intel(R) Arc(TM) A770 Graphics', 'REG_QWORD    0x80000000', true],
    ['AMD Radeon RX 7600', undefined, true],
    ['Intel(R) Arc(TM) 140V GPU (16GB)', 'REG_QWORD    0x400000000', false],
    ['NVIDIA GeForce GT 1030', 'REG_QWORD    0x80000000', false],
  ])('for %s with %s, the user is asked: %s', (name, size, isAsked) => {
    const { card, unknownCard } = detect([name, size]);
    expect([card, unknownCard]).toEqual([undefined, isAsked ? name : undefined]);
  });
});

describe('sysfs', () => {
  type Files = Record<string, number>;
  const device = (vendor: number, id: number, more: Files = {}): Files => ({
    'device/vendor': vendor,
    'device/device': id,
    ...more,
  });
  const amd = (id: number, bytes: number) =>
    device(0x1002, id, { 'device/mem_info_vram_total': bytes });

  async function detect(cards: Record<string, Files>) {
    const folder = await mkdtemp(join(tmpdir(), 'quantd-drm-'));
    onTestFinished(() => rm(folder, { recursive: true }));
    for (const [card, files] of Object.entries(cards)) {
      for (const [file, value] of Object.entries(files)) {
        const text =
          file.endsWith('_total') || file.endsWith('_bytes') ? value : `0x${value.toString(16)}`;
        await mkdir(dirname(join(folder, card, file)), { recursive: true });
        await writeFile(join(folder, card, file), `${text}\n`);
      }
    }
    return describeComputer(124 * GIB, await listSysfsGpus(true, folder));
  }

  test('an APU and a connector beside a card do not count', async () => {
    const card = amd(0x7480, 17_163_091_968);
    const computer = await detect({ card0: amd(0x15bf, 4 * GIB), card1: card, 'card1-DP-1': card });
    expect(computer.card).toEqual({ name: 'AMD Radeon', vramBytes: 16 * GIB });
  });

  test('Strix Halo has unified memory', async () => {
    const computer = await detect({ card1: amd(0x1586, 4 * GIB) });
    expect(computer).toEqual({
      ramBytes: 128 * GIB,
      usableBytes: 96 * GIB,
      hasUnifiedMemory: true,
    });
  });

  test.each(['device/tile0/physical_vram_size_bytes', 'lmem_total_bytes'])(
    'the size of an Arc is read from %s',
    async (file) => {
      const { card } = await detect({ card0: device(0x8086, 0xe20b, { [file]: 12 * GIB }) });
      expect(card?.vramBytes).toBe(12 * GIB);
    },
  );

  test.each([
    [0x8086, 0x56a0, 'Intel Arc'],
    [0x10de, 0x2684, 'NVIDIA'],
    [0x8086, 0x46a6, undefined],
    [0x1a03, 0x2000, undefined],
  ])(
    'the vendor %i and device %i without a size give the unknown card %s',
    async (vendor, id, name) => {
      expect((await detect({ card0: device(vendor, id) })).unknownCard).toBe(name);
    },
  );
});

// The expected values are what Metal has reported on real Macs.
test.each([
  [16, 23, 0, 10.67],
  [32, 24, 0, 21.3],
  [16, 25, 0, 11.84],
  [128, 25, 0, 107.5],
  [32, 24, 28_672, 28],
])(
  'a Mac of %i GB with Darwin %i and the limit %i gives Metal %d GiB',
  (size, darwin, limit, metal) => {
    const { usableBytes } = describeAppleSilicon(size * GIB, darwin, limit);
    expect(usableBytes / GIB + 1).toBeCloseTo(metal, 1);
  },
);
