/**
 * Defines a family of encoder-only models, which embed or rank texts. quantd converts them but never runs them, so
 * they list their tensors instead of their operations.
 *
 *   hparams (hparams.ts) + tensors ──▶ defineEmbedder ──▶ ModelFamily  (read next: families/embedders/bert.ts)
 */

import { assert } from '../../../util/assert.ts';
import type { Checkpoint } from '../../checkpoint/checkpoint.ts';
import { ConfigReader } from '../../checkpoint/config.ts';
import { classOf, renameAll } from '../../checkpoint/normalize/rewrite.ts';
import type { SavedForms } from '../../checkpoint/normalize/saved-forms.ts';
import type { KeyValue } from '../../gguf/metadata.ts';
import type { DescribeOptions, ModelFamily } from '../family.ts';
import { bool, strings } from '../key-values.ts';
import { isClassifier } from '../metadata/model-task.ts';
import { withoutTorchWrappers } from '../tensor-sources.ts';
import { type Expected, type LeaveOut, matchTensors, type SourceShape } from '../tensor-table.ts';
import { sizes } from './decoder-hparams.ts';
import { float, type Hparam, type Hparams, readHparams, refuse, writeHparams } from './hparams.ts';

interface Sizes {
  readonly layers: number;
  readonly heads: number;
}

interface EmbedderDefinition<H>
  extends Pick<ModelFamily, 'architecture' | 'classes' | 'savedAs' | 'ropeSettings' | 'notices'> {
  readonly hparams: Hparams<H>;
  readonly config?: (root: ConfigReader) => ConfigReader;
  /** The tensors before and after the layers. */
  readonly ends: (h: NoInfer<H>) => readonly Expected[];
  /** The tensors of layer n, without its prefix. */
  readonly layer: (h: NoInfer<H>, n: number) => readonly Expected[];
  readonly vocabulary: (
    checkpoint: Checkpoint,
    h: NoInfer<H>,
    options: DescribeOptions,
  ) => KeyValue[];
}

export const encoderOnly = { isEncoderOnly: true, forward: refuseToRun, configOf: refuseToRun };

export function defineEmbedder<H extends Sizes>(definition: EmbedderDefinition<H>): ModelFamily {
  const { hparams, config: adaptConfig, ends, layer, vocabulary, ...family } = definition;
  const { architecture } = family;
  const open = (checkpoint: Checkpoint) => {
    const root = new ConfigReader('config.json', checkpoint.config);
    const config = adaptConfig?.(root) ?? root;
    const h = readHparams(hparams, config, checkpoint);
    const layers = Array.from({ length: h.layers }, (_, n) =>
      layer(h, n).map((tensor) => inLayer(tensor, n)),
    );
    return {
      h,
      config,
      ...matchTensors([...ends(h), ...layers.flat()], checkpoint, listUnused(checkpoint)),
    };
  };
  return {
    ...family,
    ...encoderOnly,
    describe(checkpoint, options = {}) {
      const { h, config, tensors, leftOut } = open(checkpoint);
      const { layers, heads } = h;
      return {
        shape: { architecture, layers, heads, kvHeads: heads, experts: 0 },
        tensors,
        parameters: writeHparams(hparams, h, config).map(({ key, value }) => {
          return { key: `${architecture}.${key}`, value };
        }),
        vocabulary: vocabulary(checkpoint, h, options),
        leftOut,
      };
    },
    tensors: (checkpoint) => open(checkpoint).tensors,
  };
}

function refuseToRun(): never {
  assert(false, 'an encoder-only model is refused before it would run');
}

function inLayer(tensor: Expected, n: number): Expected {
  return {
    ...tensor,
    source: `model.layers.${n}.${tensor.source}`,
    name: `blk.${n}.${tensor.name}`,
  };
}

function listUnused(checkpoint: Checkpoint): LeaveOut[] {
  // An embedder may be based on a model with a head, which sentence-transformers ignores.
  const ignoresHead = !classOf(checkpoint.config).endsWith('Model') && !isClassifier(checkpoint);
  const reason = 'the heads of other tasks are not needed';
  return [
    {
      pattern: /\.(?:position_ids|token_type_ids|inv_freq)$/,
      reason: 'llama.cpp computes positions itself',
    },
    { pattern: /^(?:pooler|lm_head|decoder|cls\.predictions|cls\.seq_relationship)\./, reason },
    ...(ignoresHead ? [{ pattern: /^(?:head|classifier)\./, reason }] : []),
  ];
}

/** Names are without `.weight`. Vectors stay in F32. */
export function weight(source: string, name: string, shape: SourceShape): Expected {
  return {
    source: `${source}.weight`,
    name: `${name}.weight`,
    shape,
    keepF32: shape.length === 1,
    // A matrix with one row keeps both dimensions, as in llama.cpp's converter.
    convert: (tensor) => ({ ...tensor, shape: shape.toReversed() }),
  };
}

/** A linear layer or a layer norm. */
export function weightAndBias(source: string, name: string, shape: SourceShape): Expected[] {
  const bias = {
    source: `${source}.bias`,
    name: `${name}.bias`,
    shape: shape.slice(0, 1),
    keepF32: true,
  };
  return [weight(source, name, shape), bias];
}

/** With the decoders' names for the embedding and the layers, adapters and added tokens work as they do there. */
export const bertNames: SavedForms = {
  spellings: {
    'embeddings.word_embeddings': 'embed_tokens',
    'embeddings.tok_embeddings': 'embed_tokens',
    'encoder.layer': 'layers',
    'encoder.layers': 'layers',
    gamma: 'weight',
    beta: 'bias',
  },
  normalizers: [
    (tensors) =>
      renameAll(tensors, (name) =>
        withoutTorchWrappers(name).replace(/^(?:bert|roberta|model)\./, ''),
      ),
  ],
};

const bidirectional: Hparam<void> = {
  read: (config) => {
    const key = ['is_decoder', 'causal'].find((each) => config.boolean(each, { default: false }));
    if (key !== undefined) refuse(config, key, 'attention must be bidirectional');
  },
  write: () => [bool('attention.causal', false)],
};

/** The rows that BERT and its descendants share. */
export const encoder = {
  layers: sizes.layers,
  context: sizes.context,
  hidden: sizes.hidden,
  feedForward: sizes.feedForward,
  vocabulary: sizes.vocabulary,
  heads: sizes.heads,
  bidirectional,
};

/** The approximations of GELU differ by less than any quantization does. */
export const isGelu = (name: string): boolean => /^gelu(?:_new|_fast|_pytorch_tanh)?$/.test(name);

export function layerNormEpsilon(name: string, otherwise: number): Hparam<number> {
  return float(name, 'attention.layer_norm_epsilon', { min: 1e-20, max: 0.1, default: otherwise });
}

export const tokenTypeCount: Hparam<number> = {
  read: (config) => config.integer('type_vocab_size', { min: 1, max: 1024, default: 2 }),
};

/** A classifier has a name for each of its scores, and an embedder has none. */
export const labels: Hparam<readonly string[]> = {
  read: (config, _, checkpoint) => {
    if (!isClassifier(checkpoint)) return [];
    // transformers does not save its default.
    if (!config.has('id2label')) return ['LABEL_0', 'LABEL_1'];
    const names = config.object('id2label');
    if (names.keys().length === 0) config.wrong('id2label', 'it is empty');
    return names.keys().map((_key, id) => names.string(String(id)));
  },
  write: (names) => (names.length === 0 ? [] : [strings('classifier.output_labels', names)]),
};
