/** Nemotron 3 and 3.5. A layer has a single branch: Mamba-2, attention without RoPE, or experts without a gate matrix. */

import type { Register } from '../forward.ts';
import { bool, f32, i32s, u32 } from '../key-values.ts';
import { attention } from '../kit/attention.ts';
import { epsilon, HEAD_DIM_MAX, headDim, llamaDecoder, sizes } from '../kit/decoder-hparams.ts';
import { defineFamily } from '../kit/define-family.ts';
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
import { layers, mtpLayers, textLayersOf, withMtpLayer } from '../kit/mtp-layer.ts';
import { type Rope, readBase } from '../kit/rope-config.ts';
import { expertGroups, routedExperts } from '../kit/scored-experts.ts';

type Kind = 'mamba' | 'attention' | 'moe';
type Layers = { readonly kinds: readonly Kind[]; readonly mtpLayers: number };

const PATTERN = 'hybrid_override_pattern';
const letters: Readonly<Record<string, Kind>> = { M: 'mamba', '*': 'attention', E: 'moe' };
const words: Readonly<Record<string, Kind>> = {
  ...{ mamba: 'mamba', attention: 'attention', moe: 'moe' },
  ...{ linear_attention: 'mamba', full_attention: 'attention' },
};

/** For each layer of the GGUF; the MTP layer has both attention and experts. */
const layersOfKind = (h: Layers, wanted: Kind): boolean[] => [
  ...h.kinds.map((kind) => kind === wanted),
  ...new Array<boolean>(h.mtpLayers).fill(true),
];

const kinds: Hparam<Kind[], Layers & { readonly expertWidth: number }> = {
  read: (config) => {
    if (config.has('layers_block_type'))
      return readKinds(config, words, { key: 'layers_block_type' });
    const pattern = config.string(PATTERN);
    if (pattern === '' || pattern.length > LAYERS_MAX)
      config.wrong(PATTERN, `it must name 1 to ${LAYERS_MAX} layers`);
    const why = 'supported: M, * and E; models with dense layers have another architecture';
    return [...pattern].map((letter) => letters[letter] ?? refuse(config, PATTERN, why));
  },
  write: (_, h) => [
    i32s(
      'feed_forward_length',
      layersOfKind(h, 'moe').map((has) => (has ? h.expertWidth : 0)),
    ),
  ],
  readBack: (facts) => {
    const widths = facts.numbers('feed_forward_length', blocksOf(facts));
    const kindOf = (attends: boolean, n: number): Kind => {
      if (widths[n] !== 0) return 'moe';
      return attends ? 'attention' : 'mamba';
    };
    return { layers_block_type: attendingLayers(facts).map(kindOf).slice(0, textLayersOf(facts)) };
  },
};

const attends: Hparam<boolean[], Layers> = {
  read: (config, h) => {
    if (h.kinds.includes('attention')) return layersOfKind(h, 'attention');
    const key = config.has('layers_block_type') ? 'layers_block_type' : PATTERN;
    return refuse(config, key, 'llama.cpp needs a layer with attention');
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

const hparams = {
  ...others,
  ...{ kinds, mtpLayers, epsilon: normEpsilon, rope: unusedRope, kvHeads: kvHeadsByLayer },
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
  ...routedExperts(1),
  groups: expertGroups([1, 1]),
  sharedWidth: integer('moe_shared_expert_intermediate_size', 'expert_shared_feed_forward_length'),
  latentWidth,
  activation: fixed('mlp_hidden_act', 'relu2', 'it must be relu2'),
  mambaActivation: fixed('mamba_hidden_act', 'silu', 'it must be silu'),
  fullAttention: fixed('sliding_window', 0, 'llama.cpp uses full attention in every layer'),
  mambaBias: fixed('use_bias', false, noBias),
  mlpBias: fixed('mlp_bias', false, noBias),
};
type Nemotron = ValuesOf<typeof hparams>;

const projection = (part: string) => ({
  all: `mixer.experts.${part}_proj`,
  each: `mixer.experts.{E}.${part}_proj.weight`,
});
const names = { up: projection('up'), down: projection('down') };

/** @param keepF32 of the router */
function mixture(l: LayerBuilder, x: Register, h: Nemotron, keepF32 = true): Register {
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

const branches: Readonly<Record<Kind, (l: LayerBuilder, x: Register, h: Nemotron) => Register>> = {
  mamba: (l, x, h) => mamba(l, x, h, 'mixer'),
  attention: (l, x, h) =>
    attention(l, x, h, { interleaved: true, rope: false, bias: false, names: { module: 'mixer' } }),
  moe: mixture,
};

export const nemotronH = defineFamily<Nemotron>({
  architecture: 'nemotron_h_moe',
  classes: ['NemotronHForCausalLM'],
  hparams,
  layer: (l, h, n) => l.residual(branches[h.kinds[n] ?? 'moe'](l, l.norm('norm', 'attn_norm'), h)),
  head: (l, h) => logits(l, h, { input: () => l.norm('model.norm_f', 'output_norm') }),
  // Two layers of the checkpoint are one of the GGUF.
  mtp(builderAt, h) {
    if (h.mtpLayers === 0) return;
    const at = (layer: number, part = '') =>
      builderAt({ source: `mtp.layers.${layer}.`, name: `blk.${h.layers}.${part}` });
    const [first, second, inputs] = [at(0), at(1), at(0, 'nextn.')];
    branches.attention(first, first.norm('norm', 'attn_norm'), h);
    mixture(second, second.norm('norm', 'post_attention_norm'), h, false);
    inputs.tensor('eh_proj.weight', 'eh_proj.weight', [h.hidden, 2 * h.hidden]);
    for (const name of ['enorm', 'hnorm']) inputs.normWeight(name, name, h.hidden);
    at(1, 'nextn.').normWeight('final_layernorm', 'shared_head_norm', h.hidden);
  },
  leaveOut: withMtpLayer.leaveOut,
  shape: hybridShape,
});
