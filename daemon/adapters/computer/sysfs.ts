/** Lists the GPUs of a Linux machine from sysfs. */

import { readdir, readFile } from 'node:fs/promises';
import type { Gpu } from './graphics-cards.ts';

const VENDORS = { amd: 0x1002, intel: 0x8086, nvidia: 0x10de } as const;
// AMD's APUs have PCI ids below this value, and its cards have higher ids.
const AMD_CARD_IDS_FROM = 0x2000;
/** The high byte of the PCI ids of Intel's cards: DG1, Alchemist and Battlemage. */
const INTEL_CARD_FAMILIES: readonly number[] = [0x49, 0x56, 0xe2];

/** @param countsNvidia false if nvidia-smi has answered, which knows more about those cards */
export async function listSysfsGpus(
  countsNvidia: boolean,
  folder = '/sys/class/drm',
): Promise<Gpu[]> {
  const names = await readdir(folder).catch(() => []);
  const cards = names.filter((name) => /^card\d+$/.test(name));
  const found = await Promise.all(cards.map((card) => readGpu(`${folder}/${card}`, countsNvidia)));
  return found.filter((gpu) => gpu !== undefined);
}

async function readGpu(folder: string, countsNvidia: boolean): Promise<Gpu | undefined> {
  const readText = (file: string): Promise<string> =>
    readFile(`${folder}/${file}`, 'utf8').catch(() => '');
  const readNumber = async (file: string) => Number(await readText(file)) || undefined;
  const [vendor, id = 0] = [await readNumber('device/vendor'), await readNumber('device/device')];
  if (vendor === VENDORS.amd) {
    const vramBytes = await readNumber('device/mem_info_vram_total');
    if (id < AMD_CARD_IDS_FROM) return { kind: 'unified', reservedBytes: vramBytes ?? 0 };
    const name = (await readText('device/product_name')).trim() || 'AMD Radeon';
    return { kind: 'card', name, vramBytes };
  }
  if (vendor === VENDORS.intel) {
    const vramBytes =
      (await readNumber('device/tile0/physical_vram_size_bytes')) ??
      (await readNumber('lmem_total_bytes'));
    const isCard = vramBytes !== undefined || INTEL_CARD_FAMILIES.includes(id >> 8);
    return isCard ? { kind: 'card', name: 'Intel Arc', vramBytes } : undefined;
  }
  if (vendor !== VENDORS.nvidia || !countsNvidia) return undefined;
  return { kind: 'card', name: 'NVIDIA', vramBytes: undefined };
}
