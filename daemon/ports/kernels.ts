/** The port of the kernels that quantize and hash. */

import type { GramSpan } from '../core/importance/gram.ts';
import type { ColumnWeights } from '../core/mix/errors.ts';
import type { Scaling, StoredForm } from '../core/models/forward.ts';

/**
 * How a source stores its elements: the name of a GGUF block type. The kernels know
 * F32, F16, BF16, F8_E4M3 and every quantized type that a GGUF may have.
 */
export type ElementType = string;

export interface QuantizeJob {
  /** `rows` rows of `columns` elements, each row in whole blocks of `element`, back to back. */
  readonly source: Uint8Array;
  readonly element: ElementType;
  readonly rows: number;
  readonly columns: number;
  /**
   * Of F8_E4M3, whose numbers count as BF16: the factors of all blocks of the matrix follow the rows, of which
   * the first is its row `firstRow`. Without it they have none.
   */
  readonly scaling?: Scaling & { readonly firstRow: number };
  /** Scales that it stores separately follow the rows. Not together with `headRows`. */
  readonly form?: StoredForm;
  /** The rows of a head, as in ModelTensor: an even number that divides `rows`. */
  readonly headRows?: number;
  /**
   * The weight of each column, the same for every row: `columns` finite numbers ≥ 0. Types that ignore
   * importance are quantized as without it. At most 2^20 columns.
   */
  readonly importance?: Float32Array;
  /** For refined targets: the finished Gram matrix of the rows' input (core/importance/gram.ts). */
  readonly moments?: Uint8Array;
  /** The columns of its spans. Default: `spanOf(columns)`. */
  readonly gramSpan?: number;
  /** With this, refined targets are rounded by heads. `firstRow` counts through all heads. */
  readonly headGram?: {
    readonly values: Uint8Array;
    readonly width: number;
    readonly firstRow: number;
  };
  /**
   * A factor > 0 for each column, then for each row, by which the elements are multiplied. `importance` describes
   * the results, and `moments` the source.
   */
  readonly channelFactors?: Float32Array;
  /** Whether a graphics card may make the refined targets. A benchmark of the CPU leaves it out. */
  readonly mayUseGpu?: boolean;
  /** One entry for each target type; `into` has exactly the bytes that the type needs. */
  readonly targets: readonly {
    readonly type: number;
    readonly isRefined?: boolean;
    /** Only for Q4_0: blocks whose weights are on a grid of 16 values keep it. */
    readonly keepsGrid?: boolean;
    readonly into: Uint8Array;
  }[];
}

export type QuantizeResult =
  | {
      readonly ok: true;
      /** SHA-256 of each target's bytes, in order. */
      readonly digests: readonly Uint8Array[];
      /** Checksums of the same bytes, as `OutputFile.hash` has them; none if they were not computed. */
      readonly sums?: readonly Uint8Array[];
    }
  /** The first row and column (in the job) that could not be stored, and the target. */
  | {
      readonly ok: false;
      /** `no-grid-point`: a codebook type has no entry for numbers so large (above about 1e12). */
      readonly reason: 'source-not-finite' | 'scale-overflow' | 'no-grid-point';
      readonly row: number;
      readonly column: number;
      /** Index into `targets`; undefined if the source itself is wrong. */
      readonly target?: number;
    };

export interface KernelInfo {
  /** The instruction set in use: scalar, avx2, avx512 or neon. */
  readonly isa: string;
  /** All instruction sets that were built and that this CPU supports. */
  readonly isas: readonly string[];
  readonly threads: number;
  /** The types that have kernels: without importance (plain), and with it (weighted). */
  readonly quantizers: readonly {
    readonly type: number;
    readonly plain: boolean;
    readonly weighted: boolean;
  }[];
}

export interface GramJob extends GramSpan {
  /** Receives the symmetric matrix in bfloat16. */
  readonly square: Uint8Array;
}

export interface ErrorsJob extends ColumnWeights {
  /** The id of the blocks' type. */
  readonly type: number;
  readonly blocks: Uint8Array;
  readonly rows: number;
  readonly columns: number;
  readonly source: Float32Array;
  /** The factors of the columns, if they were scaled before they were quantized. */
  readonly scales?: Float32Array | undefined;
  /** The bytes of the `ErrorSums` to add to. */
  readonly sums: Uint8Array;
}

/** What the network does to each block, on other threads. The caller leaves the block alone meanwhile. */
export interface TransferKernels extends Pick<Kernels, 'sha256' | 'checksum'> {
  /** Packs BF16 weights into the start of their block. @returns their new length; undefined leaves other bytes as they are */
  packWeights(block: Uint8Array): Promise<number | undefined>;
  /** The reverse. @returns false if the packed bytes are invalid */
  unpackWeights(block: Uint8Array, packedBytes: number): Promise<boolean>;
}

export interface Kernels {
  readonly info: KernelInfo;
  /**
   * Runs on the addon's own threads; rejects only on a bug: wrong lengths, a type without a
   * kernel, importance missing where the type requires it.
   */
  quantize(job: QuantizeJob): Promise<QuantizeResult>;
  /** Dequantizes blocks, and adds their squared errors in binary64, in the order of the jobs and their elements. */
  sumErrors(jobs: readonly ErrorsJob[]): Promise<void>;
  /** The checksum that `quantize` would give these blocks, if it gives any. */
  sumExtent?(blocks: Uint8Array): Promise<Uint8Array>;
  /** Copies between two buffers of the same length, on the threads that hash. */
  copy(into: Uint8Array, from: Uint8Array): Promise<void>;
  /** Adds binary32 values in place, on the threads that hash. */
  addGram(into: Uint8Array, added: Uint8Array): Promise<void>;
  /** Scales, damps and rounds a Gram matrix, on the threads that hash. */
  finishGram(job: GramJob): Promise<void>;
  /** SHA-256 on threads that run no quantizers. */
  sha256(bytes: Uint8Array): Promise<Uint8Array>;
  /** The checksum of util/checksum.ts over consecutive parts, on the same threads. */
  checksum(...parts: Uint8Array[]): Promise<Uint8Array>;
  /** SHA-256 of a whole file, read on the addon's own threads; `onDone` is called periodically with the progress. */
  sha256File(
    path: string,
    signal?: AbortSignal,
    onDone?: (bytes: number) => void,
  ): Promise<Uint8Array>;
  /** Zeroed, page-aligned memory, for direct writes; without it any memory will do. */
  memory?(bytes: number): ArrayBuffer;
  close(): void;
}
