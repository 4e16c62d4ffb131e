/** Qwen3-Next and Qwen3-Coder-Next: Qwen3.5 with experts, whose linear layers store their heads in another order. */

import { decoder } from '../../kit/decoder-hparams.ts';
import { defineFamily } from '../../kit/define-family.ts';
import type { ValuesOf } from '../../kit/hparams.ts';
import { groupedLinearAttention } from '../../kit/linear-attention.ts';
import { hybridLayers, sharedMoe, sparse } from './qwen35.ts';

const { sections: _unused, ...others } = sparse;
const hparams = { ...others, feedForward: decoder.feedForward };

export const qwen3Next = defineFamily({
  architecture: 'qwen3next',
  classes: ['Qwen3NextForCausalLM'],
  hparams,
  ...hybridLayers<ValuesOf<typeof hparams>>(sharedMoe, groupedLinearAttention),
});
