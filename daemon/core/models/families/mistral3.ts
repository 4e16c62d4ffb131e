/** Mistral 3: Small 3.1 and later, Ministral 3, Devstral Small 2. Its layers are those of Llama. */

import { describePixtralEncoder } from '../encoders/pixtral.ts';
import { f32 } from '../key-values.ts';
import { type Decoder, llamaDecoder } from '../kit/decoder-hparams.ts';
import { defineFamily } from '../kit/define-family.ts';
import type { Hparam } from '../kit/hparams.ts';
import { matrices } from '../kit/matrices.ts';
import { llamaLayer } from './llama.ts';

const longContext: Hparam<Decoder['rope'], Decoder> = {
  read: (_, h) => h.rope,
  write: ({ scaling, growth }) => {
    if (scaling?.type !== 'yarn') return [];
    return [
      f32('rope.scaling.yarn_log_multiplier', scaling.logMultiplier ?? 0),
      ...(growth === undefined ? [] : [f32('attention.temperature_scale', growth.rate)]),
    ];
  },
};

export const mistral3 = defineFamily({
  architecture: 'mistral3',
  classes: ['Mistral3ForConditionalGeneration', 'Ministral3ForCausalLM'],
  encoders: describePixtralEncoder,
  lora: { applied: matrices.dense },
  hparams: { ...llamaDecoder, longContext },
  layer: llamaLayer,
});
