/**
 * Describes how checkpoints of one architecture become GGUFs.
 *
 *   Checkpoint ──▶ ModelFamily.describe ──▶ Model ──▶ recipe/, gguf/layout.ts, plan/
 *              ──▶ ModelFamily.forward ──▶ Forward (forward.ts)
 *
 * kit/define-family.ts makes one of a family's file in families/; families.ts lists them.
 */

import type { Notice } from '../../../proto/events/notices.ts';
import type {
  BlockScales,
  Checkpoint,
  SourceRange,
  SourceTensor,
  UnusableTensor,
} from '../checkpoint/checkpoint.ts';
import type { ConfigReader } from '../checkpoint/config.ts';
import type { JsonObject } from '../checkpoint/json.ts';
import type { SavedForms } from '../checkpoint/normalize/saved-forms.ts';
import type { BlockTypeName } from '../gguf/block-types.ts';
import type { KeyValue } from '../gguf/metadata.ts';
import type { Forward, Scaling, StoredForm, Weight } from './forward.ts';
import type { GgufMetadata } from './gguf-facts.ts';

/** The source of a tensor's elements. */
type TensorSource =
  /** Parts that follow each other, all of one dtype; their bytes are copied. */
  | {
      readonly kind: 'checkpoint';
      readonly dtype: BlockTypeName;
      readonly parts: readonly (SourceTensor | UnusableTensor)[];
      /** Set if the parts are F8_E4M3, which counts as BF16; each matrix has factors of its own. */
      readonly scaling?: Scaling & { readonly factors: readonly SourceRange[] };
      readonly form?: StoredForm;
      /** The scales of the blocks, if they are stored separately: a range for each part. */
      readonly scales?: readonly BlockScales[];
    }
  /** A tensor of a GGUF, which keeps its type unless an output wants another. */
  | {
      readonly kind: 'gguf';
      readonly dtype: BlockTypeName;
      readonly parts: readonly SourceRange[];
      /** The part of a split GGUF, from 0. */
      readonly shard: number;
    }
  /** Numbers that are computed from the config. */
  | { readonly kind: 'generated'; readonly values: Float32Array };

/** A tensor in the GGUF. */
export interface ModelTensor {
  readonly name: string;
  /** The name before layers were removed, which an importance matrix uses. */
  readonly originalName?: string;
  /** The tensor that this one is fused into in other files, or the parts that they store apart. */
  readonly aliases?: readonly string[];
  /** Set if a GGUF has fused what the family keeps separate. */
  readonly parts?: Weight['parts'];
  /** Elements per dimension, fastest first, 1 to 4 of them. */
  readonly shape: readonly number[];
  /** The shape in the file, if its rows are not those that are read. */
  readonly writtenShape?: readonly number[];
  /** Whether converted files always have it as F32 (norms, router, scales). */
  readonly keepF32: boolean;
  /** Set if mmproj files of every type have it as F16. */
  readonly keepF16?: boolean;
  /**
   * Rows per head, set if llama.cpp uses interleaved RoPE: the source has each head's rows in two halves, and
   * the GGUF interleaves them: row 0, the first of the second half, row 1, …
   */
  readonly headRows?: number;
  readonly source: TensorSource;
}

/** The values that the recipe's rules need. */
export interface ModelShape {
  readonly architecture: string;
  readonly layers: number;
  /** Set if some layers run several times: how many a token passes. */
  readonly visits?: number;
  /** Of layer 0, as in llama.cpp's rules. */
  readonly heads: number;
  readonly kvHeads: number;
  readonly experts: number;
}

export interface Model {
  readonly shape: ModelShape;
  /** In the order of the checkpoint; generated tensors first. */
  readonly tensors: readonly ModelTensor[];
  /** `general.*` that every output shares, before the architecture's keys. */
  readonly general: readonly KeyValue[];
  /** `<architecture>.*`. */
  readonly parameters: readonly KeyValue[];
  /** `tokenizer.*`. */
  readonly vocabulary: readonly KeyValue[];
  /** Set after everything else; each replaces a key of the same name. */
  readonly overrides?: readonly KeyValue[];
  /** `general.file_type` of the source, if that is a GGUF. */
  readonly fileType?: KeyValue;
  /** Number of files of the source, if that is a GGUF. */
  readonly shards?: number;
  /** The size of the mmproj file that llama.cpp loads beside the model, if the run makes one. */
  readonly encoderBytes?: number;
  /** Set if a decoder attends in both directions, which quantd's forward pass cannot do. */
  readonly isBidirectionalDecoder?: true;
  /** A key of a GGUF that changes what llama.cpp computes, and that quantd's forward pass does not apply. */
  readonly unappliedKey?: string;
  /** Groups of source tensors that no output contains, with the reason for the user. */
  readonly leftOut: readonly { readonly count: number; readonly reason: string }[];
}

export interface DescribeOptions {
  /** `tokenizer.ggml.pre`, if the user gives it. */
  readonly preTokenizer?: string;
}

/** The description of a family; the keys `general.*` are the same for all. */
export type Described = Omit<Model, 'general'>;

/** What merging or converting an adapter must know beyond the family's names. */
export interface LoraRules {
  /**
   * The GGUF tensors, without layer and suffix, whose factors llama.cpp applies with `--lora`.
   * cluster-tests/adapters/applied-factors.test.ts proves each entry; `--adapter-only` refuses all others.
   */
  readonly applied?: readonly string[];
  /** What the embedding's module in transformers does with the rows that it has looked up. */
  readonly embedding?: 'scaled' | 'normalized';
  /** A stored matrix whose halves some trainers hold as two modules. */
  readonly fused?: { readonly name: string; readonly halves: readonly [string, string] };
  /** Tensors of a trainer that are not consecutive rows of the published checkpoint. */
  readonly rearranged?: readonly string[];
  /** Whether Unsloth grouped the columns of B by expert, before it began to record their order. */
  readonly isGroupedByUnsloth?: boolean;
}

export interface ModelFamily {
  /** `general.architecture`. */
  readonly architecture: string;
  /** The entries of config.json's `architectures` that this file understands. */
  readonly classes: readonly string[];
  /** The names and layouts that other programs give its tensors. */
  readonly savedAs?: SavedForms;
  readonly lora?: LoraRules;
  /** Set for embedders and rerankers with bidirectional attention, which have no forward pass. */
  readonly isEncoderOnly?: boolean;
  /** Set if the model is trained and published with experts in MXFP4, so that they have lost nothing. */
  readonly hasMxfp4Experts?: boolean;
  /** Whether llama.cpp applies the Dense modules of sentence-transformers with this architecture. */
  readonly hasDenseModules?: boolean;
  /** Set if a class has several architectures: whether a checkpoint is of this one. */
  readonly accepts?: (config: JsonObject) => boolean;
  /** Set if other models have the same architecture: whether a GGUF is of this one. */
  readonly claims?: (facts: GgufMetadata) => boolean;
  /** RoPE settings of config.json that only this family reads, so that no notice calls them ignored. */
  readonly ropeSettings?: readonly string[];
  /** What llama.cpp computes differently than config.json says, where no GGUF can change that. */
  readonly notices?: (config: ConfigReader) => readonly Notice[];
  /** The tensors of RoPE factors, if not rope_freqs.weight. A forward pass of a GGUF uses the first. */
  readonly ropeTensors?: readonly string[];
  /** @throws FaultError if a tensor is missing, left over or has a different shape from what config.json says */
  describe(checkpoint: Checkpoint, options?: DescribeOptions): Described;
  /**
   * The forward pass: its layers as operations on the tensors that `describe` lists.
   * @throws FaultError as `describe` does
   */
  forward(checkpoint: Checkpoint): Forward;
  /**
   * Turns the metadata of a GGUF into the values of config.json that a forward pass needs.
   * @throws FaultError QD-3302 if a value is missing or of another kind
   */
  configOf(facts: GgufMetadata): JsonObject;
  /**
   * Only the tensors, for a checkpoint whose vocabulary is not here.
   * @throws FaultError as `describe` does
   */
  tensors(checkpoint: Checkpoint): readonly ModelTensor[];
  /**
   * The vision and audio encoders, if this version can make an mmproj file of them.
   * @throws FaultError as `describe` does
   */
  encoders?(checkpoint: Checkpoint, processor: ConfigReader): Described;
}
