/** Nemotron-H to 3.5. A layer has a single branch: Mamba-2, attention without RoPE, or an ungated MLP or experts. */

import type { ConfigReader } from '../../checkpoint/config.ts';
import type { JsonObject } from '../../checkpoint/json.ts';
import type { Register } from '../forward.ts';
import { bool, f32, i32s, u32 } from '../key-values.ts';
import { attention } from '../kit/attention.ts';
import { epsilon, HEAD_DIM_MAX, headDim, llamaDecoder, sizes } from '../kit/decoder-hparams.ts';
import { defineFamily, type FamilyDefinition } from '../kit/define-family.ts';
import { logits } from '../kit/ends.ts';
import { experts, mlp, scoredRouter } from '../kit/feed-forward.ts';
import {
  derived,
  fixed,
  type Hparam,
  integer,
  LAYERS_MAX,
  refuse,
  type ValuesOf,
  WIDTH_MAX,
} from '../kit/hparams.ts';
import { BRANCH, type LayerBuilder } from '../kit/layer-builder.ts';
import {
  attendingLayers,
  blocksOf,
  hybridShape,
  kvHeadsByLayer,
  readKinds,
} from '../kit/layer-kinds.ts';
import { mamba, mambaHparams } from '../kit/mamba.ts';
import { matrices } from '../kit/matrices.ts';
import { layers, mtpLayers, textLayersOf, withMtpLayer } from '../kit/mtp-layer.ts';
import { type Rope, readBase } from '../kit/rope-config.ts';
import { expertGroups, routedExperts } from '../kit/scored-experts.ts';

type FeedForward = 'moe' | 'mlp';
type Kind = 'mamba' | 'attention' | FeedForward;
type Layers = { readonly kinds: readonly Kind[]; readonly mtpLayers: number };

const PATTERN = 'hybrid_override_pattern';
const LIST = 'layers_block_type';
const WIDTHS = 'feed_forward_length';
const letters: Readonly<Record<string, Kind>> = {
  M: 'mamba',
  '*': 'attention',
  E: 'moe',
  '-': 'mlp',
};
const words: Readonly<Record<string, Kind>> = {
  mamba: 'mamba',
  attention: 'attention',
  moe: 'moe',
  mlp: 'mlp',
  linear_attention: 'mamba',
  full_attention: 'attention',
};

/** For each layer of the GGUF; the MTP layer has both attention and experts. */
const layersOfKind = (h: Layers, wanted: Kind): boolean[] => [
  ...h.kinds.map((kind) => kind === wanted),
  ...new Array<boolean>(h.mtpLayers).fill(true),
];

const kindsKey = (config: ConfigReader): string => (config.has(LIST) ? LIST : PATTERN);

function readLayers(config: ConfigReader): Kind[] {
  if (config.has(LIST)) return readKinds(config, words, { key: LIST });
  const pattern = config.string(PATTERN);
  if (pattern === '' || pattern.length > LAYERS_MAX)
    config.wrong(PATTERN, `it must name 1 to ${LAYERS_MAX} layers`);
  return [...pattern].map(
    (letter) => letters[letter] ?? refuse(config, PATTERN, 'supported: M, *, E and -'),
  );
}

function isDense(config: JsonObject): boolean {
  const list = config[LIST];
  return Array.isArray(list) ? list.includes('mlp') : String(config[PATTERN]).includes('-');
}

function layerKinds<H>(
  feedForward: FeedForward,
  widthOf: (h: H) => number,
): Hparam<Kind[], H & Layers> {
  return {
    read: (config) => {
      const kinds = readLayers(config);
      if (!kinds.includes('moe') || !kinds.includes('mlp')) return kinds;
      return refuse(config, kindsKey(config), 'llama.cpp runs either MLPs or experts, not both');
    },
    write: (_, h) => [
      i32s(
        WIDTHS,
        layersOfKind(h, feedForward).map((has) => (has ? widthOf(h) : 0)),
      ),
    ],
    readBack: (facts) => {
      const widths = facts.numbers(WIDTHS, blocksOf(facts));
      const kindOf = (attends: boolean, n: number): Kind => {
        if (widths[n] !== 0) return feedForward;
        return attends ? 'attention' : 'mamba';
      };
      return { [LIST]: attendingLayers(facts).map(kindOf).slice(0, textLayersOf(facts)) };
    },
  };
}

const attends: Hparam<boolean[], Layers> = {
  read: (config, h) => {
    if (h.kinds.includes('attention')) return layersOfKind(h, 'attention');
    return refuse(config, kindsKey(config), 'llama.cpp needs a layer with attention');
  },
};

const innerSize: Hparam<number, { readonly mambaHeads: number }> = {
  read: (config, h) =>
    h.mambaHeads * config.integer('mamba_head_dim', { min: 1, max: HEAD_DIM_MAX }),
  write: (size) => [u32('ssm.inner_size', size)],
  readBack: (facts) => ({
    mamba_head_dim: facts.number('ssm.inner_size') / facts.number('ssm.time_step_rank'),
  }),
};

/** The width in which the routed experts work; 0 means that of the hidden state. */
const latentWidth: Hparam<number> = {
  ...integer('moe_latent_size', 'moe_latent_size', {
    min: 0,
    max: WIDTH_MAX,
    default: 0,
    ggufDefault: 0,
  }),
  write: (width) => (width === 0 ? [] : [u32('moe_latent_size', width)]),
};

/** No layer rotates, but llama.cpp's converter writes these keys. */
const unusedRope: Hparam<Rope, Readonly<Record<'hidden' | 'heads', number>>> = {
  read: (config) => ({ base: readBase(config) }),
  write: ({ base }, h) => [
    f32('rope.freq_base', base),
    u32('rope.dimension_count', Math.floor(h.hidden / h.heads)),
    bool('rope.scaling.finetuned', false),
  ],
};

const normEpsilon: Hparam<number> = {
  ...epsilon(1e-5, 'layer_norm_epsilon'),
  write: (value) =>
    ['rms_epsilon', 'epsilon'].map((end) => f32(`attention.layer_norm_${end}`, value)),
};

const { feedForward: _unused, ...others } = sizes;
const noBias = 'llama.cpp has no such bias';

const mixers = {
  mtpLayers,
  epsilon: normEpsilon,
  rope: unusedRope,
  kvHeads: kvHeadsByLayer,
  // transformers 5 saves no num_hidden_layers.
  layers: { write: layers.write, read: (_: unknown, h: Layers) => h.kinds.length },
  attends,
  context: derived('context_length', () => 2 ** 20),
  headDim: headDim({ default: 128 }),
  vocabularyKey: llamaDecoder.vocabularyKey,
  ...mambaHparams({
    ...{ heads: 'mamba_num_heads', groups: 'n_groups', stateSize: 'ssm_state_size' },
    ...{ taps: 'conv_kernel', convolutionBias: 'use_conv_bias' },
  }),
  innerSize,
  activation: fixed('mlp_hidden_act', 'relu2', 'it must be relu2'),
  mambaActivation: fixed('mamba_hidden_act', 'silu', 'it must be silu'),
  fullAttention: fixed('sliding_window', 0, 'llama.cpp uses full attention in every layer'),
  mambaBias: fixed('use_bias', false, noBias),
  mlpBias: fixed('mlp_bias', false, noBias),
};

const mlpWidth: Hparam<number> = {
  read: sizes.feedForward.read,
  readBack: (facts) => ({ intermediate_size: Math.max(...facts.numbers(WIDTHS, blocksOf(facts))) }),
};

const dense = {
  ...others,
  kinds: layerKinds('mlp', (h: { readonly mlpWidth: number }) => h.mlpWidth),
  ...mixers,
  mtpLayers: { read: () => 0 },
  mlpWidth,
};
type Dense = ValuesOf<typeof dense>;
type Shared = Omit<Dense, 'mlpWidth'>;

const sparse = {
  ...others,
  kinds: layerKinds('moe', (h: { readonly expertWidth: number }) => h.expertWidth),
  ...mixers,
  ...routedExperts(1),
  groups: expertGroups([1, 1]),
  sharedWidth: integer('moe_shared_expert_intermediate_size', 'expert_shared_feed_forward_length'),
  latentWidth,
};
type Sparse = ValuesOf<typeof sparse>;

const projection = (part: string) => ({
  all: `mixer.experts.${part}_proj`,
  each: `mixer.experts.{E}.${part}_proj.weight`,
});
const names = { up: projection('up'), down: projection('down') };

/** @param keepF32 of the router */
function mixture(l: LayerBuilder, x: Register, h: Sparse, keepF32 = true): Register {
  const [groups, groupsUsed] = h.groups;
  const router = { source: 'mixer.gate', bias: 'mixer.gate.e_score_correction_bias', keepF32 };
  const routing = scoredRouter(
    l,
    x,
    { ...h, expertGroups: groups, expertGroupsUsed: groupsUsed },
    router,
  );
  const route = (from: Register, into: Register): Register =>
    experts(l, from, routing, h, h.expertWidth, { names, activation: 'relu2', into });
  if (h.latentWidth === 0) route(x, BRANCH);
  else {
    const latent = l.linear(x, 'mixer.fc1_latent_proj', 'ffn_latent_down', {
      into: 'latent',
      rows: h.latentWidth,
    });
    l.linear(route(latent, 'routed'), 'mixer.fc2_latent_proj', 'ffn_latent_up', {
      into: BRANCH,
      rows: h.hidden,
    });
  }
  const shared = { source: 'mixer.shared_experts', suffix: '_shexp', into: 'shared' };
  l.ops.add(BRANCH, BRANCH, mlp(l, x, h.sharedWidth, { ...shared, activation: 'relu2' }));
  return BRANCH;
}

function selfAttention(l: LayerBuilder, x: Register, h: Shared): Register {
  return attention(l, x, h, {
    interleaved: true,
    rope: false,
    bias: false,
    names: { module: 'mixer' },
  });
}

function common<H extends Shared>(feedForward: (l: LayerBuilder, x: Register, h: H) => Register) {
  return {
    classes: ['NemotronHForCausalLM'],
    layer(l, h, n) {
      const x = l.norm('norm', 'attn_norm');
      if (h.kinds[n] === 'mamba') l.residual(mamba(l, x, h, 'mixer'));
      else l.residual(h.attends[n] ? selfAttention(l, x, h) : feedForward(l, x, h));
    },
    head: (l, h) => logits(l, h, { input: () => l.norm('model.norm_f', 'output_norm') }),
    shape: hybridShape,
  } satisfies Partial<FamilyDefinition<H>>;
}

export const nemotronH = defineFamily<Dense>({
  architecture: 'nemotron_h',
  accepts: isDense,
  lora: {
    applied: [...matrices.ends, ...matrices.attention, ...matrices.mamba, 'ffn_up', 'ffn_down'],
  },
  hparams: dense,
  ...common<Dense>((l, x, h) => mlp(l, x, h.mlpWidth, { source: 'mixer', activation: 'relu2' })),
});

export const nemotronHMoe = defineFamily<Sparse>({
  architecture: 'nemotron_h_moe',
  accepts: (config) => !isDense(config),
  savedAs: { spellings: { fc1: 'up_proj', fc2: 'down_proj' } },
  lora: {
    applied: [
      ...matrices.ends,
      ...matrices.attention,
      ...matrices.mamba,
      'ffn_gate_inp',
      'ffn_up_exps',
      'ffn_down_exps',
      'ffn_up_shexp',
      'ffn_down_shexp',
    ],
  },
  hparams: sparse,
  ...common<Sparse>(mixture),
  // Two layers of the checkpoint are one of the GGUF.
  mtp(builderAt, h) {
    if (h.mtpLayers === 0) return;
    const at = (layer: number, part = '') =>
      builderAt({ source: `mtp.layers.${layer}.`, name: `blk.${h.layers}.${part}` });
    const [first, second, inputs] = [at(0), at(1), at(0, 'nextn.')];
    selfAttention(first, first.norm('norm', 'attn_norm'), h);
    mixture(second, second.norm('norm', 'post_attention_norm'), h, false);
    inputs.tensor('eh_proj.weight', 'eh_proj.weight', [h.hidden, 2 * h.hidden]);
    for (const name of ['enorm', 'hnorm']) inputs.normWeight(name, name, h.hidden);
    at(1, 'nextn.').normWeight('final_layernorm', 'shared_head_norm', h.hidden);
  },
  leaveOut: withMtpLayer.leaveOut,
});
