/** Reads GPUs from the output of the system's tools, and decides what they offer to a model. */

import {
  type Computer,
  combinedVramBytes,
  MARGIN_BYTES,
  usableRamBytes,
} from '../../../proto/reports/computer.ts';

export type Gpu =
  /** `vramBytes` is undefined if the driver does not report it. */
  | { readonly kind: 'card'; readonly name: string; readonly vramBytes: number | undefined }
  /** It uses the RAM. The system does not count the part that the firmware has set aside for it. */
  | { readonly kind: 'unified'; readonly reservedBytes: number };

const MIB = 1024 ** 2;
const GIB = 1024 ** 3;
// A smaller card has no room beside its reserves.
const VRAM_BYTES_MIN = 2.5 * GIB;
const AMD_INTEGRATED = /Radeon(\(TM\))? (\w+ \d+ |\d+[MS] )?Graphics|Radeon(\(TM\))? \d+[MS]$/i;
const ARC_CARD = /\bArc(\(TM\))? (Pro )?[AB]\d/i;
const OTHER_CARD = /GeForce|Quadro|\bRTX\b|Radeon(\(TM\))? (RX|Pro|AI)\b/i;

/**
 * @param text the lines `NAME, MIB, UUID` of nvidia-smi
 * @param visible the value of `CUDA_VISIBLE_DEVICES`
 * @returns undefined if nvidia-smi has listed no GPU
 */
export function parseNvidiaSmi(text: string, visible?: string): Gpu[] | undefined {
  const lines = [...text.matchAll(/^(.+?), *(\d+|\[N\/A\])(?:, *(\S+))?\s*$/gm)];
  if (lines.length === 0) return undefined;
  const shown = new Set(visible === undefined ? lines : []);
  for (const id of visible?.split(',').map((each) => each.trim()) ?? []) {
    const isUuid = id.startsWith('GPU-');
    const line = lines.find(([, , , uuid], at) => (isUuid ? uuid?.startsWith(id) : id === `${at}`));
    // CUDA also ignores all that follows an invalid entry.
    if (line === undefined) break;
    shown.add(line);
  }
  return [...shown].map(([, name = '', mebibytes]): Gpu => {
    if (mebibytes === '[N/A]') return { kind: 'unified', reservedBytes: 0 };
    return { kind: 'card', name: name.trim(), vramBytes: Number(mebibytes) * MIB };
  });
}

/**
 * The registry also keeps cards that have been removed, so only the largest counts.
 * @param text of `reg query`, with a paragraph for each display adapter. WMI would report at most 4 GiB.
 */
export function parseRegistry(text: string): Gpu[] {
  const gpus = text.split(/^(?=HKEY_)/m).flatMap(parseAdapter);
  const cards = gpus.filter((gpu) => gpu.kind === 'card');
  const [largest] = cards.toSorted((a, b) => rankOf(b.vramBytes) - rankOf(a.vramBytes));
  return [...gpus.filter(({ kind }) => kind === 'unified'), ...(largest ? [largest] : [])];
}

/** A card of unknown size may be of use, unlike one that is too small. */
function rankOf(vramBytes: number | undefined): number {
  return vramBytes ?? VRAM_BYTES_MIN - 1;
}

function parseAdapter(key: string): Gpu[] {
  const name = /DriverDesc +REG_SZ +(.*\S)/.exec(key)?.[1] ?? 'graphics card';
  const bytes = readRegistrySize(key);
  if (AMD_INTEGRATED.test(name)) return [{ kind: 'unified', reservedBytes: bytes }];
  // Some drivers of Arc cards report 0 or 2 GB.
  if (ARC_CARD.test(name))
    return [{ kind: 'card', name, vramBytes: bytes < VRAM_BYTES_MIN ? undefined : bytes }];
  if (/^Intel/i.test(name) || (bytes === 0 && !OTHER_CARD.test(name))) return [];
  return [{ kind: 'card', name, vramBytes: bytes || undefined }];
}

/** 0 if the adapter has none. */
function readRegistrySize(key: string): number {
  const size = /HardwareInformation\.qwMemorySize +REG_(QWORD|BINARY) +(?:0x)?([\da-f]{1,16})\b/i;
  const [, type, digits = '0'] = size.exec(key) ?? [];
  const bigEndian =
    type === 'BINARY' ? Buffer.from(digits, 'hex').reverse().toString('hex') : digits;
  return Number.parseInt(bigEndian, 16) || 0;
}

/** @param systemBytes the RAM that the system reports, or a container's limit */
export function describeComputer(systemBytes: number, gpus: readonly Gpu[]): Computer {
  const own = { ramBytes: systemBytes, usableBytes: usableRamBytes(systemBytes) };
  const cards = gpus.filter((gpu) => gpu.kind === 'card');
  const sized = cards.flatMap(({ name, vramBytes = 0 }) =>
    // Drivers report a few MiB less than the size by which users know a card.
    vramBytes < VRAM_BYTES_MIN ? [] : { name, vramBytes: inQuarters(vramBytes, Math.round) },
  );
  if (sized.length > 0) {
    const name = sized.map((card) => card.name).join(' and ');
    const combined = combinedVramBytes(sized.map(({ vramBytes }) => vramBytes));
    const card = { name, vramBytes: inQuarters(combined, Math.floor) };
    return { ...own, card, hasUnifiedMemory: false };
  }
  const unknown = cards.find(({ vramBytes }) => vramBytes === undefined);
  const unified = gpus.find((gpu) => gpu.kind === 'unified');
  if (unknown !== undefined || unified === undefined)
    return { ...own, unknownCard: unknown?.name, hasUnifiedMemory: false };
  const ramBytes = systemBytes + unified.reservedBytes;
  return { ramBytes, usableBytes: usableRamBytes(ramBytes), hasUnifiedMemory: true };
}

function inQuarters(bytes: number, round: (value: number) => number): number {
  return (round((4 * bytes) / GIB) * GIB) / 4;
}

// Darwin 25 is macOS 26.
const LARGER_SHARES_FROM = 25;

/**
 * Metal may use only a part of a Mac's RAM. The shares are those that users have reported for 16, 32 and 128 GB.
 * @param wiredLimitMib `iogpu.wired_limit_mb`, which overrides them unless it is 0
 */
export function describeAppleSilicon(
  ramBytes: number,
  darwinVersion: number,
  wiredLimitMib: number,
): Computer {
  const older = ramBytes <= 32 * GIB ? 2 / 3 : 0.75;
  const newer = ramBytes < 128 * GIB ? 0.74 : 0.84;
  const share = darwinVersion < LARGER_SHARES_FROM ? older : newer;
  const metalBytes = Math.min(ramBytes, wiredLimitMib * MIB || share * ramBytes);
  const usableBytes = Math.max(MIB, Math.floor(metalBytes - MARGIN_BYTES));
  return { ramBytes, usableBytes, hasUnifiedMemory: true };
}
