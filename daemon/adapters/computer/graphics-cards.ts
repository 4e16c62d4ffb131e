/** Reads graphics cards from the output of the system's tools, and decides which of them count. */

import type { GraphicsCard } from '../../../proto/reports/computer.ts';

const MIB = 1024 ** 2;
const GIB = 1024 ** 3;
// An integrated GPU reports the share of the RAM that the firmware has set aside, usually at most 2 GiB.
const VRAM_BYTES_MIN = 2.5 * GIB;
const INTEGRATED = /Radeon(\(TM\))? (\w+ \d+ |\d+[MS] )?Graphics|Intel.* (U?HD|Iris)\b/i;

/** @param text the lines `NAME, MIB` of nvidia-smi */
export function parseNvidiaSmi(text: string): GraphicsCard[] {
  return [...text.matchAll(/^(.+), *(\d+)\s*$/gm)].map(([, name = '', mebibytes]) => ({
    name: name.trim(),
    vramBytes: Number(mebibytes) * MIB,
  }));
}

/** @param text of `reg query`, with a paragraph for each display adapter. WMI would report at most 4 GiB. */
export function parseRegistry(text: string): GraphicsCard[] {
  return text.split(/^(?=HKEY_)/m).flatMap((key) => {
    const size = /HardwareInformation\.qwMemorySize +REG_QWORD +(0x[\da-f]+)/i.exec(key)?.[1];
    const name = /DriverDesc +REG_SZ +(.*\S)/.exec(key)?.[1] ?? 'graphics card';
    return size === undefined ? [] : [{ name, vramBytes: Number(size) }];
  });
}

/** llama.cpp spreads a model over several cards, so their memory adds up. */
export function combineCards(found: readonly GraphicsCard[]): GraphicsCard | undefined {
  const cards = found.filter(isDedicated);
  if (cards.length === 0) return undefined;
  const bytes = cards.reduce((sum, { vramBytes }) => sum + vramBytes, 0);
  return {
    name: cards.map(({ name }) => name).join(' and '),
    // Drivers report a few MiB less than the size by which users know a card.
    vramBytes: (Math.round((4 * bytes) / GIB) * GIB) / 4,
  };
}

/** The registry also keeps cards that have been removed, so only one of its cards counts. */
export function pickLargest(found: readonly GraphicsCard[]): GraphicsCard[] {
  const sorted = found.filter(isDedicated).toSorted((a, b) => b.vramBytes - a.vramBytes);
  return sorted.slice(0, 1);
}

function isDedicated({ name, vramBytes }: GraphicsCard): boolean {
  return vramBytes >= VRAM_BYTES_MIN && !INTEGRATED.test(name);
}
