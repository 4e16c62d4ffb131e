/** Starts and tests a graphics card. Its process runs only while it has work. */

import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { hasNvidiaDriver } from '../../../kernels/gpu/find-driver.mjs';
import type { GpuChoice } from '../../ports/gpu.ts';
import { fromAddon, type KernelOptions } from '../native/kernels.ts';
import {
  type CardList,
  type CardProcess,
  type NativeCard,
  type ProcessOptions,
  type Speeds,
  startCardProcess,
} from './card-process.ts';

/** What tests and benchmarks can change, as JSON in QUANTD_GPU_TEST. */
export interface GpuTestOptions
  extends Pick<ProcessOptions, 'library' | 'patienceMs' | 'launchOperations'> {
  /** The card then counts as much faster than the CPU. */
  readonly skipsBenchmark?: boolean;
  readonly checkedShare?: number;
  readonly idleMs?: number;
}

export interface CardOptions extends KernelOptions, GpuTestOptions {
  /** The folder of the bundles, where a package has its PTX. A clone has it beside the addon. */
  readonly buildDirectory: string;
}

export function readTestOptions({ QUANTD_GPU_TEST = '' }: NodeJS.ProcessEnv): GpuTestOptions {
  return QUANTD_GPU_TEST === '' ? {} : JSON.parse(QUANTD_GPU_TEST);
}

export const hasDriver = ({ library }: GpuTestOptions): boolean =>
  library !== undefined || hasNvidiaDriver();

export const whyUnusable = {
  old: 'it is older than the RTX 30 series',
  noKernels: 'quantd was built without its kernels: run quantd doctor',
} as const;

/** The cards that the choice names. An old one beside a newer one is not worth a complaint. */
export function selectCards({ cards, error }: CardList, choice: GpuChoice): CardList {
  const supported = cards.filter(({ isSupported }) => isSupported);
  if (choice === 'all') return { cards: supported.length > 0 ? supported : cards, error };
  const named = cards.filter(({ index }) => index === choice);
  const missing = named.length > 0 ? '' : `there is no card with the index ${choice}`;
  return { cards: named, error: error || missing };
}

/** The card gives other bytes than the CPU for a case of the suite. */
export class WrongHash extends Error {
  override readonly name = 'WrongHash';
}

export class Card {
  readonly #options: ProcessOptions;
  readonly #passed = new Set<string>();
  #process: CardProcess | undefined;

  constructor(options: CardOptions, index: number) {
    const own = join(dirname(options.library ?? options.addonPath), 'ptx');
    const modules = existsSync(own) ? own : join(options.buildDirectory, 'ptx');
    this.#options = { ...options, modules, index };
  }

  /** False if the kernels were built without clang. */
  get hasKernels(): boolean {
    return existsSync(this.#options.modules);
  }

  /** The stored hashes of kernels/contract/suite.h, by the names of their cases. */
  get suite(): Readonly<Record<string, string>> {
    return fromAddon(this.#options.addonPath, 'suiteHashes') as Record<string, string>;
  }

  /** The cases of the suite that it has passed. */
  get passed(): string[] {
    return [...this.#passed];
  }

  /** Starts its process if that has ended. One caller at a time. @throws CardFailure */
  async open(): Promise<NativeCard> {
    if (this.#process !== undefined) return this.#process.native;
    const started = startCardProcess(this.#options);
    this.#process = started;
    await started.native.open();
    return started.native;
  }

  /** Runs those cases of the suite that it has not passed yet. @throws WrongHash, CardFailure */
  async test(names: Iterable<string>): Promise<void> {
    for (const name of names) {
      if (this.#passed.has(name)) continue;
      const hash = await (await this.open()).hash(name);
      if (hash !== this.suite[name]) throw new WrongHash(`it has failed the self-test "${name}"`);
      this.#passed.add(name);
    }
  }

  /** Each format is tested only when it is needed, since the driver takes seconds to compile it. */
  testLayers(): Promise<void> {
    return this.test(Object.keys(this.suite).filter((name) => name.includes('layer')));
  }

  /** @param types ids of block types */
  testTypes(types: readonly number[]): Promise<void> {
    const names = fromAddon(this.#options.addonPath, 'suiteCaseOfType') as Record<number, string>;
    return this.test(types.flatMap((type) => names[type] ?? []));
  }

  /** @throws CardFailure */
  async time(): Promise<Speeds> {
    return (await this.open()).time();
  }

  /** Ends its process, which frees all its memory. */
  close(): void {
    this.#process?.end();
    this.#process = undefined;
  }
}
