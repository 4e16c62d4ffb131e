/** Muse Glimmer; the text part. Only layers with a sliding window have RoPE, and a gate follows attention. */

import { describeGlimmerEncoder } from '../encoders/muse-glimmer.ts';
import type { Register } from '../forward.ts';
import { attend, outputGates, projectHeads } from '../kit/attention.ts';
import { epsilon, headDim, sizes } from '../kit/decoder-hparams.ts';
import { defineFamily, withRuleName, withTokenIds } from '../kit/define-family.ts';
import { embeddingRows, logits } from '../kit/ends.ts';
import { mlp } from '../kit/feed-forward.ts';
import { factor, fixed, type Hparam, refuse, type ValuesOf } from '../kit/hparams.ts';
import { HIDDEN, type LayerBuilder, NORMED } from '../kit/layer-builder.ts';
import { periodicSliding, slidingWindow } from '../kit/layer-kinds.ts';
import { matrices } from '../kit/matrices.ts';
import { generated, unscaledRope } from '../kit/rope-hparams.ts';

const POST_EPSILON = 1e-8;
const THETAS = 'layer_rope_theta';

/** transformers only looks for zeros in this list. */
const rotatingLayers: Hparam<void, { readonly sliding: readonly boolean[] }> = {
  read: (config, { sliding }) => {
    if (!config.has(THETAS)) return;
    const bases = config.numbers(THETAS, { length: sliding.length, min: 0, max: 1e12 });
    if (bases.every((base, n) => (base !== 0) === sliding[n])) return;
    refuse(config, THETAS, 'llama.cpp applies RoPE in exactly the layers with a window');
  },
};

/** A checkpoint has no weights for the norms of q and k. In a GGUF they hold this factor, and 1. */
const queryFactor: Hparam<number | undefined, Readonly<Record<'layers' | 'headDim', number>>> = {
  read: (config, h, checkpoint) =>
    checkpoint.isGguf
      ? undefined
      : factor('qk_scale_factor', '', { default: 3.87 }).read(config, h, checkpoint),
  tensors: (value, h) => {
    if (value === undefined) return [];
    const filled = (name: string, number: number) =>
      generated(name, new Float32Array(h.headDim).fill(number));
    return Array.from({ length: h.layers }, (_, n) => [
      filled(`blk.${n}.attn_q_norm.weight`, value),
      filled(`blk.${n}.attn_k_norm.weight`, 1),
    ]).flat();
  },
};

const hparams = {
  ...sizes,
  ...slidingWindow,
  sliding: periodicSliding,
  ...{ rotatingLayers, queryFactor },
  activation: fixed('hidden_activation', 'silu', 'it must be silu'),
  epsilon: epsilon(1e-5),
  postEpsilon: fixed('post_norm_eps', POST_EPSILON, `llama.cpp has ${POST_EPSILON} built in`),
  headDim: headDim({ default: 128 }),
  rope: unscaledRope({ base: 500_000 }),
  softcap: factor('final_logit_softcapping', 'final_logit_softcapping', {}),
  logitScale: factor('output_multiplier', 'logit_scale', {}),
};
type Glimmer = ValuesOf<typeof hparams>;

function gatedAttention(l: LayerBuilder, x: Register, h: Glimmer, n: number): Register {
  const gates = outputGates(l, x, 'gate_proj', h.heads * h.headDim);
  projectHeads(l, x, h, { interleaved: true, bias: false });
  if (h.queryFactor !== undefined) {
    for (const heads of ['queries', 'keys'])
      l.ops.norm(heads, heads, { width: h.headDim, epsilon: h.epsilon });
    l.ops.scale('queries', h.queryFactor);
  }
  const position = h.sliding[n] ? { window: h.window } : ({ rope: false } as const);
  return attend(l, h, { qkNorm: l.isGguf, gates, ...position });
}

export const museGlimmer = defineFamily({
  architecture: 'muse-glimmer',
  classes: ['MuseGlimmerForConditionalGeneration'],
  lora: { applied: [...matrices.dense, 'attn_gate'], embedding: 'normalized' },
  hparams,
  hasZeroCenteredNorms: true,
  encoders: describeGlimmerEncoder,
  embed(l, h) {
    l.ops.norm(HIDDEN, embeddingRows(l, h, 'embedded'), { epsilon: h.epsilon });
    l.ops.leave(HIDDEN);
  },
  layer(l, h, n) {
    const add = (from: Register, source: string, name: string): void =>
      l.residual(l.norm(source, name, { from, epsilon: POST_EPSILON }));
    const x = l.norm('input_layernorm', 'attn_norm');
    add(gatedAttention(l, x, h, n), 'post_attention_layernorm', 'post_attention_norm');
    const y = l.norm('pre_feedforward_layernorm', 'ffn_norm');
    add(mlp(l, y, h.feedForward), 'post_feedforward_layernorm', 'post_ffw_norm');
  },
  head(l, h) {
    const input = (): Register => {
      // Unlike the other norms, this one is not zero-centered.
      const weight = l.tensor('model.norm.weight', 'output_norm.weight', [h.hidden]);
      l.ops.norm(NORMED, HIDDEN, { weight, epsilon: h.epsilon });
      return NORMED;
    };
    logits(l, h, { input, scale: h.logitScale, softcap: h.softcap });
  },
  vocabulary: withTokenIds({ eot: '<|eot|>' }, withRuleName('gpt-4o', 'llama4')),
});
