/** ModernBERT, as an embedder or reranker. The first of every few layers has full attention, and the others a window. */

import type { ConfigReader } from '../../../checkpoint/config.ts';
import { f32, str, u32 } from '../../key-values.ts';
import { epsilon } from '../../kit/decoder-hparams.ts';
import {
  bertNames,
  defineEmbedder,
  encoder,
  isGelu,
  labels,
  layerNormEpsilon,
  weight,
  weightAndBias,
} from '../../kit/define-embedder.ts';
import {
  CONTEXT_MAX,
  derived,
  fixed,
  type Hparam,
  integer,
  LAYERS_MAX,
  refuse,
  refuseUnimplemented,
} from '../../kit/hparams.ts';
import { FULL, localRope, readKinds, SLIDING, withFlatRope } from '../../kit/layer-kinds.ts';
import { readBase, ropeType } from '../../kit/rope-config.ts';
import { describeModernBertVocabulary } from '../../vocabulary/bert-vocabulary.ts';

function withRopeNames({ file, values }: ConfigReader): ConfigReader {
  const { global_rope_theta: global = 160_000, local_rope_theta: local = 10_000 } = values;
  return withFlatRope(file, {
    ...values,
    rope_theta: global,
    rope_local_base_freq: local ?? global,
  });
}

const ropeBase: Hparam<number> = {
  read: (config) =>
    ropeType(config) === 'default'
      ? readBase(config)
      : refuseUnimplemented(config, 'rope_type', 'this family supports only default'),
  write: (base) => [f32('rope.freq_base', base), str('rope.scaling.type', 'none')],
};

const interval: Hparam<number, { readonly layers: number }> = {
  read: (config, { layers }) => {
    const every = config.integer('global_attn_every_n_layers', {
      min: 1,
      max: LAYERS_MAX,
      default: 3,
    });
    if (!config.has('layer_types')) return every;
    const kinds = readKinds(config, { [FULL]: true, [SLIDING]: false }, { layers });
    if (kinds.every((isFull, n) => isFull === (n % every === 0))) return every;
    return refuse(
      config,
      'layer_types',
      `llama.cpp uses full attention in the first of every ${every} layers`,
    );
  },
  write: (every) => [u32('attention.sliding_window_pattern', every)],
};

const activation: Hparam<string> = {
  read: (config) => {
    const name = config.string('hidden_activation', { default: 'gelu' });
    if (isGelu(name)) return 'gelu';
    if (name === 'silu' || name === 'swish') return 'silu';
    return refuseUnimplemented(config, 'hidden_activation', 'supported: gelu and silu');
  },
  write: (name) => [str('hidden_activation', name)],
};

const NO_BIAS = 'llama.cpp has no such bias in ModernBERT';

const classifier: Hparam<void, { readonly labels: readonly string[] }> = {
  read: (config, h, checkpoint) => {
    if (h.labels.length === 0) return;
    if (config.string('classifier_pooling', { default: 'cls' }) !== 'mean') {
      refuse(config, 'classifier_pooling', 'llama.cpp always ranks by the mean of the tokens');
    }
    fixed('classifier_activation', 'gelu', 'it must be gelu').read(config, h, checkpoint);
    fixed('classifier_bias', false, NO_BIAS).read(config, h, checkpoint);
  },
};

export const modernBert = defineEmbedder({
  architecture: 'modern-bert',
  classes: ['ModernBertModel', 'ModernBertForMaskedLM', 'ModernBertForSequenceClassification'],
  savedAs: bertNames,
  config: withRopeNames,
  hparams: {
    attentionBias: fixed('attention_bias', false, NO_BIAS),
    mlpBias: fixed('mlp_bias', false, NO_BIAS),
    normBias: fixed('norm_bias', false, NO_BIAS),
    // llama.cpp's converter writes it under both keys.
    rmsEpsilon: epsilon(1e-5, 'norm_eps'),
    epsilon: layerNormEpsilon('norm_eps', 1e-5),
    ...encoder,
    ropeBase,
    localRope,
    labels,
    classifier,
    window: integer('local_attention', 'attention.sliding_window', {
      max: CONTEXT_MAX,
      default: 128,
    }),
    interval,
    vocabularyKey: derived('vocab_size', (h: { readonly vocabulary: number }) => h.vocabulary),
    activation,
  },
  ends: (h) => [
    weight('model.embed_tokens', 'token_embd', [h.vocabulary, h.hidden]),
    weight('embeddings.norm', 'token_embd_norm', [h.hidden]),
    weight('final_norm', 'output_norm', [h.hidden]),
    ...(h.labels.length === 0
      ? []
      : [
          weight('head.dense', 'cls', [h.hidden, h.hidden]),
          weight('head.norm', 'cls.norm', [h.hidden]),
          ...weightAndBias('classifier', 'cls.output', [h.labels.length, h.hidden]),
        ]),
  ],
  layer: ({ hidden, feedForward }, n) => [
    ...(n === 0 ? [] : [weight('attn_norm', 'attn_norm', [hidden])]),
    weight('attn.Wqkv', 'attn_qkv', [3 * hidden, hidden]),
    weight('attn.Wo', 'attn_output', [hidden, hidden]),
    weight('mlp_norm', 'ffn_norm', [hidden]),
    weight('mlp.Wi', 'ffn_up', [2 * feedForward, hidden]),
    weight('mlp.Wo', 'ffn_down', [hidden, feedForward]),
  ],
  vocabulary: (checkpoint, h, { preTokenizer }) =>
    describeModernBertVocabulary(checkpoint, h.vocabulary, preTokenizer),
});
