/** Qwen3: the dense models, 0.6B to 32B, and their fine-tunes. */

import { attention } from '../../kit/attention.ts';
import { decoder, headDim } from '../../kit/decoder-hparams.ts';
import { defineFamily } from '../../kit/define-family.ts';
import { mlp } from '../../kit/feed-forward.ts';
import { matrices } from '../../kit/matrices.ts';

export const qwen3 = defineFamily({
  architecture: 'qwen3',
  // The second is what sentence-transformers saves.
  classes: ['Qwen3ForCausalLM', 'Qwen3Model'],
  lora: { applied: matrices.dense },
  hparams: { ...decoder, headDim: headDim({ default: 128 }) },
  layer(l, h) {
    const x = l.norm('input_layernorm', 'attn_norm');
    l.residual(attention(l, x, h, { qkNorm: true }));
    const y = l.norm('post_attention_layernorm', 'ffn_norm');
    l.residual(mlp(l, y, h.feedForward));
  },
});
