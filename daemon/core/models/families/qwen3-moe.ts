/** Qwen3 with experts: 30B-A3B, 235B-A22B, and their fine-tunes. */

import { decoderFamily } from './decoder-family.ts';

export const qwen3Moe = decoderFamily({
  architecture: 'qwen3moe',
  classes: ['Qwen3MoeForCausalLM'],
  headDim: 128,
  hasHeadNorms: true,
  hasExperts: true,
});
