/** SmolLM3: a Llama in which every fourth layer skips RoPE. */

import { bools } from '../key-values.ts';
import { attention } from '../kit/attention.ts';
import { type Decoder, headDim, llamaDecoder } from '../kit/decoder-hparams.ts';
import { defineFamily } from '../kit/define-family.ts';
import { mlp } from '../kit/feed-forward.ts';
import { allButEvery, type Hparam, LAYERS_MAX, refuse } from '../kit/hparams.ts';
import { matrices } from '../kit/matrices.ts';

/** Whatever a GGUF says, llama.cpp applies RoPE to all layers except every fourth. */
const rotates: Hparam<boolean[], Decoder> = {
  read: (config, { layers }) => {
    const usual = allButEvery(4, layers);
    const every = config.integer('no_rope_layer_interval', { min: 1, max: LAYERS_MAX, default: 4 });
    // Despite the name, 1 means that the layer uses RoPE.
    const stated = config.integers('no_rope_layers', {
      ...{ min: 0, max: 1, lengthMax: LAYERS_MAX },
      default: allButEvery(every, layers).map(Number),
    });
    if (usual.every((each, n) => Number(each) === stated[n])) return usual;
    const why = 'llama.cpp applies RoPE to all layers except every fourth';
    return refuse(config, 'no_rope_layers', why);
  },
  write: (pattern) => [bools('attention.rope_pattern', pattern)],
};

export const smollm3 = defineFamily({
  architecture: 'smollm3',
  classes: ['SmolLM3ForCausalLM'],
  lora: { applied: matrices.dense },
  hparams: { ...llamaDecoder, headDim: headDim({ isImplicit: true }), rotates },
  layer(l, h, n) {
    const x = l.norm('input_layernorm', 'attn_norm');
    l.residual(attention(l, x, h, { interleaved: true, rope: h.rotates[n] ? h.rope : false }));
    const y = l.norm('post_attention_layernorm', 'ffn_norm');
    l.residual(mlp(l, y, h.feedForward));
  },
});
