/**
 * Represents a model's forward pass as data: each layer is a list of operations over registers.
 *
 *   ModelFamily.forward(checkpoint) ──▶ Forward ──▶ native executor (kernels/cpu/executor/executor.h), plan of stages
 *
 * A register holds a fixed number of values per token (row-major: token after token, binary32). Operations are
 * carried out in order; what each one computes, to the bit, is kernels/contract/DET-1.md.
 * Read next: kernels/layer/operations.inc, then kit/layer-builder.ts, with which a family writes such lists.
 */

import type { Operation, Register, TensorName } from '../../../proto/operations.ts';
import type { Microscaled } from '../checkpoint/microscaled.ts';
import type { BlockTypeName } from '../gguf/block-types.ts';

export type * from '../../../proto/operations.ts';

/** An input shared by several matmuls, whose column sums are collected once. */
export interface Statistic {
  /** The tensors that are multiplied by it, each a name of an importance matrix. */
  readonly names: readonly TensorName[];
  /** How many matrices a tensor has, each with sums of its own: the experts, else 1. */
  readonly matrices: number;
  readonly columns: number;
  /** Set if the numbers themselves are added up too, not only their squares. */
  readonly isSigned?: true;
  /** Set if the bytes of its sums hold numbers of each chunk instead: then groups are never added. */
  readonly isList?: true;
  /** Set if Gram matrices are accumulated too: for these tensors, and for each matrix or one for all. */
  readonly moments?: { readonly tensors: readonly TensorName[]; readonly matrices: number };
  /** Set if its columns are the rows of a tensor, with a span of the Gram matrix for each head. Its sums stay 0. */
  readonly headWidth?: number;
  /** The columns of a span of its Gram matrices, if they are not those of `spanOf`. */
  readonly span?: number;
}

export interface Growth {
  readonly rate: number;
  readonly positions: number;
}

/** Cosine and sine of every position and pair. */
export interface RopeTable {
  /** Numbers per head. */
  readonly width: number;
  readonly base: number;
  /** What the angle of each pair is divided by, `width / 2` of them; none is 1. */
  readonly factors?: Float32Array;
  /** What cosines and sines are multiplied by, and so the rotated values; none is 1. */
  readonly magnitude?: number;
  /** They grow by `rate` · ln(1 + ⌊position / `positions`⌋), too. */
  readonly growth?: Growth;
}

/** How the numbers of a tensor are stored, and so how they are multiplied. */
export type WeightType = 'BF16' | 'F16' | 'F32';

/** Matmuls and Gram matrices in integers of 8 or of 12 bits, after a Hadamard transform. §18 */
export type IntegerPrecision = 'I8' | 'I16';

/**
 * How FP8 (F8_E4M3) is widened to BF16: each block of this many rows and columns has a scale factor.
 */
export interface Scaling {
  /** Of the factors. */
  readonly type: WeightType | 'F8_E8M0';
  readonly rows: number;
  readonly columns: number;
  /** Set if each run of this many rows has its factors in a range of its own, as otherwise a matrix has. */
  readonly partRows?: number;
  /** Set if all matrices are cut out of one and share its factors: matrix m starts at its row start + m · stride. */
  readonly stride?: number;
  readonly start?: number;
}

/** How the rows in a checkpoint differ from those of the GGUF; see stored-form.ts. */
export interface StoredForm {
  /**
   * The source has twice the rows or columns: the even ones count, or the odd ones. With `halves` it is
   * transposed, and the first half of its rows counts, or the second.
   */
  readonly alternating?: 'rows' | 'columns' | 'halves';
  readonly isOdd?: boolean;
  /** The first half of each matrix has the even rows, and the second the odd ones. */
  readonly hasOddHalf?: boolean;
  /** Each matrix is stored column-major. */
  readonly isTransposed?: boolean;
  /** Each row is read from its end, after any transposing. */
  readonly isReversed?: boolean;
  /** The left half of every row comes first, then the right halves. */
  readonly hasHalvesApart?: boolean;
  /** MXFP4, I4 or `microscaled`: bytes hold neighbouring elements, and the scales are a tensor of their own. */
  readonly hasScalesApart?: boolean;
  /** I4 has an offset of 8 and a BF16 scale for every 32 numbers, and counts as BF16. The others count as F32. */
  readonly integers?: 'I4' | 'I32' | 'I64';
  /** Counts as BF16. §6 */
  readonly microscaled?: Microscaled;
  /** Of NVFP4: the F32 numbers that scale a whole matrix. */
  readonly hasMultiplier?: boolean;
  readonly hasDivisor?: boolean;
  /** A row interleaves this many groups, `run` columns at a time. */
  readonly groups?: number;
  readonly run?: number;
  /** Applied to each value. §14 */
  readonly change?: 'plus-one' | 'negative-exp' | 'softplus';
}

export interface Weight {
  readonly tensor: TensorName;
  /** A tensor whose rows follow those of `tensor` in each matrix; `shape` counts both. */
  readonly joined?: TensorName;
  /** Of a fused tensor, in the order of their rows. */
  readonly parts?: readonly { readonly name: TensorName; readonly rows: number }[];
  /** As stored in the source; with `blocks`, what those are widened to. */
  readonly type: WeightType;
  readonly blocks?: BlockTypeName;
  /** Set if `joined` is stored in another type. */
  readonly joinedBlocks?: BlockTypeName;
  readonly form?: StoredForm;
  /** Set if what it multiplies is rounded to 8 bits, in blocks of this many columns. §6 */
  readonly inputBlock?: number;
  /** Where a probe rounds it, the error is multiplied by this. §11 */
  readonly probeGain?: number;
  /** Set if it is stored as FP8. */
  readonly scaling?: Scaling;
  /** A BF16 GGUF holds it in F32, so it is multiplied in binary32 whatever the precision of its layer. */
  readonly isKeptF32: boolean;
  /** Elements per dimension, fastest first: columns, rows, matrices. */
  readonly shape: readonly number[];
  /** Set if the tensor has more rows than `shape`, which are never multiplied. */
  readonly isPadded?: true;
}

/** Numbers per token that pass from layer to layer. */
export interface ActivationRegister {
  readonly register: Register;
  readonly width: number;
}

export interface Layer {
  readonly operations: readonly Operation[];
  readonly weights: readonly Weight[];
  readonly statistics: readonly Statistic[];
  /** Numbers per token of each register that is neither an activation (`reads`, `leaves`) nor in `inputs`. */
  readonly registers: ReadonlyMap<Register, number>;
  /** What it reads of the layers before it; the hidden state first. Each stays in its register. */
  readonly reads: readonly ActivationRegister[];
  /** What it leaves to those after it, in place of or beside what it read; the hidden state first. */
  readonly leaves: readonly ActivationRegister[];
  /** Numbers per token that come from the tokens alone: what the input stage leaves or a slice of it, targets. */
  readonly inputs: readonly ActivationRegister[];
  /** Multiplications of one token with weights, for the plan. */
  readonly multiplications: number;
  /** Set if the layer is exact only for chunks of up to this many tokens. */
  readonly positionsMax?: number;
  /** Set if its Gram matrices, and its matmuls with weights that are not kept in F32, are computed in integers. */
  readonly precision?: IntegerPrecision;
}

/** How a token and those before it select one row of a table for each head. §17 */
export interface Ngrams {
  /** Of the token, the one before it and so on: 64-bit integers in decimal. */
  readonly multipliers: readonly string[];
  /** The rows of each head; first the heads of pairs of tokens, then as many of triples. */
  readonly offsets: readonly number[];
  readonly sizes: readonly number[];
  /** The token that ends a text, and stands for all before it. */
  readonly eos: number;
}

/** The token's row of a table, each number times `factor`. §11 */
export interface Lookup {
  readonly into: Register;
  /** Columns and rows: one row per token of the vocabulary. */
  readonly table: Weight;
  readonly factor: number;
  /** Set if a token has several rows instead, which are put side by side. */
  readonly ngrams?: Ngrams;
  /** Set if a row names different experts, each below this number. */
  readonly experts?: number;
}

/** The input embeddings, computed before the first layer. */
export interface InputStage {
  /** One for each of `layer.reads`, in its order: the hidden state first. */
  readonly lookups: readonly Lookup[];
  /** Works on what was looked up; no operations where the hidden state is all there is. */
  readonly layer: Layer;
  /**
   * Per-layer inputs, where there are any: `from`, the second of what `layer` leaves, has
   * `width` numbers for each layer, and layer n finds those from n · width on as its input `into`.
   */
  readonly slices?: { readonly from: Register; readonly into: Register; readonly width: number };
}

export interface Forward {
  readonly hiddenWidth: number;
  /** Rows of the embedding: every token id is below it. */
  readonly vocabulary: number;
  readonly embedding: InputStage;
  /** In the order in which they run: a layer that runs several times is here once for each visit (visits.ts). */
  readonly layers: readonly Layer[];
  /**
   * The output head, for perplexity and the statistic of the output matrix: norm, collect, loss. Its one input
   * holds the targets; it leaves the loss's three numbers alone.
   */
  readonly head: Layer;
  /** What `rotate` names by number; they belong to no layer and are computed, not stored. */
  readonly tables: readonly RopeTable[];
  /**
   * The activations that cross the boundary before layer n (from 0; `layers.length` is after the last layer):
   * first the hidden state, then whatever a later layer reads, and last `slices.from` with only the slices of
   * layers n and up, so that layer m finds its own at (m − n) · width. Before layer 0 they are the output of
   * the input stage. Undefined if the model cannot be split.
   */
  readonly boundaries: readonly (readonly ActivationRegister[] | undefined)[];
}
