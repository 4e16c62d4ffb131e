/** Qwen3 with experts: 30B-A3B, 235B-A22B, and their fine-tunes. */

import { attention } from '../../kit/attention.ts';
import { decoder, headDim, qwenExperts } from '../../kit/decoder-hparams.ts';
import { defineFamily } from '../../kit/define-family.ts';
import { moe } from '../../kit/feed-forward.ts';
import { matrices } from '../../kit/matrices.ts';

export const qwen3Moe = defineFamily({
  architecture: 'qwen3moe',
  classes: ['Qwen3MoeForCausalLM'],
  lora: { applied: matrices.sparse, isGroupedByUnsloth: true },
  hparams: { ...decoder, headDim: headDim({ default: 128 }), ...qwenExperts(false) },
  layer(l, h) {
    const x = l.norm('input_layernorm', 'attn_norm');
    l.residual(attention(l, x, h, { qkNorm: true }));
    const y = l.norm('post_attention_layernorm', 'ffn_norm');
    l.residual(moe(l, y, h, h.expertWidth));
  },
});
