/** Qwen3-Next and Qwen3-Coder-Next: Qwen3.5 with experts, whose linear layers store their heads in another order. */

import { decoder } from '../../kit/decoder-hparams.ts';
import { defineFamily } from '../../kit/define-family.ts';
import { hasTensor, type ValuesOf } from '../../kit/hparams.ts';
import { groupedLinearAttention } from '../../kit/linear-attention.ts';
import { matrices } from '../../kit/matrices.ts';
import { hybridLayers, sharedMoe, sparse } from './qwen35.ts';

const { sections: _unused, ...others } = sparse;
const hparams = {
  ...others,
  feedForward: decoder.feedForward,
  hasJoinedInput: hasTensor('ssm_in.weight'),
};

export const qwen3Next = defineFamily({
  architecture: 'qwen3next',
  classes: ['Qwen3NextForCausalLM'],
  lora: {
    applied: [
      ...matrices.sparse,
      ...matrices.sharedExpert,
      'ffn_gate_inp_shexp',
      ...matrices.linearAttention,
      'ssm_ba',
    ],
    isGroupedByUnsloth: true,
  },
  hparams,
  ...hybridLayers<ValuesOf<typeof hparams>>(sharedMoe, groupedLinearAttention),
});
