/** Gemma 3, 270M to 27B; the text part. Five of six layers have a sliding window, and a RoPE base of their own. */

import type { JsonObject } from '../../checkpoint/json.ts';
import { classOf } from '../../checkpoint/normalize/rewrite.ts';
import { describeGemma3Encoder } from '../encoders/siglip.ts';
import { bool } from '../key-values.ts';
import { attention } from '../kit/attention.ts';
import { type Decoder, gemmaTied, headDim, sizes, slidingLayers } from '../kit/decoder-hparams.ts';
import { defineFamily, type FamilyDefinition, tokenizerKeys } from '../kit/define-family.ts';
import { embedding } from '../kit/ends.ts';
import { mlp } from '../kit/feed-forward.ts';
import {
  CONTEXT_MAX,
  fixed,
  type Hparam,
  integer,
  refuse,
  textConfig,
  type ValuesOf,
} from '../kit/hparams.ts';
import { localRope, withFlatRope } from '../kit/layer-kinds.ts';
import { matrices } from '../kit/matrices.ts';
import { rope } from '../kit/rope-hparams.ts';

/** What the published files leave out. */
const defaults = {
  vocab_size: 262_208,
  max_position_embeddings: 131_072,
  num_attention_heads: 8,
  num_key_value_heads: 4,
  sliding_window: 4096,
};

/** No key holds it: llama.cpp divides scores by √headDim, but with the 62 layers of the 27B by √(hidden / heads). */
const scale: Hparam<number, Pick<Decoder, 'layers' | 'hidden' | 'heads' | 'headDim'>> = {
  read: (config, h, { isGguf }) => {
    const assumed = h.layers === 62 ? Math.floor(h.hidden / h.heads) : h.headDim;
    const name = 'query_pre_attn_scalar';
    if (isGguf || config.number(name, { default: 256 }) === assumed) return 1 / Math.sqrt(assumed);
    return refuse(config, name, `llama.cpp assumes ${assumed} for a model of this size`);
  },
};

const noSoftcap = 'Gemma 3 is supported without soft-capping';

const hparams = {
  activation: fixed('hidden_activation', 'gelu_pytorch_tanh', 'it must be gelu_pytorch_tanh'),
  causal: fixed('use_bidirectional_attention', false, 'text attention that is not causal'),
  scoreCap: fixed('attn_logit_softcapping', 0, noSoftcap),
  logitCap: fixed('final_logit_softcapping', 0, noSoftcap, 'final_logit_softcapping'),
  ...sizes,
  tied: gemmaTied,
  headDim: headDim({ default: 256 }),
  rope: rope({ base: 1e6, lacksFactors: true }),
  localRope,
  window: integer('sliding_window', 'attention.sliding_window', { max: CONTEXT_MAX }),
  sliding: slidingLayers(6),
  scale,
};

/** Causal embedders have the same class. */
export function isEmbeddingGemma(config: JsonObject): boolean {
  return (
    classOf(config) === 'Gemma3TextModel' &&
    textConfig(config)['use_bidirectional_attention'] === true
  );
}

/** EmbeddingGemma shares most of it. */
export const gemma3Definition = {
  architecture: 'gemma3',
  classes: ['Gemma3ForCausalLM', 'Gemma3ForConditionalGeneration', 'Gemma3TextModel'],
  accepts: (config) => !isEmbeddingGemma(config),
  encoders: describeGemma3Encoder,
  lora: { applied: matrices.dense, embedding: 'scaled' },
  config: ({ file, values }) => withFlatRope(file, { ...defaults, ...textConfig(values) }),
  ropeSettings: ['rope_local_base_freq'],
  hparams,
  hasZeroCenteredNorms: true,
  embed: (l, h) => embedding(l, h, Math.sqrt(h.hidden)),
  layer(l, h, n) {
    const x = l.norm('input_layernorm', 'attn_norm');
    const local = h.sliding[n] && { window: h.window, rope: h.localRope };
    const attended = attention(l, x, h, { qkNorm: true, bias: false, scale: h.scale, ...local });
    l.residual(l.norm('post_attention_layernorm', 'post_attention_norm', { from: attended }));
    const y = l.norm('pre_feedforward_layernorm', 'ffn_norm');
    const from = mlp(l, y, h.feedForward, { activation: 'gelu' });
    l.residual(l.norm('post_feedforward_layernorm', 'post_ffw_norm', { from }));
  },
  vocabulary(checkpoint, rows, options) {
    const noPrefix = bool('tokenizer.ggml.add_space_prefix', false);
    const keys = tokenizerKeys(checkpoint, rows, options);
    return [...keys.filter(({ key }) => key !== noPrefix.key), noPrefix];
  },
} satisfies FamilyDefinition<ValuesOf<typeof hparams>>;

export const gemma3 = defineFamily<ValuesOf<typeof hparams>>(gemma3Definition);
