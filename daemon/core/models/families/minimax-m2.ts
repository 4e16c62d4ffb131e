/** MiniMax M2 to M2.7: q and k are normalized over all heads together, and the router is DeepSeek's without extras. */

import { attention } from '../kit/attention.ts';
import { type Decoder, decoder, expertCounts, headDim } from '../kit/decoder-hparams.ts';
import { defineFamily } from '../kit/define-family.ts';
import { experts, scoredRouter } from '../kit/feed-forward.ts';
import { derived, fixed, type Hparam, LAYERS_MAX, refuse } from '../kit/hparams.ts';
import { matrices } from '../kit/matrices.ts';
import type { Rope } from '../kit/rope-config.ts';
import { rope, rotated } from '../kit/rope-hparams.ts';
import { scoring } from '../kit/scored-experts.ts';
import { mixtralNames, mixtralSpellings } from './mixtral.ts';

const partialRope: Hparam<Rope, { readonly headDim: number }> = {
  ...rope(),
  read: (config, h, checkpoint) => {
    const width = config.integer('rotary_dim', { min: 2, max: h.headDim, default: h.headDim });
    const usual = { base: 5e6, share: width / h.headDim, lacksFactors: true };
    return rope(usual).read(config, h, checkpoint);
  },
};

const fullAttention: Hparam<void> = {
  read: (config) => {
    const why = 'llama.cpp uses full attention in every layer';
    const range = { min: 0, max: 1, lengthMax: LAYERS_MAX, default: [] };
    if (config.integers('attn_type_list', range).includes(0)) refuse(config, 'attn_type_list', why);
    if (config.has('sliding_window')) refuse(config, 'sliding_window', why);
  },
};

const allHeads = 'llama.cpp normalizes q and k over all heads';

export const minimaxM2 = defineFamily({
  architecture: 'minimax-m2',
  classes: ['MiniMaxM2ForCausalLM'],
  savedAs: { spellings: mixtralSpellings },
  ropeSettings: ['rotary_dim'],
  lora: { applied: matrices.sparse },
  hparams: {
    ...decoder,
    ...expertCounts('num_local_experts'),
    ...{ rope: partialRope, rotated, fullAttention },
    headDim: headDim({ default: 128 }),
    scoring: scoring('sigmoid'),
    expertWidth: derived('expert_feed_forward_length', (h: Decoder) => h.feedForward),
    qkNorm: fixed('use_qk_norm', true, allHeads),
    qkNormKind: fixed('qk_norm_type', 'per_layer', allHeads),
    routingBias: fixed('use_routing_bias', true, "llama.cpp needs the router's bias"),
    shared: fixed('shared_intermediate_size', 0, 'llama.cpp has no shared expert here'),
  },
  layer(l, h) {
    const x = l.norm('input_layernorm', 'attn_norm');
    l.residual(attention(l, x, h, { qkNorm: 'whole', bias: false }));
    const y = l.norm('post_attention_layernorm', 'ffn_norm');
    const bias = 'block_sparse_moe.e_score_correction_bias';
    const routing = scoredRouter(l, y, h, { source: mixtralNames.router, bias });
    l.residual(experts(l, y, routing, h, h.expertWidth, { names: mixtralNames }));
  },
});
