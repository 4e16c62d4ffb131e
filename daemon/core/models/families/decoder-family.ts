/**
 * Implements what most language models share, so that a family takes only a few lines.
 *
 *   DecoderTraits (llama.ts, qwen3.ts, …) ──▶ decoderFamily ──▶ ModelFamily
 *
 * Each layer of such a model has norms, attention and a gated feed-forward part, with the names that
 * transformers gives them. A family lists only what differs. Read next: decoder-config.ts,
 * decoder-tensors.ts, decoder-forward.ts (the forward pass), byte-level.ts (the vocabulary).
 */

import type { Checkpoint } from '../../checkpoint/checkpoint.ts';
import type { KeyValue } from '../../gguf/metadata.ts';
import type { Described, DescribeOptions, ModelFamily, ModelTensor } from '../family.ts';
import type { Forward } from '../forward.ts';
import type { Matched } from '../tensor-table.ts';
import { describeByteLevel } from '../vocabulary/byte-level.ts';
import { describeSentencePiece, isSentencePiece } from '../vocabulary/sentence-piece.ts';
import {
  type DecoderConfig,
  decoderParameters,
  readDecoderConfig,
  refuse,
} from './decoder-config.ts';
import { plainForward } from './decoder-forward.ts';
import { decoderConfigOf } from './decoder-hparams.ts';
import { type DecoderLayout, matchDecoder } from './decoder-tensors.ts';

interface DecoderTraits extends DecoderLayout {
  /** `general.architecture`. */
  readonly architecture: string;
  /** The entries of config.json's `architectures`. */
  readonly classes: readonly string[];
  /** Whether every layer has a router and experts in place of one feed-forward part. */
  readonly hasExperts?: boolean;
  /** transformers' default for `head_dim`; without it hidden size / heads. */
  readonly headDim?: number;
  /** Whether transformers' config has no `head_dim`: then a converted file does not state it either. */
  readonly lacksHeadDim?: boolean;
  /** Whether some layers skip RoPE. */
  readonly skipsRope?: boolean;
  /** Keys of this architecture alone, after the common ones. */
  readonly parameters?: (config: DecoderConfig) => KeyValue[];
  /** Keys of the vocabulary for this architecture alone, before the common ones. */
  readonly vocabulary?: (checkpoint: Checkpoint) => KeyValue[];
}

export function decoderFamily(traits: DecoderTraits): ModelFamily {
  const { architecture, classes, vocabulary } = traits;
  return customDecoder({
    architecture,
    classes,
    vocabulary,
    read: ({ config }) => readDecoderConfig(config, traits),
    match: (config, checkpoint) => matchDecoder(traits, config, checkpoint),
    parameters: (config) => [
      ...decoderParameters(architecture, config),
      ...(traits.parameters?.(config) ?? []),
    ],
    forward: (config, tensors, { isGguf }) =>
      plainForward(config, tensors, { isPaired: traits.isRopeInterleaved && isGguf }),
    configOf: (facts) => decoderConfigOf(facts, classes[0]),
  });
}

interface DecoderSteps<Config>
  extends Pick<DecoderTraits, 'architecture' | 'classes' | 'vocabulary'> {
  readonly read: (checkpoint: Checkpoint) => Config;
  readonly match: (config: Config, checkpoint: Checkpoint) => Matched;
  /** All keys `<architecture>.*`. */
  readonly parameters: (config: Config) => KeyValue[];
  readonly forward: (
    config: Config,
    tensors: readonly ModelTensor[],
    checkpoint: Checkpoint,
  ) => Forward;
  readonly configOf: ModelFamily['configOf'];
}

/** A family with values and tensors of its own, such as gpt-oss.ts. */
export function customDecoder<Config extends DecoderConfig>(
  steps: DecoderSteps<Config>,
): ModelFamily {
  const { architecture, classes, read, match, configOf } = steps;
  const describe = (checkpoint: Checkpoint, { preTokenizer }: DescribeOptions = {}): Described => {
    const config = read(checkpoint);
    const { tensors, leftOut } = match(config, checkpoint);
    const { layers, heads, kvHeads, moe, rope } = config;
    // llama.cpp gets the factors from keys, or from rope_freqs.weight, which not all families have.
    const isExpressible = rope.scaling !== undefined || tensors[0]?.source.kind === 'generated';
    if (rope.factors !== undefined && !isExpressible) {
      refuse({ file: 'config.json' }, 'rope_type', 'this family supports default, linear and yarn');
    }
    return {
      shape: { architecture, layers, heads, kvHeads, experts: moe?.experts ?? 0 },
      tensors,
      parameters: steps.parameters(config),
      vocabulary: [
        ...(steps.vocabulary?.(checkpoint) ?? []),
        ...(isSentencePiece(checkpoint)
          ? describeSentencePiece(checkpoint, config.vocabulary)
          : describeByteLevel(checkpoint, config.vocabulary, preTokenizer)),
      ],
      leftOut,
    };
  };
  return {
    architecture,
    classes,
    describe,
    forward: (checkpoint) => {
      const config = read(checkpoint);
      return steps.forward(config, match(config, checkpoint).tensors, checkpoint);
    },
    configOf,
    tensors: (checkpoint) => match(read(checkpoint), checkpoint).tensors,
  };
}
