/** Mixtral 8x7B and 8x22B, and merges of that form: a Llama with experts, which has Llama's GGUF architecture. */

import { numberedProjections, type Spellings } from '../../checkpoint/normalize/saved-forms.ts';
import { attention } from '../kit/attention.ts';
import {
  epsilon,
  expertCounts,
  hasExperts,
  headDim,
  llamaDecoder,
} from '../kit/decoder-hparams.ts';
import { defineFamily } from '../kit/define-family.ts';
import { type ExpertNames, moe } from '../kit/feed-forward.ts';
import { matrices } from '../kit/matrices.ts';
import { rope } from '../kit/rope-hparams.ts';
import { llamaVocabulary } from './llama.ts';

export const mixtralNames: ExpertNames = {
  router: 'block_sparse_moe.gate',
  gateUp: 'block_sparse_moe.experts.gate_up_proj',
  gate: { each: 'block_sparse_moe.experts.{E}.w1.weight' },
  up: { each: 'block_sparse_moe.experts.{E}.w3.weight' },
  down: {
    all: 'block_sparse_moe.experts.w2',
    each: 'block_sparse_moe.experts.{E}.w2.weight',
  },
};

export const mixtralSpellings: Spellings = { mlp: 'block_sparse_moe', ...numberedProjections };

export const mixtral = defineFamily({
  architecture: 'llama',
  classes: ['MixtralForCausalLM'],
  lora: { applied: matrices.sparse, isGroupedByUnsloth: true },
  savedAs: { spellings: mixtralSpellings },
  claims: hasExperts,
  hparams: {
    ...llamaDecoder,
    ...expertCounts('num_local_experts'),
    headDim: headDim({ isImplicit: true }),
    epsilon: epsilon(1e-5),
    rope: rope({ base: 1e6 }),
  },
  layer(l, h) {
    const x = l.norm('input_layernorm', 'attn_norm');
    l.residual(attention(l, x, h, { interleaved: true }));
    const y = l.norm('post_attention_layernorm', 'ffn_norm');
    l.residual(moe(l, y, h, h.feedForward, mixtralNames));
  },
  vocabulary: llamaVocabulary,
});
