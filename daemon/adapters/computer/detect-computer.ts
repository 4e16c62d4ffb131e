/**
 * Detects what this computer has for running a model.
 *
 *   nvidia-smi; else sysfs or the Windows registry ──▶ graphics-cards.ts ──▶ Computer
 */

import { execFile } from 'node:child_process';
import { readdir, readFile } from 'node:fs/promises';
import { cpus, totalmem } from 'node:os';
import { setTimeout as delay } from 'node:timers/promises';
import type { Computer, GraphicsCard } from '../../../proto/reports/computer.ts';
import { combineCards, parseNvidiaSmi, parseRegistry, pickLargest } from './graphics-cards.ts';

// nvidia-smi takes a second or two to wake a sleeping card, and can hang if the driver is broken.
const DETECTION_MS_MAX = 5000;
const NVIDIA_QUERY = ['--query-gpu=name,memory.total', '--format=csv,noheader,nounits'];
// A service in WSL does not have this folder in its PATH.
const WSL_NVIDIA_SMI = '/usr/lib/wsl/lib/nvidia-smi';
const DISPLAY_ADAPTERS =
  'HKLM\\SYSTEM\\CurrentControlSet\\Control\\Class\\{4d36e968-e325-11ce-bfc1-08002be10318}';

export async function detectComputer(): Promise<Computer> {
  const ramBytes = totalmem();
  if (process.platform === 'darwin') {
    // Under Rosetta, `process.arch` is x64.
    return { ramBytes, hasUnifiedMemory: cpus()[0]?.model.includes('Apple') ?? false };
  }
  const cards = await Promise.race([listCards(), delay(DETECTION_MS_MAX, [], { ref: false })]);
  return { ramBytes, card: combineCards(cards), hasUnifiedMemory: false };
}

async function listCards(): Promise<GraphicsCard[]> {
  for (const program of ['nvidia-smi', WSL_NVIDIA_SMI]) {
    const cards = parseNvidiaSmi(await readOutput(program, NVIDIA_QUERY));
    if (cards.length > 0) return cards;
  }
  if (process.platform !== 'win32') return await listAmdCards();
  return pickLargest(parseRegistry(await readOutput('reg', ['query', DISPLAY_ADAPTERS, '/s'])));
}

export async function listAmdCards(folder = '/sys/class/drm'): Promise<GraphicsCard[]> {
  const names = await readdir(folder).catch(() => []);
  const cards = names.filter((name) => /^card\d+$/.test(name));
  const read = (card: string, file: string): Promise<string> =>
    readFile(`${folder}/${card}/device/${file}`, 'utf8').catch(() => '');
  const found = await Promise.all(
    cards.map(async (card) => ({
      name: (await read(card, 'product_name')).trim() || 'AMD Radeon',
      vramBytes: Number(await read(card, 'mem_info_vram_total')),
    })),
  );
  return found.filter(({ vramBytes }) => vramBytes > 0);
}

/** What a program has printed, also if it then failed: `reg` may not read some of the keys. */
function readOutput(program: string, args: readonly string[]): Promise<string> {
  const options = { timeout: DETECTION_MS_MAX, windowsHide: true, maxBuffer: 16 * 1024 ** 2 };
  return new Promise((resolve) => {
    execFile(program, args, { ...options, killSignal: 'SIGKILL' }, (_, stdout) => resolve(stdout));
  });
}
