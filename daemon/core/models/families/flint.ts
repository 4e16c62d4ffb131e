/** Flint: Qwen3 with experts, plus attention sinks, a shared expert, and RoPE only in layers with a window. */

import type { Register } from '../forward.ts';
import { bools, f32, u32 } from '../key-values.ts';
import { attention } from '../kit/attention.ts';
import { decoder, expertCounts, headDim, sizes } from '../kit/decoder-hparams.ts';
import { defineFamily } from '../kit/define-family.ts';
import { experts, mlp, scoredRouter } from '../kit/feed-forward.ts';
import { derived, fixed, type Hparam, integer, refuse, type ValuesOf } from '../kit/hparams.ts';
import type { LayerBuilder } from '../kit/layer-builder.ts';
import { blocksOf, slidingWindow } from '../kit/layer-kinds.ts';
import { matrices } from '../kit/matrices.ts';
import { unscaledRope } from '../kit/rope-hparams.ts';
import { normalizesWeights, scoring } from '../kit/scored-experts.ts';

const WITHOUT_ROPE = 'no_rope_layer_indices';
const ROPE_PATTERN = 'attention.rope_pattern';
const DENSE = 'mlp_only_layers';

const ropePattern: Hparam<void, { readonly sliding: readonly boolean[] }> = {
  read: (config, { sliding }) => {
    if (!config.has(WITHOUT_ROPE)) return;
    const { length } = sliding;
    const listed = config.integers(WITHOUT_ROPE, { min: 0, max: length - 1, lengthMax: length });
    if (sliding.every((slides, n) => slides !== listed.includes(n))) return;
    refuse(config, WITHOUT_ROPE, 'transformers applies RoPE in exactly the layers with a window');
  },
  write: (_, h) => [bools(ROPE_PATTERN, h.sliding)],
  readBack: (facts) => ({
    [WITHOUT_ROPE]: facts
      .flags(ROPE_PATTERN, blocksOf(facts))
      .flatMap((rotates, n) => (rotates ? [] : n)),
  }),
};

const denseLayers: Hparam<number, { readonly layers: number }> = {
  read: (config, { layers }) => {
    const listed = config.integers(DENSE, {
      min: 0,
      max: layers - 1,
      lengthMax: layers,
      default: [],
    });
    if (listed.every((layer, n) => layer === n)) return listed.length;
    return refuse(config, DENSE, 'only the first layers may be dense');
  },
  write: (count) => [u32('leading_dense_block_count', count)],
  readBack: (facts) => {
    const length = Math.min(facts.number('leading_dense_block_count', 0), blocksOf(facts));
    return { [DENSE]: Array.from({ length }, (_, n) => n) };
  },
};

type Widths = Readonly<Record<'sharedWidth' | 'expertWidth', number>>;
const sinks = 'llama.cpp has a sink for each head';

const hparams = {
  activation: decoder.activation,
  ...sizes,
  ...slidingWindow,
  ...expertCounts(['num_experts', 'num_local_experts']),
  ...{ ropePattern, denseLayers, normalizesWeights },
  headDim: headDim({ default: 128 }),
  rope: unscaledRope(),
  expertWidth: integer('moe_intermediate_size', 'expert_feed_forward_length'),
  sharedWidth: integer('shared_expert_intermediate_size', 'expert_shared_feed_forward_length'),
  sharedCount: derived('expert_shared_count', (h: Widths) =>
    Math.floor(h.sharedWidth / h.expertWidth),
  ),
  scoring: scoring('sigmoid'),
  routerScoring: fixed('router_score_function', 'sigmoid', 'it must be sigmoid'),
  routingBias: fixed('router_expert_bias', false, 'the router of transformers has no bias'),
  unscaled: {
    ...fixed(
      'routed_scaling_factor',
      1,
      'transformers does not scale the weights of experts',
      'expert_weights_scale',
    ),
    write: () => [f32('expert_weights_scale', 1)],
  },
  sparseStep: fixed('decoder_sparse_step', 1, 'only the first layers may be dense'),
  hasWindow: fixed('use_sliding_window', true, 'llama.cpp follows layer_types'),
  hasSinks: fixed('attention_sink', true, sinks),
  softmax: fixed('softmax_type', 'learnable', sinks),
};

function mixture(l: LayerBuilder, x: Register, h: ValuesOf<typeof hparams>): Register {
  const routed = experts(l, x, scoredRouter(l, x, h, { source: 'mlp.gate' }), h, h.expertWidth);
  const shared = { source: 'mlp.shared_expert', suffix: '_shexp', into: 'shared' };
  l.ops.add(routed, routed, mlp(l, x, h.sharedWidth, shared));
  return routed;
}

export const flint = defineFamily({
  architecture: 'flint',
  classes: ['FlintForCausalLM'],
  savedAs: { spellings: { sinks: 'softmax_offset' } },
  notices: () => [
    "llama.cpp does not split words before a capital as Flint's tokenizer does, so names like getElementById get other tokens; quantd measures as llama.cpp does",
  ],
  lora: { applied: [...matrices.dense, ...matrices.experts, ...matrices.sharedExpert] },
  hparams,
  layer(l, h, n) {
    const x = l.norm('input_layernorm', 'attn_norm');
    const position = h.sliding[n] ? { window: h.window } : ({ rope: false } as const);
    const options = { qkNorm: true, bias: false, sinks: true, names: { sinks: 'softmax_offset' } };
    l.residual(attention(l, x, h, { ...options, ...position }));
    const y = l.norm('post_attention_layernorm', 'ffn_norm');
    l.residual(n < h.denseLayers ? mlp(l, y, h.feedForward) : mixture(l, y, h));
  },
  leaveOut: () => [
    {
      pattern: /\.mlp\.gate\.expert_bias$/,
      reason: 'the router uses no bias (router_expert_bias)',
    },
  ],
});
