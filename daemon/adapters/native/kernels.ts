/**
 * Loads the native addon, which implements the `Kernels` port.
 *
 *   build/kernels/quantd.node ──▶ loadKernels ──▶ Kernels (index.ts)
 *
 * Before use, every kernel is compared with a stored hash: a machine that computes wrong bytes must not produce
 * output. Read next: kernels/addon/addon.cpp.
 */

import { setMaxListeners } from 'node:events';
import { createRequire } from 'node:module';
import { resolve } from 'node:path';
import { getSystemErrorName } from 'node:util';
import { FaultError, reasonOf } from '../../../proto/fault.ts';
import type {
  KernelInfo,
  Kernels,
  MergeKernels,
  PieceDigests,
  QuantizeJob,
  QuantizeResult,
  TransferKernels,
} from '../../ports/index.ts';
import { assert } from '../../util/assert.ts';
import type { PageMemory } from '../disk/direct-file.ts';
import type { FileHasher, FilePieces, StepHasher } from '../disk/direct-hash.ts';
import type { LockDescriptor } from '../disk/lock-file.ts';
import { kernelFaults } from './kernel-faults.ts';
import type { MapFile } from './page-out.ts';

export interface KernelOptions {
  /** The path of the file that kernels/build.mjs makes. */
  readonly addonPath: string;
  /** Number of jobs that run in parallel, each on one thread; 1 to 1024. */
  readonly threads: number;
  /** scalar, avx2, avx512 or neon; by default QUANTD_ISA of the environment, else the fastest. */
  readonly isa?: string;
}

/** CPU seconds of the addon's threads, for all jobs that have ended. */
interface ThreadSeconds {
  readonly compute: number;
  readonly hash: number;
  /** The part of `hash` for blocks that were just computed. */
  readonly digest: number;
  /** Seconds that threads have waited for the bytes of files that they hash. */
  readonly wait: number;
}

export interface Addon extends Kernels, MergeKernels, TransferKernels, FileHasher, PageMemory {
  sumExtent(blocks: Uint8Array): Promise<Uint8Array>;
  readonly lockFile: LockDescriptor;
  readonly mapFile: MapFile;
  sha256Step: StepHasher['sha256Step'];
  memory(bytes: number): ArrayBuffer;
  pageOffset(bytes: Uint8Array): number;
  spent(): ThreadSeconds;
}

/** Work that can be cancelled by its ticket. */
export interface Ticketed<Result> {
  readonly promise: Promise<Result>;
  readonly ticket: number;
}

/** The functions of kernels/addon/addon.cpp. */
interface NativeKernels {
  readonly info: KernelInfo;
  readonly spent: ThreadSeconds;
  quantize(job: QuantizeJob): Promise<QuantizeResult>;
  merge: MergeKernels['merge'];
  finishGram: Kernels['finishGram'];
  sumErrors: Kernels['sumErrors'];
  sumExtent(blocks: Uint8Array): Promise<Uint8Array>;
  packWeights: TransferKernels['packWeights'];
  unpackWeights(job: { block: Uint8Array; packedBytes: number }): Promise<boolean>;
  copy(job: { into: Uint8Array; from: Uint8Array }): Promise<void>;
  addGram(job: { into: Uint8Array; added: Uint8Array }): Promise<void>;
  checksum(parts: Uint8Array[]): Promise<Uint8Array>;
  sha256(bytes: Uint8Array): Promise<Uint8Array>;
  sha256File(path: string): Ticketed<Uint8Array>;
  sha256Pieces(pieces: FilePieces): Ticketed<PieceDigests>;
  sha256Step: StepHasher['sha256Step'];
  cancel(ticket: number): void;
  /** Of `sha256File`; 0 once it has ended. */
  bytesDone(ticket: number): number;
  memory(bytes: number): ArrayBuffer;
  pageOffset(bytes: Uint8Array): number;
  /** The name of a kernel that gives wrong bytes, if there is one. */
  selfTest(): string | undefined;
  close(): void;
}
type NativeConstructor<Native> = new (options: { threads: number; isa?: string }) => Native;

/**
 * Loads the addon and starts its threads; they do not keep the process alive. Throws the
 * environment faults of kernel-faults.ts. After `close`, running and later calls
 * reject.
 */
export function loadKernels(options: KernelOptions): Addon {
  const native = construct<NativeKernels>('Kernels', options);
  selfTestOnce(native);
  // Other machines and the next layer wait for these jobs, so they must not queue behind the quantizers.
  const hasher = construct<NativeKernels>('Kernels', options);
  return {
    info: native.info,
    quantize: async (job) => native.quantize(job),
    merge: async (job) => native.merge(job),
    finishGram: (job) => hasher.finishGram(job),
    sumErrors: (jobs) => native.sumErrors(jobs),
    sumExtent: (blocks) => hasher.sumExtent(blocks),
    packWeights: (block) => hasher.packWeights(block),
    unpackWeights: (block, packedBytes) => hasher.unpackWeights({ block, packedBytes }),
    copy: (into, from) => hasher.copy({ into, from }),
    addGram: (into, added) => hasher.addGram({ into, added }),
    checksum: (...parts) => hasher.checksum(parts),
    sha256: (bytes) => hasher.sha256(bytes),
    sha256File: (path, signal, onDone) =>
      cancellable(native, signal, () => followed(native, native.sha256File(path), onDone)).catch(
        asSystemError(path),
      ),
    sha256Pieces: (pieces, signal) =>
      cancellable(native, signal, () => native.sha256Pieces(pieces)).catch(
        asSystemError(pieces.path),
      ),
    sha256Step: (step) => native.sha256Step(step),
    memory: (bytes) => native.memory(bytes),
    pageOffset: (bytes) => native.pageOffset(bytes),
    spent: () => ({ ...native.spent, hash: native.spent.hash + hasher.spent.hash }),
    lockFile: loadFileLock(options.addonPath),
    mapFile: fromAddon(options.addonPath, 'mapFile') as MapFile,
    close: () => {
      native.close();
      hasher.close();
    },
  };
}

// As often as a progress bar moves.
const LOOK_MS = 200;

function followed<Result>(
  native: NativeKernels,
  { promise, ticket }: Ticketed<Result>,
  onDone: ((bytes: number) => void) | undefined,
): Ticketed<Result> {
  const timer = onDone && setInterval(() => onDone(native.bytesDone(ticket)), LOOK_MS);
  return { ticket, promise: promise.finally(() => clearInterval(timer)) };
}

/** The instruction sets that have passed their self-test in this process, by class of the addon. */
const tested = new Map<unknown, readonly string[]>();

/** A self-test takes longer than a small run, and each stage opens its own threads. @throws FaultError `selfTestFailed` */
export function selfTestOnce(
  native: Pick<NativeKernels, 'selfTest' | 'close'> & { readonly info: { readonly isa: string } },
): void {
  const { isa } = native.info;
  const passed = tested.get(native.constructor) ?? [];
  if (passed.includes(isa)) return;
  const wrong = native.selfTest();
  if (wrong !== undefined) {
    native.close();
    throw new FaultError(kernelFaults.selfTestFailed, { why: `${isa} ${wrong}` });
  }
  tested.set(native.constructor, [...passed, isa]);
}

/** Locks a file for this process; needs no threads. */
export function loadFileLock(addonPath: string): LockDescriptor {
  return fromAddon(addonPath, 'lockFile') as LockDescriptor;
}

/**
 * Instantiates a class in kernels/addon/addon.cpp, which has threads of its own.
 * @throws FaultError of kernel-faults.ts
 */
export function construct<Native>(
  name: 'Kernels' | 'ForwardKernels' | 'Gpu',
  { addonPath, threads, isa = process.env['QUANTD_ISA'] }: KernelOptions,
  more: object = {},
): Native {
  const Constructor = fromAddon(addonPath, name) as NativeConstructor<Native>;
  try {
    return new Constructor({
      ...more,
      threads,
      ...(isa === undefined || isa === '' ? {} : { isa }),
    });
  } catch (error) {
    if (error instanceof Error && 'code' in error && error.code === 'ISA_UNAVAILABLE') {
      throw new FaultError(kernelFaults.isaUnavailable, { why: error.message }, { cause: error });
    }
    throw error;
  }
}

export function fromAddon(addonPath: string, name: string): unknown {
  const file = resolve(addonPath);
  let loaded: unknown;
  try {
    loaded = createRequire(import.meta.url)(file);
  } catch (error) {
    const why = reasonOf(error);
    throw new FaultError(kernelFaults.addonBroken, { file: addonPath, why }, { cause: error });
  }
  assert(typeof loaded === 'object' && loaded !== null, `${addonPath} is no addon`);
  const made = Reflect.get(loaded, name);
  assert(made !== undefined, `${addonPath} defines no ${name}`);
  return made;
}

/** Starts work that `signal` can cancel; then it rejects with the signal's reason. */
export async function cancellable<Result>(
  native: { cancel(ticket: number): void },
  signal: AbortSignal | undefined,
  begin: () => Ticketed<Result>,
): Promise<Result> {
  signal?.throwIfAborted();
  // All work of a run shares one signal, this many listeners are not a leak.
  if (signal !== undefined) setMaxListeners(0, signal);
  const { promise, ticket } = begin();
  const cancel = (): void => native.cancel(ticket);
  signal?.addEventListener('abort', cancel, { once: true });
  try {
    return await promise;
  } catch (error) {
    signal?.throwIfAborted();
    throw error;
  } finally {
    signal?.removeEventListener('abort', cancel);
  }
}

/** Rethrows an error with the addon's `errno` and `syscall` in the form of node:fs. */
const asSystemError =
  (path: string) =>
  (error: unknown): never => {
    throw systemError(error, path) ?? error;
  };

/** The error that node:fs would throw for the addon's `errno` and `syscall`; undefined if it has none. */
export function systemError(error: unknown, path: string): Error | undefined {
  if (!(error instanceof Error) || !('errno' in error) || !('syscall' in error)) return undefined;
  const { errno, syscall } = error;
  if (typeof errno !== 'number' || typeof syscall !== 'string') return undefined;
  const code = getSystemErrorName(-errno);
  const message = `${code}: ${error.message}, ${syscall} '${path}'`;
  return Object.assign(new Error(message, { cause: error }), {
    code,
    errno: -errno,
    syscall,
    path,
  });
}
