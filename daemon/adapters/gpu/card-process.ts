/**
 * Starts the process that drives a graphics card, and the addon's side of the memory that they share.
 *
 * A driver can crash or hang, and frees a card for certain only when its process ends.
 * Read next: kernels/gpu/link/channel.h.
 */

import { execFile, spawn } from 'node:child_process';
import { closeSync, ftruncateSync } from 'node:fs';
import { resolve } from 'node:path';
import { promisify } from 'node:util';
import type { QuantizeJob } from '../../ports/index.ts';
import { type OpenMemoryFile, openUnlinked } from '../native/computed-weights.ts';
import { construct, fromAddon, type KernelOptions, type Ticketed } from '../native/kernels.ts';

export interface CardInfo {
  readonly name: string;
  readonly busId: string;
  /** The card's index in `nvidia-smi`. */
  readonly index: number;
  readonly memoryBytes: number;
  readonly isSupported: boolean;
}

export interface CardList {
  readonly cards: readonly CardInfo[];
  /** A clause that says why there are none; otherwise empty. */
  readonly error: string;
}

/** The results of one benchmark. */
export interface Speeds {
  readonly gpu: number;
  readonly cpu: number;
}

/** The functions of kernels/addon/gpu.h. Once the card has failed, they reject with a `CardFailure`. */
export interface NativeCard {
  open(): Promise<void>;
  run(forward: object, job: object): Ticketed<boolean>;
  refine(jobs: readonly QuantizeJob[]): Promise<boolean[]>;
  hash(name: string): Promise<string>;
  /** Measures speeds in multiplications per second. */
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
  readonly index: number;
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

const LISTING_PROGRAM = `
  const [, addon, options] = process.argv;
  console.log(JSON.stringify(require(addon).listGpus(JSON.parse(options))));`;

const childOptions = () => ({
  env: { ...process.env, NODE_OPTIONS: '', CUDA_DEVICE_ORDER: 'PCI_BUS_ID' },
  windowsHide: true,
});

/** Asks the driver, in a process of its own. That takes no memory of any card. */
export async function listCards({
  addonPath,
  library,
}: Pick<ProcessOptions, 'addonPath' | 'library'>): Promise<CardList> {
  const program = ['--eval', LISTING_PROGRAM, resolve(addonPath), JSON.stringify({ library })];
  const options = { ...childOptions(), timeout: PATIENCE_MS, killSignal: 'SIGKILL' } as const;
  try {
    const { stdout } = await promisify(execFile)(process.execPath, program, options);
    const { cards, error } = JSON.parse(stdout) as CardList;
    // After an error, the descriptions are incomplete.
    return { cards: error === '' ? cards : [], error };
  } catch {
    return { cards: [], error: 'its driver has crashed or stopped answering' };
  }
}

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
      ...childOptions(),
      stdio: ['pipe', 'ignore', 'ignore', descriptor],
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
