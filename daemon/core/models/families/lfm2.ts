/** LFM2 and 2.5, dense and with experts, and the text part of LFM2-VL. Most layers have a short gated convolution in place of attention. */

import { numberedProjections } from '../../checkpoint/normalize/saved-forms.ts';
import { describeLfm2Encoder } from '../encoders/siglip.ts';
import type { Register } from '../forward.ts';
import { attention } from '../kit/attention.ts';
import {
  epsilon,
  expertCounts,
  headDim,
  llamaDecoder,
  sizes,
  tiedByClass,
} from '../kit/decoder-hparams.ts';
import { defineFamily, type FamilyDefinition, withRuleName } from '../kit/define-family.ts';
import { logits } from '../kit/ends.ts';
import { experts, mlp, scoredRouter } from '../kit/feed-forward.ts';
import {
  fixed,
  type Hparam,
  integer,
  LAYERS_MAX,
  type ValuesOf,
  WIDTH_MAX,
} from '../kit/hparams.ts';
import { BRANCH, type LayerBuilder } from '../kit/layer-builder.ts';
import {
  attendingLayers,
  FULL,
  hybridShape,
  kvHeadsByLayer,
  readKinds,
} from '../kit/layer-kinds.ts';
import { TAPS } from '../kit/linear-attention.ts';
import { matrices } from '../kit/matrices.ts';
import { rope } from '../kit/rope-hparams.ts';
import { scoring } from '../kit/scored-experts.ts';

export const CONVOLUTION = 'conv';

/** What LFM3 has too. */
export const lfmHparams = {
  ...sizes,
  kvHeads: kvHeadsByLayer,
  epsilon: epsilon(1e-5, 'norm_eps'),
  tied: tiedByClass,
  taps: integer('conv_L_cache', 'shortconv.l_cache', { ...TAPS, default: 3 }),
  convolutionBias: fixed('conv_bias', false, 'llama.cpp has no biases in these layers'),
};
export const lfmMlp = { source: 'feed_forward', parts: { gate: 'w1', up: 'w3', down: 'w2' } };
export const lfmVocabulary = withRuleName('llama-bpe', 'lfm2');

/** out_proj(C ⊙ convolution(B ⊙ u)) */
export function shortConvolution(l: LayerBuilder, x: Register, taps: number): Register {
  const { ops } = l;
  const hidden = ops.width(x);
  const all = l.linear(x, 'conv.in_proj', 'shortconv.in_proj', {
    into: 'projected',
    rows: 3 * hidden,
  });
  ops.split(all, { 'input gates': hidden, 'output gates': hidden, values: hidden });
  ops.gate('values', 'input gates', 'values', 'identity');
  const kernel = l.kernel('conv.conv', 'shortconv.conv', hidden, taps);
  ops.convolve('values', kernel, undefined, { isLinear: true });
  ops.gate('values', 'values', 'output gates', 'identity');
  return l.linear('values', 'conv.out_proj', 'shortconv.out_proj', { into: BRANCH, rows: hidden });
}

const attends: Hparam<boolean[], { readonly layers: number }> = {
  read: (config, { layers }) => {
    if (config.has('layer_types'))
      return readKinds(config, { [CONVOLUTION]: false, [FULL]: true }, { layers });
    // The first models list only the layers with attention.
    const listed = config.integers('full_attn_idxs', {
      min: 0,
      max: layers - 1,
      lengthMax: layers,
    });
    return Array.from({ length: layers }, (_, n) => listed.includes(n));
  },
  readBack: (facts) => ({
    layer_types: attendingLayers(facts).map((has) => (has ? FULL : CONVOLUTION)),
  }),
};

const shared = {
  ...lfmHparams,
  attends,
  headDim: headDim({ isImplicit: true }),
  rope: rope({ base: 1e6, lacksFactors: true }),
  vocabularyKey: llamaDecoder.vocabularyKey,
};
type Shared = ValuesOf<typeof shared>;

function common<H extends Shared>(
  feedForward: (l: LayerBuilder, x: Register, h: H, n: number) => Register,
) {
  const options = { qkNorm: true, bias: false, names: { norm: 'layernorm', output: 'out_proj' } };
  return {
    layer(l, h, n) {
      const x = l.norm('operator_norm', 'attn_norm');
      l.residual(h.attends[n] ? attention(l, x, h, options) : shortConvolution(l, x, h.taps));
      l.residual(feedForward(l, l.norm('ffn_norm', 'ffn_norm'), h, n));
    },
    // Despite both names, this is the final norm.
    head: (l, h) =>
      logits(l, h, { input: () => l.norm('model.embedding_norm', 'token_embd_norm') }),
    savedAs: { spellings: numberedProjections },
    shape: hybridShape,
    vocabulary: lfmVocabulary,
  } satisfies Partial<FamilyDefinition<H>>;
}

/** The dense models state a width from which the real one is computed. */
const adjustedWidth: Hparam<number> = {
  ...sizes.feedForward,
  read: (config, _, { isGguf }) => {
    const range = { min: 1, max: WIDTH_MAX };
    const stated = config.integer(
      config.has('block_ff_dim') ? 'block_ff_dim' : 'intermediate_size',
      range,
    );
    if (isGguf || !config.boolean('block_auto_adjust_ff_dim', { default: true })) return stated;
    const multiplier = config.number('block_ffn_dim_multiplier', {
      min: 0.01,
      max: 100,
      default: 1,
    });
    const step = config.integer('block_multiple_of', { ...range, default: 256 });
    return step * Math.ceil(Math.floor(Math.floor((2 * stated) / 3) * multiplier) / step);
  },
};

export const lfm2 = defineFamily<Shared>({
  architecture: 'lfm2',
  classes: ['Lfm2ForCausalLM', 'Lfm2VlForConditionalGeneration'],
  encoders: describeLfm2Encoder,
  lora: { applied: [...matrices.dense, ...matrices.shortConvolution] },
  hparams: { ...shared, feedForward: adjustedWidth },
  ...common<Shared>((l, x, h) => mlp(l, x, h.feedForward, lfmMlp)),
});

const sparse = {
  ...shared,
  ...expertCounts(['num_experts', 'num_local_experts']),
  expertWidth: integer('moe_intermediate_size', 'expert_feed_forward_length'),
  denseLayers: integer('num_dense_layers', 'leading_dense_block_count', {
    ...{ min: 0, max: LAYERS_MAX, default: 2, ggufDefault: 0 },
  }),
  scoring: scoring('sigmoid'),
  normalized: fixed(
    'norm_topk_prob',
    true,
    'llama.cpp normalizes the weights of the selected experts',
  ),
  routingBias: fixed('use_expert_bias', true, "llama.cpp needs the router's bias"),
  unscaled: fixed(
    'routed_scaling_factor',
    1,
    'llama.cpp does not scale the weights of these experts',
  ),
};
type Sparse = ValuesOf<typeof sparse>;

const each = (part: string) => ({ each: `feed_forward.experts.{E}.${part}.weight` });
const names = {
  gateUp: 'feed_forward.experts.gate_up_proj',
  gate: each('w1'),
  up: each('w3'),
  down: { ...each('w2'), all: 'feed_forward.experts.w2' },
};

export const lfm2Moe = defineFamily<Sparse>({
  architecture: 'lfm2moe',
  classes: ['Lfm2MoeForCausalLM'],
  lora: { applied: [...matrices.dense, ...matrices.experts, ...matrices.shortConvolution] },
  hparams: sparse,
  ...common<Sparse>((l, x, h, n) => {
    if (n < h.denseLayers) return mlp(l, x, h.feedForward, lfmMlp);
    const router = { source: 'feed_forward.gate', bias: 'feed_forward.expert_bias' };
    return experts(l, x, scoredRouter(l, x, h, router), h, h.expertWidth, { names });
  }),
});
