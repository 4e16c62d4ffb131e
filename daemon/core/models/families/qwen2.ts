/** Qwen2: Qwen2 and Qwen2.5, 0.5B to 72B, their fine-tunes, and the models that DeepSeek R1 was distilled into. */

import { decoderFamily } from './decoder-family.ts';

export const qwen2 = decoderFamily({
  architecture: 'qwen2',
  classes: ['Qwen2ForCausalLM', 'Qwen2Model'],
  lacksHeadDim: true,
  hasBiases: true,
});
