/**
 * Granite 4.0: Granite 3 with Mamba-2 in most layers, and an MLP beside its experts or in their place.
 *
 * One class has three architectures: without Mamba-2 layers, llama.cpp runs it as a Granite 3.
 */

import type { JsonObject } from '../../checkpoint/json.ts';
import type { Register } from '../forward.ts';
import type { GgufMetadata } from '../gguf-facts.ts';
import { bool, u32 } from '../key-values.ts';
import { attention } from '../kit/attention.ts';
import { expertCounts, sizes } from '../kit/decoder-hparams.ts';
import { defineFamily } from '../kit/define-family.ts';
import { mlp, moe } from '../kit/feed-forward.ts';
import { type Hparam, hasTensor, integer, refuse, type ValuesOf } from '../kit/hparams.ts';
import type { LayerBuilder } from '../kit/layer-builder.ts';
import {
  attendingLayers,
  type Hybrid,
  hybridShape,
  kvHeadsByLayer,
  readKinds,
} from '../kit/layer-kinds.ts';
import { mamba, mambaHparams } from '../kit/mamba.ts';
import { matrices } from '../kit/matrices.ts';
import { rope } from '../kit/rope-hparams.ts';
import {
  graniteEnds,
  graniteExpertNames,
  graniteExpertSpellings,
  graniteHparams,
} from './granite.ts';

/** The last two are what transformers 5 saves. */
const ATTENDS: Readonly<Record<string, boolean>> = {
  ...{ mamba: false, attention: true },
  ...{ linear_attention: false, full_attention: true },
};

const attends: Hparam<boolean[], { readonly layers: number }> = {
  read: (config, { layers }) => readKinds(config, ATTENDS, { layers }),
  readBack: (facts) => ({
    layer_types: attendingLayers(facts).map((has) => (has ? 'attention' : 'mamba')),
  }),
};

const context: Hparam<number, Hybrid> = {
  ...sizes.context,
  read: (config, h, checkpoint) =>
    h.attends.includes(false) ? 2 ** 20 : sizes.context.read(config, h, checkpoint),
};

/** Despite its name, this key tells llama.cpp whether to apply RoPE. */
const ROTATES = 'rope.scaling.finetuned';

const rotates: Hparam<boolean, Hybrid & { readonly experts: number }> = {
  read: (config, h) => {
    const name = 'position_embedding_type';
    if (config.string(name, { default: 'nope' }) === 'rope') return true;
    if (h.experts === 0 || h.attends.includes(false)) return false;
    return refuse(
      config,
      name,
      'llama.cpp applies RoPE in a Granite with experts and without Mamba-2',
    );
  },
  write: (isSet) => [bool(ROTATES, isSet)],
  readBack: (facts) => ({ position_embedding_type: facts.flag(ROTATES, true) ? 'rope' : 'nope' }),
};

const innerSize: Hparam<number, Hybrid & Readonly<Record<'hidden' | 'mambaHeads', number>>> = {
  read: (config, h) => {
    const size = h.hidden * config.integer('mamba_expand', { min: 1, max: 16, default: 2 });
    if (size !== 2 * h.hidden && h.attends.includes(false))
      refuse(config, 'mamba_expand', 'llama.cpp supports only 2');
    if (size % h.mambaHeads === 0) return size;
    return config.wrong('mamba_n_heads', `${size} channels are not divisible by ${h.mambaHeads}`);
  },
  write: (size) => [u32('ssm.inner_size', size)],
  readBack: (facts) => ({
    mamba_expand: facts.number('ssm.inner_size') / facts.number('embedding_length'),
  }),
};

type Widths = Readonly<Record<'experts' | 'sharedWidth', number>>;

/** Of each expert; without experts, llama.cpp takes it for the width of the MLP. */
const feedForward: Hparam<number, Widths> = {
  ...sizes.feedForward,
  read: (config, h, checkpoint) =>
    h.experts === 0 && !checkpoint.isGguf
      ? h.sharedWidth
      : sizes.feedForward.read(config, h, checkpoint),
};

const hparams = {
  ...graniteHparams,
  ...{ attends, context, rotates, feedForward, kvHeads: kvHeadsByLayer },
  rope: rope({ lacksFactors: true }),
  ...expertCounts('num_local_experts', 'num_experts_per_tok', 0),
  sharedWidth: integer('shared_intermediate_size', 'expert_shared_feed_forward_length'),
  ...mambaHparams({
    ...{ heads: 'mamba_n_heads', groups: 'mamba_n_groups', stateSize: 'mamba_d_state' },
    ...{ taps: 'mamba_d_conv', convolutionBias: 'mamba_conv_bias' },
  }),
  innerSize,
  // As MLX saves it.
  isMlpSplit: hasTensor('shared_mlp.gate_proj.weight'),
};
type Granite4 = ValuesOf<typeof hparams>;

function mixture(l: LayerBuilder, x: Register, h: Granite4): Register {
  const parts = { gateUp: h.isMlpSplit ? undefined : 'input_linear', down: 'output_linear' };
  if (h.experts === 0) return mlp(l, x, h.feedForward, { source: 'shared_mlp', parts });
  const routed = moe(l, x, h, h.feedForward, graniteExpertNames);
  const shared = { source: 'shared_mlp', parts, suffix: '_shexp', into: 'shared' };
  l.ops.add(routed, routed, mlp(l, x, h.sharedWidth, shared));
  return routed;
}

function layer(l: LayerBuilder, h: Granite4, n: number): void {
  const x = l.norm('input_layernorm', 'attn_norm');
  const options = {
    interleaved: true,
    scale: h.attentionScale,
    rope: h.rotates && h.rope,
    outputBias: 'optional',
  } as const;
  l.residual(h.attends[n] ? attention(l, x, h, options) : mamba(l, x, h, 'mamba'), h.residualScale);
  l.residual(mixture(l, l.norm('post_attention_layernorm', 'ffn_norm'), h), h.residualScale);
}

function architectureOf({ layer_types: kinds, num_local_experts: experts }: JsonObject): string {
  const isPlain = Array.isArray(kinds) && kinds.every((kind) => ATTENDS[String(kind)] === true);
  if (!isPlain) return 'granitehybrid';
  return experts === 0 ? 'granite' : 'granitemoe';
}

/** Those of Granite 3 and 4.1 have no keys of Mamba-2. */
const isGranite4Gguf = (facts: GgufMetadata): boolean => facts.number('ssm.state_size', 0) > 0;

const appliedByArchitecture = {
  granitehybrid: [
    ...matrices.dense,
    ...matrices.experts,
    ...matrices.sharedExpert,
    ...matrices.mamba,
  ],
  granite: matrices.dense,
  granitemoe: matrices.sparse,
};

export const granite4 = Object.entries(appliedByArchitecture).map(([architecture, applied]) =>
  defineFamily<Granite4>({
    architecture,
    classes: ['GraniteMoeHybridForCausalLM'],
    lora: {
      applied,
      fused: {
        name: 'shared_mlp.input_linear',
        halves: ['shared_mlp.gate_proj', 'shared_mlp.up_proj'],
      },
    },
    savedAs: {
      spellings: {
        ...graniteExpertSpellings,
        mlp: 'shared_mlp',
        'shared_mlp.down_proj': 'shared_mlp.output_linear',
      },
    },
    accepts: (config) => architectureOf(config) === architecture,
    claims: architecture === 'granitehybrid' ? undefined : isGranite4Gguf,
    hparams,
    ...graniteEnds,
    layer,
    shape: hybridShape,
  }),
);
