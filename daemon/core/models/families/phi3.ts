/** Phi-3, Phi-3.5 and Phi-4: a Llama with fused projections, and LongRoPE in the models with a long context. */

import type { ConfigReader } from '../../checkpoint/config.ts';
import type { JsonObject } from '../../checkpoint/json.ts';
import { ln } from '../forward/rope-angles.ts';
import type { GgufMetadata } from '../gguf-facts.ts';
import { f32, u32 } from '../key-values.ts';
import { attend } from '../kit/attention.ts';
import { type Decoder, decoder, epsilon, headDim } from '../kit/decoder-hparams.ts';
import { defineFamily } from '../kit/define-family.ts';
import { CONTEXT_MAX, type Hparam, integer, refuse } from '../kit/hparams.ts';
import { BRANCH } from '../kit/layer-builder.ts';
import { matrices } from '../kit/matrices.ts';
import { holderOf, type Rope, readBase, readRotated, ropeType } from '../kit/rope-config.ts';
import { generated } from '../kit/rope-hparams.ts';

const ORIGINAL = 'original_max_position_embeddings';

/** `factors` are the short ones: llama.cpp takes the long ones only if its context exceeds the original length. */
interface LongRope extends Rope {
  readonly original: number;
  readonly long?: Float32Array;
}

function readLongRope(config: ConfigReader, h: Pick<Decoder, 'headDim' | 'context'>): LongRope {
  const width = readRotated(config, h.headDim, 1);
  const lengths = { min: 2, max: CONTEXT_MAX, default: 4096 };
  const original = holderOf(config, ORIGINAL).integer(ORIGINAL, lengths);
  const plain = { width, base: readBase(config), original };
  const type = ropeType(config);
  if (type === 'default') return plain;
  if (type !== 'longrope' && type !== 'su') {
    refuse(config, 'rope_type', 'this family supports default and longrope');
  }
  const range = { length: (width ?? h.headDim) / 2, min: 1e-3, max: 1e6 };
  const list = (name: string) => Float32Array.from(holderOf(config, name).numbers(name, range));
  const scaling = holderOf(config, 'short_factor');
  const stretch = scaling.number('factor', { min: 1e-6, default: h.context / original });
  const usual = stretch > 1 ? Math.sqrt(1 + ln(stretch) / ln(original)) : 1;
  const magnitude = scaling.number('attention_factor', { min: 1e-3, max: 1e3, default: usual });
  const [factors, long] = [list('short_factor'), list('long_factor')];
  return { ...plain, factors, long, magnitude: Math.fround(magnitude) };
}

const rope: Hparam<LongRope, Pick<Decoder, 'headDim' | 'context'>> = {
  read: readLongRope,
  write: ({ base, original, magnitude, width }, h) => [
    ...(magnitude === undefined ? [] : [f32('rope.scaling.attn_factor', magnitude)]),
    u32('rope.scaling.original_context_length', original),
    f32('rope.freq_base', base),
    u32('rope.dimension_count', width ?? h.headDim),
  ],
  tensors: ({ long, factors }) =>
    Object.entries({ long, short: factors }).flatMap(([kind, values]) =>
      values === undefined ? [] : [generated(`rope_factors_${kind}.weight`, values)],
    ),
  readBack: (facts) => ({
    rope_theta: facts.number('rope.freq_base', 10_000),
    partial_rotary_factor: facts.number('rope.dimension_count', facts.headDim) / facts.headDim,
    rope_scaling: scalingOf(facts),
  }),
};

function scalingOf(facts: GgufMetadata): JsonObject {
  const { factors } = facts;
  const type = facts.text('rope.scaling.type') ?? 'none';
  const rope_type = type === 'none' ? (factors ? 'longrope' : 'default') : type;
  if (factors === undefined) return { rope_type };
  const attention_factor = facts.number('rope.scaling.attn_factor', 1);
  // The forward pass never uses the long ones.
  return { rope_type, short_factor: factors, long_factor: factors, attention_factor };
}

const none = { min: 0, max: CONTEXT_MAX, default: 0, ggufDefault: 0 };

export const phi3 = defineFamily({
  architecture: 'phi3',
  classes: ['Phi3ForCausalLM'],
  ropeSettings: [ORIGINAL, 'long_factor', 'short_factor', 'factor', 'attention_factor'],
  ropeTensors: ['rope_factors_short.weight', 'rope_factors_long.weight'],
  lora: { applied: [...matrices.ends, 'attn_qkv', 'attn_output', 'ffn_up', 'ffn_down'] },
  hparams: {
    ...decoder,
    headDim: headDim({ isImplicit: true }),
    epsilon: epsilon(1e-5),
    rope,
    // llama.cpp ignores it, and so does the forward pass.
    window: integer('sliding_window', 'attention.sliding_window', none),
  },
  layer(l, h) {
    const x = l.norm('input_layernorm', 'attn_norm');
    const [queries, keys] = [h.heads * h.headDim, h.kvHeads * h.headDim];
    l.linear(x, 'self_attn.qkv_proj', 'attn_qkv', { into: 'qkv', rows: queries + 2 * keys });
    l.ops.split('qkv', { queries, keys, values: keys });
    l.residual(attend(l, h));

    const y = l.norm('post_attention_layernorm', 'ffn_norm');
    l.linear(y, 'mlp.gate_up_proj', 'ffn_up', { into: 'gate and up', rows: 2 * h.feedForward });
    l.ops.split('gate and up', { gate: h.feedForward, up: h.feedForward });
    l.ops.gate('gate', 'gate', 'up', 'silu');
    l.residual(l.linear('gate', 'mlp.down_proj', 'ffn_down', { into: BRANCH, rows: h.hidden }));
  },
});
