/** Llama: Llama 2 and 3, Mistral 7B to Nemo, SmolLM2 and the many models with the same architecture. */

import { ConfigReader } from '../../checkpoint/config.ts';
import { bool } from '../key-values.ts';
import { attention } from '../kit/attention.ts';
import { type Decoder, llamaDecoder } from '../kit/decoder-hparams.ts';
import { defineFamily, tokenizerKeys } from '../kit/define-family.ts';
import { mlp } from '../kit/feed-forward.ts';
import type { LayerBuilder } from '../kit/layer-builder.ts';
import { matrices } from '../kit/matrices.ts';

export function llamaLayer(l: LayerBuilder, h: Decoder): void {
  const x = l.norm('input_layernorm', 'attn_norm');
  l.residual(attention(l, x, h, { interleaved: true, outputBias: 'optional' }));
  const y = l.norm('post_attention_layernorm', 'ffn_norm');
  l.residual(mlp(l, y, h.feedForward, { bias: 'optional' }));
}

/** With a key that llama.cpp's converter writes only for Llama and some families derived from it. */
export const llamaVocabulary: typeof tokenizerKeys = (checkpoint, rows, options) => {
  const config = new ConfigReader('tokenizer_config.json', checkpoint.tokenizerConfig);
  const name = 'add_prefix_space';
  return [
    ...(config.has(name) ? [bool('tokenizer.ggml.add_space_prefix', config.boolean(name))] : []),
    ...tokenizerKeys(checkpoint, rows, options),
  ];
};

export const llama = defineFamily({
  architecture: 'llama',
  classes: ['LlamaForCausalLM', 'MistralForCausalLM', 'LlamaModel', 'MistralModel'],
  lora: { applied: matrices.dense },
  hparams: llamaDecoder,
  layer: llamaLayer,
  vocabulary: llamaVocabulary,
});
