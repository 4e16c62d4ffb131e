/**
 * Detects what this computer has for running a model.
 *
 *   nvidia-smi, and sysfs or the Windows registry ──▶ graphics-cards.ts ──▶ Computer
 */

import { execFile } from 'node:child_process';
import { cpus, release, totalmem } from 'node:os';
import { setTimeout as delay } from 'node:timers/promises';
import type { Computer } from '../../../proto/reports/computer.ts';
import { cgroupMemoryLimit } from '../system/memory-limit.ts';
import {
  describeAppleSilicon,
  describeComputer,
  type Gpu,
  parseNvidiaSmi,
  parseRegistry,
} from './graphics-cards.ts';
import { listSysfsGpus } from './sysfs.ts';

// nvidia-smi takes a second or two to wake a sleeping card, and can hang if the driver is broken.
const DETECTION_MS_MAX = 5000;
const NVIDIA_QUERY = ['--query-gpu=name,memory.total,uuid', '--format=csv,noheader,nounits'];
// A service in WSL does not have this folder in its PATH.
const WSL_NVIDIA_SMI = '/usr/lib/wsl/lib/nvidia-smi';
const DISPLAY_ADAPTERS =
  'HKLM\\SYSTEM\\CurrentControlSet\\Control\\Class\\{4d36e968-e325-11ce-bfc1-08002be10318}';

export async function detectComputer(): Promise<Computer> {
  const ramBytes = Math.min(totalmem(), cgroupMemoryLimit());
  if (process.platform === 'darwin') return await detectMac(ramBytes);
  const gpus = await Promise.race([listGpus(), delay(DETECTION_MS_MAX, [], { ref: false })]);
  return describeComputer(ramBytes, gpus);
}

async function detectMac(ramBytes: number): Promise<Computer> {
  // Under Rosetta, `process.arch` is x64.
  if (!cpus()[0]?.model.includes('Apple')) return describeComputer(ramBytes, []);
  const limit = await readOutput('/usr/sbin/sysctl', ['-n', 'iogpu.wired_limit_mb']);
  return describeAppleSilicon(ramBytes, Number.parseInt(release(), 10), Number(limit) || 0);
}

async function listGpus(): Promise<Gpu[]> {
  const ask = async (program: string) =>
    parseNvidiaSmi(await readOutput(program, NVIDIA_QUERY), process.env['CUDA_VISIBLE_DEVICES']);
  const nvidia = (await ask('nvidia-smi')) ?? (await ask(WSL_NVIDIA_SMI));
  // A build of llama.cpp for CUDA uses no other vendor's card.
  if (nvidia?.length) return nvidia;
  if (process.platform !== 'win32') return await listSysfsGpus(nvidia === undefined);
  if (nvidia !== undefined) return [];
  return parseRegistry(await readOutput('reg', ['query', DISPLAY_ADAPTERS, '/s']));
}

/** What a program has printed, also if it then failed: `reg` may not read some of the keys. */
function readOutput(program: string, args: readonly string[]): Promise<string> {
  const options = { timeout: DETECTION_MS_MAX, windowsHide: true, maxBuffer: 16 * 1024 ** 2 };
  return new Promise((resolve) => {
    execFile(program, args, { ...options, killSignal: 'SIGKILL' }, (_, stdout) => resolve(stdout));
  });
}
