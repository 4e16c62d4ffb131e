/** nomic-embed-text 1 and 1.5: BERT with RoPE and a gated MLP. Older configs have GPT-2's names for the sizes. */

import { ConfigReader } from '../../../checkpoint/config.ts';
import { headDim } from '../../kit/decoder-hparams.ts';
import {
  bertNames,
  defineEmbedder,
  encoder,
  layerNormEpsilon,
  tokenTypeCount,
  weight,
  weightAndBias,
} from '../../kit/define-embedder.ts';
import {
  CONTEXT_MAX,
  fixed,
  type Hparam,
  integer,
  refuse,
  refuseUnimplemented,
} from '../../kit/hparams.ts';
import { readBase, ropeType } from '../../kit/rope-config.ts';
import { unscaledRope } from '../../kit/rope-hparams.ts';
import { describeBertVocabulary } from '../../vocabulary/bert-vocabulary.ts';

const BASE = 1000;

const OLDER_NAMES = {
  hidden_size: 'n_embd',
  num_attention_heads: 'n_head',
  intermediate_size: 'n_inner',
  num_hidden_layers: 'n_layer',
  layer_norm_eps: 'layer_norm_epsilon',
  rope_theta: 'rotary_emb_base',
};

function withCurrentNames({ file, values }: ConfigReader): ConfigReader {
  const entries = Object.entries(OLDER_NAMES).map(([name, older]) => [
    name,
    values[name] ?? values[older] ?? null,
  ]);
  return new ConfigReader(file, { ...values, ...Object.fromEntries(entries) });
}

const UNSUPPORTED = [
  'prenorm',
  'parallel_block',
  'use_rms_norm',
  'qkv_proj_bias',
  'mlp_fc1_bias',
  'mlp_fc2_bias',
  'rotary_emb_interleaved',
  'rotary_emb_scale_base',
];

const variants: Hparam<void> = {
  read: (config) => {
    const why = 'only the layout of nomic-embed-text 1 and 1.5 is supported';
    if (config.values['moe_every_n_layers']) refuseUnimplemented(config, 'moe_every_n_layers', why);
    const key = UNSUPPORTED.find((each) => config.values[each]);
    if (key !== undefined) refuse(config, key, why);
  },
};

const plainRope = unscaledRope({ base: BASE });

/** Dynamic NTK scaling starts beyond the trained context, where the GGUF's context ends. */
const rope: typeof plainRope = {
  ...plainRope,
  read: (config, h, checkpoint) =>
    ropeType(config) === 'dynamic'
      ? { base: readBase(config, BASE) }
      : plainRope.read(config, h, checkpoint),
};

export const nomicBert = defineEmbedder({
  architecture: 'nomic-bert',
  classes: ['NomicBertModel'],
  savedAs: bertNames,
  config: withCurrentNames,
  ropeSettings: ['rotary_emb_base', 'rotary_emb_fraction', 'rotary_scaling_factor', 'factor'],
  notices: (config) =>
    config.values['rotary_scaling_factor'] || ropeType(config) === 'dynamic'
      ? [
          'ignoring dynamic NTK scaling, which llama.cpp lacks: it affects only texts beyond the trained context',
        ]
      : [],
  hparams: {
    variants,
    activation: fixed('activation_function', 'swiglu', 'it must be swiglu'),
    gate: fixed('hidden_act', 'silu', 'it must be silu'),
    rotated: fixed('rotary_emb_fraction', 1, 'llama.cpp rotates whole heads'),
    epsilon: layerNormEpsilon('layer_norm_eps', 1e-12),
    ...encoder,
    context: integer('max_trained_positions', 'context_length', {
      max: CONTEXT_MAX,
      default: 2048,
    }),
    headDim: headDim(),
    rope,
    tokenTypeCount,
  },
  ends: (h) => [
    weight('model.embed_tokens', 'token_embd', [h.vocabulary, h.hidden]),
    {
      ...weight('embeddings.token_type_embeddings', 'token_types', [h.tokenTypeCount, h.hidden]),
      keepF32: true,
    },
    ...weightAndBias('emb_ln', 'token_embd_norm', [h.hidden]),
  ],
  layer: ({ hidden, feedForward }) => [
    weight('attn.Wqkv', 'attn_qkv', [3 * hidden, hidden]),
    weight('attn.out_proj', 'attn_output', [hidden, hidden]),
    ...weightAndBias('norm1', 'attn_output_norm', [hidden]),
    weight('mlp.fc11', 'ffn_up', [feedForward, hidden]),
    weight('mlp.fc12', 'ffn_gate', [feedForward, hidden]),
    weight('mlp.fc2', 'ffn_down', [hidden, feedForward]),
    ...weightAndBias('norm2', 'layer_output_norm', [hidden]),
  ],
  vocabulary: describeBertVocabulary,
});
