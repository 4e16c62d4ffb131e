/** BERT and XLM-RoBERTa, as embedders and rerankers. They differ in their positions and in the names of their heads. */

import { u32 } from '../../key-values.ts';
import {
  bertNames,
  defineEmbedder,
  encoder,
  isGelu,
  labels,
  layerNormEpsilon,
  tokenTypeCount,
  weight,
  weightAndBias,
} from '../../kit/define-embedder.ts';
import { fixed, type Hparam, refuse } from '../../kit/hparams.ts';
import { cutOut } from '../../stored-form.ts';
import type { Expected } from '../../tensor-table.ts';
import { describeBertVocabulary } from '../../vocabulary/bert-vocabulary.ts';

const activation: Hparam<void> = {
  read: (config) => {
    const name = config.string('hidden_act', { default: 'gelu' });
    if (!isGelu(name)) refuse(config, 'hidden_act', 'it must be gelu');
  },
};

interface Positions {
  readonly positions: number;
  /** The row that the first token uses. llama.cpp starts at 0, so the rows before it are dropped. */
  readonly firstPosition: number;
}

const context: Hparam<number, Positions> = {
  read: (_, h) => h.positions - h.firstPosition,
  write: (length) => [u32('context_length', length)],
};

function positionTable({ positions, firstPosition: start }: Positions, hidden: number): Expected {
  return {
    ...weight('embeddings.position_embeddings', 'position_embd', [positions, hidden]),
    keepF32: true,
    convert: (tensor) => cutOut(tensor, { start, rows: positions - start, stride: positions }),
  };
}

interface Variant {
  readonly classes: readonly string[];
  readonly firstPosition: Hparam<number, Positions>;
  /** The two layers of a reranker's head. */
  readonly head: readonly [string, string];
}

function defineBert({ classes, firstPosition, head }: Variant) {
  return defineEmbedder({
    architecture: 'bert',
    classes,
    savedAs: bertNames,
    hparams: {
      activation,
      positionType: fixed('position_embedding_type', 'absolute', 'it must be absolute'),
      epsilon: layerNormEpsilon('layer_norm_eps', 1e-12),
      ...encoder,
      positions: { read: encoder.context.read },
      firstPosition,
      context,
      tokenTypeCount,
      labels,
    },
    ends: (h) => [
      weight('model.embed_tokens', 'token_embd', [h.vocabulary, h.hidden]),
      {
        ...weight('embeddings.token_type_embeddings', 'token_types', [h.tokenTypeCount, h.hidden]),
        keepF32: true,
      },
      positionTable(h, h.hidden),
      ...weightAndBias('embeddings.LayerNorm', 'token_embd_norm', [h.hidden]),
      ...(h.labels.length === 0
        ? []
        : [
            ...weightAndBias(head[0], 'cls', [h.hidden, h.hidden]),
            ...weightAndBias(head[1], 'cls.output', [h.labels.length, h.hidden]),
          ]),
    ],
    layer: ({ hidden, feedForward }) => [
      ...weightAndBias('attention.self.query', 'attn_q', [hidden, hidden]),
      ...weightAndBias('attention.self.key', 'attn_k', [hidden, hidden]),
      ...weightAndBias('attention.self.value', 'attn_v', [hidden, hidden]),
      ...weightAndBias('attention.output.dense', 'attn_output', [hidden, hidden]),
      ...weightAndBias('attention.output.LayerNorm', 'attn_output_norm', [hidden]),
      ...weightAndBias('intermediate.dense', 'ffn_up', [feedForward, hidden]),
      ...weightAndBias('output.dense', 'ffn_down', [hidden, feedForward]),
      ...weightAndBias('output.LayerNorm', 'layer_output_norm', [hidden]),
    ],
    vocabulary: describeBertVocabulary,
  });
}

export const bert = defineBert({
  classes: ['BertModel', 'BertForMaskedLM', 'BertForPreTraining', 'BertForSequenceClassification'],
  firstPosition: { read: () => 0 },
  head: ['pooler.dense', 'classifier'],
});

export const xlmRoberta = defineBert({
  classes: ['XLMRobertaModel', 'XLMRobertaForMaskedLM', 'XLMRobertaForSequenceClassification'],
  firstPosition: {
    read: (config, h) =>
      config.integer('pad_token_id', { min: 0, max: h.positions - 2, default: 1 }) + 1,
  },
  head: ['classifier.dense', 'classifier.out_proj'],
});
