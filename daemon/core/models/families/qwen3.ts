/** Qwen3: the dense models, 0.6B to 32B, and their fine-tunes. */

import { decoderFamily } from './decoder-family.ts';

export const qwen3 = decoderFamily({
  architecture: 'qwen3',
  // The second is what sentence-transformers saves.
  classes: ['Qwen3ForCausalLM', 'Qwen3Model'],
  headDim: 128,
  hasHeadNorms: true,
});
