/** Qwen3-VL, dense. For text its layers are those of Qwen3; only pictures use the sections and deepstack. */

import { deepstackLayers, describeQwenEncoder } from '../encoders/qwen.ts';
import { u32 } from '../key-values.ts';
import { attention } from '../kit/attention.ts';
import { decoder, headDim } from '../kit/decoder-hparams.ts';
import { defineFamily } from '../kit/define-family.ts';
import { mlp } from '../kit/feed-forward.ts';
import type { Hparam } from '../kit/hparams.ts';
import { mropeSections, rope } from '../kit/rope-hparams.ts';

const deepstack: Hparam<number> = {
  // MLX drops vision_config. With the usual count, the model still fits the mmproj file of its base.
  read: (config) => deepstackLayers(config)?.length ?? 3,
  write: (count) => [u32('n_deepstack_layers', count)],
};

export const qwen3Vl = defineFamily({
  architecture: 'qwen3vl',
  classes: ['Qwen3VLForConditionalGeneration'],
  hparams: {
    ...decoder,
    headDim: headDim({ default: 128 }),
    rope: rope({ base: 500_000, lacksFactors: true }),
    sections: mropeSections([24, 20, 20]),
    deepstack,
  },
  layer(l, h) {
    l.residual(attention(l, l.norm('input_layernorm', 'attn_norm'), h, { qkNorm: true }));
    l.residual(mlp(l, l.norm('post_attention_layernorm', 'ffn_norm'), h.feedForward));
  },
  encoders: describeQwenEncoder,
});
