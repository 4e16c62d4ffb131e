/**
 * Starts the process that drives a graphics card, and the addon's side of the memory that they share.
 *
 * A driver can crash or hang, and frees a card for certain only when its process ends.
 * Read next: kernels/gpu/link/channel.h.
 */

import { spawn } from 'node:child_process';
import { closeSync, ftruncateSync } from 'node:fs';
import { resolve } from 'node:path';
import type { QuantizeJob } from '../../ports/index.ts';
import { type OpenMemoryFile, openUnlinked } from '../native/computed-weights.ts';
import { construct, fromAddon, type KernelOptions, type Ticketed } from '../native/kernels.ts';

export interface CardInfo {
  readonly name: string;
  readonly busId: string;
  readonly index: number;
  readonly memoryBytes: number;
}

/** Multiplications a second. */
export interface Speeds {
  readonly gpu: number;
  readonly cpu: number;
}

/** The functions of kernels/addon/gpu.h. Once the card has failed, they reject with a `CardFailure`. */
export interface NativeCard {
  open(): Promise<CardInfo>;
  run(forward: object, job: object): Ticketed<boolean>;
  refine(jobs: readonly QuantizeJob[]): Promise<boolean[]>;
  hash(name: string): Promise<string>;
  time(): Promise<Speeds>;
  cancel(ticket: number): void;
  lose(): void;
  close(): void;
}

export interface CardFailure extends Error {
  readonly kind: 'crash' | 'hang' | 'memory';
}

export const isCardFailure = (error: unknown): error is CardFailure =>
  error instanceof Error && 'kind' in error;

export interface ProcessOptions extends KernelOptions {
  /** The folder of the compiled kernels. */
  readonly modules: string;
  /** In place of the installed driver. */
  readonly library?: string | undefined;
  /** As `nvidia-smi` counts; by default the usable card with the most memory. */
  readonly index?: number | undefined;
  readonly patienceMs?: number | undefined;
  readonly launchOperations?: number | undefined;
}

export interface CardProcess {
  readonly native: NativeCard;
  end(): void;
}

// No launch takes more than a tenth of a second, but a game may have the card for most of the time.
const PATIENCE_MS = 60_000;
const CHANNEL_DESCRIPTOR = 3;

// It ends with the daemon, whose pipe then closes, and not with the terminal's Ctrl-C.
const PROGRAM = `
  process.title = 'quantd gpu';
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => {});
  process.stdin.on('close', () => process.kill(process.pid, 'SIGKILL')).resume();
  const [, addon, options] = process.argv;
  require(addon).serveGpu(JSON.parse(options));`;

export function startCardProcess(options: ProcessOptions): CardProcess {
  const { addonPath, modules, library, index, patienceMs = PATIENCE_MS } = options;
  const descriptor = (fromAddon(addonPath, 'openMemoryFile') as OpenMemoryFile)() ?? openUnlinked();
  try {
    ftruncateSync(descriptor, fromAddon(addonPath, 'gpuChannelBytes') as number);
    const { launchOperations } = options;
    const native = construct<NativeCard>('Gpu', options, {
      descriptor,
      patienceMs,
      launchOperations,
    });
    const served = JSON.stringify({ descriptor: CHANNEL_DESCRIPTOR, modules, library, index });
    const child = spawn(process.execPath, ['--eval', PROGRAM, resolve(addonPath), served], {
      stdio: ['pipe', 'ignore', 'ignore', descriptor],
      env: { ...process.env, NODE_OPTIONS: '', CUDA_DEVICE_ORDER: 'PCI_BUS_ID' },
      windowsHide: true,
    });
    child.on('error', () => native.lose()).on('exit', () => native.lose());
    return {
      native,
      end: () => {
        child.kill('SIGKILL');
        native.close();
      },
    };
  } finally {
    closeSync(descriptor);
  }
}
