/** Qwen2: Qwen2 and Qwen2.5, 0.5B to 72B, the models that DeepSeek R1 was distilled into, and the text part of Qwen2.5-VL. */

import { describeQwen25Encoder } from '../../encoders/qwen25.ts';
import { attention } from '../../kit/attention.ts';
import { type Decoder, decoder, epsilon, headDim } from '../../kit/decoder-hparams.ts';
import { defineFamily } from '../../kit/define-family.ts';
import { mlp } from '../../kit/feed-forward.ts';
import type { LayerBuilder } from '../../kit/layer-builder.ts';
import { matrices } from '../../kit/matrices.ts';
import { mropeSections, rope } from '../../kit/rope-hparams.ts';

const hparams = { ...decoder, headDim: headDim({ isImplicit: true }) };

function layer(l: LayerBuilder, h: Decoder): void {
  const x = l.norm('input_layernorm', 'attn_norm');
  l.residual(attention(l, x, h, { bias: true }));
  const y = l.norm('post_attention_layernorm', 'ffn_norm');
  l.residual(mlp(l, y, h.feedForward));
}

export const qwen2 = defineFamily({
  architecture: 'qwen2',
  classes: ['Qwen2ForCausalLM', 'Qwen2Model'],
  lora: { applied: matrices.dense },
  hparams,
  layer,
});

export const qwen25Vl = defineFamily({
  architecture: 'qwen2vl',
  classes: ['Qwen2_5_VLForConditionalGeneration'],
  encoders: describeQwen25Encoder,
  lora: { applied: matrices.dense },
  hparams: {
    ...hparams,
    epsilon: epsilon(1e-5),
    rope: rope({ base: 1e6, lacksFactors: true }),
    sections: mropeSections([16, 24, 24]),
  },
  layer,
});
