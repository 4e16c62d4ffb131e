/**
 * Qwen3.5, 3.6 and 3.8, dense and with experts; the text part.
 *
 * Most layers have linear attention; in the others RoPE applies to part of each head, and a gate follows.
 */

import type { ConfigReader } from '../../../checkpoint/config.ts';
import { describeQwenEncoder } from '../../encoders/qwen.ts';
import type { Register } from '../../forward.ts';
import { bools, u32 } from '../../key-values.ts';
import { attention } from '../../kit/attention.ts';
import { decoder, headDim, qwenExperts } from '../../kit/decoder-hparams.ts';
import { defineFamily, type FamilyDefinition } from '../../kit/define-family.ts';
import { mlp, moe } from '../../kit/feed-forward.ts';
import {
  allButEvery,
  fixed,
  type Hparam,
  integer,
  LAYERS_MAX,
  refuse,
  type ValuesOf,
  WIDTH_MAX,
} from '../../kit/hparams.ts';
import type { LayerBuilder } from '../../kit/layer-builder.ts';
import { linearAttention, linearHparams } from '../../kit/linear-attention.ts';
import { matrices } from '../../kit/matrices.ts';
import {
  type LayerCounts,
  layers,
  mtpLayers,
  textLayersOf,
  withMtpLayer,
} from '../../kit/mtp-layer.ts';
import { mropeSections, rope, rotated } from '../../kit/rope-hparams.ts';

/** Every fourth layer has full attention. */
const USUAL_INTERVAL = 4;
const LINEAR = 'linear_attention';
const FULL = 'full_attention';

interface LayerOptions {
  /** Of the layers with full attention. */
  readonly otherName?: string;
  /** Whether a GGUF has the interval of config.json. llama.cpp uses the list, so other files have the usual one. */
  readonly statesInterval?: boolean;
}

const intervalOf = (config: ConfigReader): number =>
  config.integer('full_attention_interval', { min: 1, max: WIDTH_MAX, default: USUAL_INTERVAL });

/** Whether each layer has linear attention. */
export function linearLayers({
  otherName,
  statesInterval,
}: LayerOptions = {}): Hparam<boolean[], LayerCounts> {
  return {
    read: (config, { layers: count }) => {
      if (!config.has('layer_types')) return allButEvery(intervalOf(config), count);
      const kinds = config.strings('layer_types', { lengthMin: count, lengthMax: count });
      if (kinds.some((kind) => ![LINEAR, FULL, otherName].includes(kind))) {
        refuse(config, 'layer_types', `supported: ${LINEAR} and ${FULL}`);
      }
      return kinds.map((kind) => kind === LINEAR);
    },
    write: (list, h, config) => [
      bools('attention.recurrent_layers', h.mtpLayers === 0 ? list : [...list, false]),
      u32('full_attention_interval', statesInterval ? intervalOf(config) : USUAL_INTERVAL),
    ],
    // Older files have no list.
    readBack: (facts) => ({
      layer_types: Array.from({ length: Math.min(textLayersOf(facts), LAYERS_MAX) }, (_, n) =>
        facts.has(`blk.${n}.ssm_a`) ? LINEAR : FULL,
      ),
    }),
  };
}

export const dense = {
  ...decoder,
  layers,
  headDim: headDim({ default: 256 }),
  rope: rope({ share: 0.25, lacksFactors: true }),
  sections: mropeSections([11, 11, 10]),
  gated: fixed('attn_output_gate', true, 'llama.cpp gates the output of every head'),
  mtpLayers,
  ...linearHparams,
  isLinear: linearLayers(),
  rotated,
};
type Dense = Omit<ValuesOf<typeof dense>, 'sections'>;

export const sparse = {
  ...qwenExperts(true),
  sharedWidth: integer('shared_expert_intermediate_size', 'expert_shared_feed_forward_length'),
  ...dense,
  // No layer has an MLP of this width.
  feedForward: { read: () => 0, readBack: decoder.feedForward.readBack },
};

export type Block<H> = (l: LayerBuilder, x: Register, h: H) => Register;

/** The fields that Qwen3-Next has too. */
export function hybridLayers<H extends Dense>(
  feedForward: Block<H>,
  linear: Block<H> = linearAttention,
) {
  const layer = (l: LayerBuilder, h: H, n: number): void => {
    const x = l.norm('input_layernorm', 'attn_norm');
    l.residual(h.isLinear[n] ? linear(l, x, h) : attention(l, x, h, { qkNorm: true, gated: true }));
    l.residual(feedForward(l, l.norm('post_attention_layernorm', 'post_attention_norm'), h));
  };
  return {
    hasZeroCenteredNorms: true,
    savedAs: { hasShiftedMlxNorms: true },
    layer,
    mtp(builderAt, h) {
      if (h.mtpLayers === 0) return;
      layer(builderAt({ source: 'mtp.layers.0.', name: `blk.${h.layers}.` }), h, h.layers);
      const l = builderAt({ source: 'mtp.', name: `blk.${h.layers}.nextn.` });
      l.tensor('fc.weight', 'eh_proj.weight', [h.hidden, 2 * h.hidden]);
      l.normWeight('pre_fc_norm_embedding', 'enorm', h.hidden);
      l.normWeight('pre_fc_norm_hidden', 'hnorm', h.hidden);
      l.normWeight('norm', 'shared_head_norm', h.hidden);
    },
    ...withMtpLayer,
  } satisfies Partial<FamilyDefinition<H>>;
}

export const qwen35 = defineFamily({
  architecture: 'qwen35',
  classes: ['Qwen3_5ForConditionalGeneration', 'Qwen3_5ForCausalLM'],
  lora: { applied: [...matrices.dense, ...matrices.linearAttention, 'ssm_alpha', 'ssm_beta'] },
  hparams: dense,
  encoders: describeQwenEncoder,
  ...hybridLayers<ValuesOf<typeof dense>>((l, x, h) => mlp(l, x, h.feedForward)),
});

export const qwen35Moe = defineFamily({
  architecture: 'qwen35moe',
  classes: ['Qwen3_5MoeForConditionalGeneration', 'Qwen3_5MoeForCausalLM'],
  lora: {
    applied: [
      ...matrices.sparse,
      ...matrices.sharedExpert,
      'ffn_gate_inp_shexp',
      ...matrices.linearAttention,
      'ssm_alpha',
      'ssm_beta',
    ],
    isGroupedByUnsloth: true,
  },
  hparams: sparse,
  encoders: describeQwenEncoder,
  ...hybridLayers<ValuesOf<typeof sparse>>(sharedMoe),
});

/** Routed experts, and a shared one behind a gate. */
export function sharedMoe(
  l: LayerBuilder,
  x: Register,
  h: Omit<ValuesOf<typeof sparse>, 'sections'>,
): Register {
  const routed = moe(l, x, h, h.expertWidth);
  const share = l.linear(x, 'mlp.shared_expert_gate', 'ffn_gate_inp_shexp', {
    ...{ into: 'share', rows: 1, keepF32: true },
    // llama.cpp's converter keeps this dimension of 1.
    convert: (tensor) => ({ ...tensor, shape: [h.hidden, 1] }),
  });
  const names = { source: 'mlp.shared_expert', suffix: '_shexp', into: 'shared' };
  l.ops.gate('gated shared', share, mlp(l, x, h.sharedWidth, names), 'sigmoid');
  l.ops.add(routed, routed, 'gated shared');
  return routed;
}
