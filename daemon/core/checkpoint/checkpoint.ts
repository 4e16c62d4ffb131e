/**
 * The contents of a Hugging Face model directory, with all headers validated.
 *
 *   config.json + tokenizer files + *.safetensors headers ──▶ Checkpoint ──▶ models/
 */

import type { ChatTemplate } from './chat-templates.ts';
import type { JsonObject } from './json.ts';
import type { SentenceSettings } from './sentence-settings.ts';

/** How a source tensor's elements are stored. Others are rejected by name. */
export const sourceDtypes = { BF16: 2, F16: 2, F32: 4 } as const;
export type SourceDtype = keyof typeof sourceDtypes;

export function isSourceDtype(name: string): name is SourceDtype {
  return Object.hasOwn(sourceDtypes, name);
}

/** A contiguous byte range of one source file. */
export interface SourceRange {
  /** Path relative to SOURCE, with `/`; checked to stay inside it. */
  readonly file: string;
  readonly offset: number;
  readonly bytes: number;
}

/** The rows and columns of a matrix that share a scale factor. */
export interface Block {
  readonly rows: number;
  readonly columns: number;
}

/** The scales of the blocks of some rows. */
export interface BlockScales extends SourceRange {
  /** Of NVFP4: an F32 that multiplies or divides them all, or one for each matrix of a stack. */
  readonly multiplier?: SourceRange | undefined;
  readonly divisor?: SourceRange | undefined;
}

/** How a file differs from the tensor that normalize/ presents. `withForm` skips the steps that are done. */
interface Saved {
  /** The name in the file. */
  readonly name: string;
  /** The ranges that hold the elements, in place of `file` and `offset`. */
  readonly pieces?: readonly SourceRange[];
  /** 1 has been added to each value. */
  readonly isPlusOne?: boolean;
  /** Each matrix has been transposed. */
  readonly isTransposed?: boolean;
  /** The two pieces are the even and the odd rows or columns. */
  readonly isSplit?: boolean;
  /** Set for the scale factors of an FP8 matrix. */
  readonly block?: Block;
  /** Set for NVFP4 and MXFP8. */
  readonly scales?: BlockScales;
}

/** One tensor of a safetensors file: row-major, little endian, without gaps. */
export interface SourceTensor extends SourceRange {
  readonly saved?: Saved;
  readonly name: string;
  readonly dtype: SourceDtype;
  /** Slowest dimension first, as safetensors writes it; [] is a scalar of one element. */
  readonly shape: readonly number[];
}

/** A tensor whose dtype cannot be converted; a fault only if the model needs it. */
export interface UnusableTensor extends SourceRange {
  readonly saved?: Saved;
  readonly name: string;
  readonly dtype: string;
  readonly shape: readonly number[];
}

export interface SourceFile {
  readonly file: string;
  readonly bytes: number;
}

/** A module of a sentence-transformers pipeline: the model, or a step after it. */
export interface SentenceModule {
  /** Its class, such as `Pooling`. */
  readonly type: string;
  /** Its folder, which is also the prefix of its tensors: `2_Dense/linear.weight`. */
  readonly path: string;
  readonly config: JsonObject;
}

export const isModuleConfig = (file: string): boolean => /^\d+_\w+\/config\.json$/.test(file);

/** Whether a file has the weights of a Dense module of sentence-transformers. */
export const isDenseFile = (file: string): boolean => /^\d+_Dense\/model\.safetensors$/.test(file);

export interface Checkpoint {
  /** Set if the tensors are those of a GGUF, with their names there. */
  readonly isGguf?: true;
  readonly config: JsonObject;
  readonly generationConfig: JsonObject | undefined;
  readonly tokenizer: JsonObject;
  readonly tokenizerConfig: JsonObject;
  /** The bytes of tokenizer.model, which only some families read. */
  readonly pieceModel?: Uint8Array;
  /** The bytes of sentencepiece.bpe.model. */
  readonly unigramModel?: Uint8Array;
  /** Those of modules.json, if there is one. */
  readonly modules?: readonly SentenceModule[];
  /** Set for encoder-only families, and for other embedders and rerankers that have modules. */
  readonly sentenceSettings?: SentenceSettings;
  /** The optional files that were looked for because the model is an embedder. */
  readonly embedderFiles?: readonly string[];
  /** By name; programs use the one called default. */
  readonly chatTemplates: readonly ChatTemplate[];
  /** Every tensor file, sorted by name. */
  readonly files: readonly SourceFile[];
  /** By name, in the order of the files, and inside a file in the order of their bytes. */
  readonly tensors: ReadonlyMap<string, SourceTensor>;
  /** The tensors of dtypes that are not plain numbers, in the same order; for a GGUF, the quantized ones. */
  readonly unusable: ReadonlyMap<string, UnusableTensor>;
}
