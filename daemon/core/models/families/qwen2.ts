/** Qwen2: Qwen2 and Qwen2.5, 0.5B to 72B, their fine-tunes, and the models that DeepSeek R1 was distilled into. */

import { attention } from '../kit/attention.ts';
import { decoder, headDim } from '../kit/decoder-hparams.ts';
import { defineFamily } from '../kit/define-family.ts';
import { mlp } from '../kit/feed-forward.ts';

export const qwen2 = defineFamily({
  architecture: 'qwen2',
  classes: ['Qwen2ForCausalLM', 'Qwen2Model'],
  hparams: { ...decoder, headDim: headDim({ isImplicit: true }) },
  layer(l, h) {
    const x = l.norm('input_layernorm', 'attn_norm');
    l.residual(attention(l, x, h, { bias: true }));
    const y = l.norm('post_attention_layernorm', 'ffn_norm');
    l.residual(mlp(l, y, h.feedForward));
  },
});
