/** The hyperparameters of Inkling 2, whose sliding and full layers have heads of different sizes. */

import type { ConfigReader } from '../../checkpoint/config.ts';
import type { Loop } from '../forward/visits.ts';
import type { GgufMetadata } from '../gguf-facts.ts';
import { bool, bools, i32s, u32 } from '../key-values.ts';
import {
  expertCounts,
  HEAD_DIM_MAX,
  HEADS_MAX,
  readKvHeads,
  sizes,
} from '../kit/decoder-hparams.ts';
import {
  CONTEXT_MAX,
  derived,
  factor,
  fixed,
  type Hparam,
  hasTensor,
  integer,
  LAYERS_MAX,
  refuse,
  type ValuesOf,
  WIDTH_MAX,
} from '../kit/hparams.ts';

// The limits of the kernels. The published model has 4 taps, 16 numbers and 5 states.
const TAPS_MAX = 8;
const RELATIVE_MAX = 64;
const STATES_MAX = 64;
const PATTERN = 'attention.sliding_window_pattern';

interface Layers {
  readonly layers: number;
}

const readPattern = (facts: GgufMetadata): readonly boolean[] =>
  facts.flags(PATTERN, facts.number('block_count'));

const isSliding: Hparam<boolean[], Layers> = {
  read: (config, { layers }) => {
    const listed = config.integers('local_layer_ids', {
      min: 0,
      max: layers - 1,
      lengthMax: layers,
    });
    return Array.from({ length: layers }, (_, n) => listed.includes(n));
  },
  write: (pattern) => [bools(PATTERN, pattern)],
  readBack: (facts) => ({
    local_layer_ids: readPattern(facts).flatMap((slides, n) => (slides ? n : [])),
  }),
};

export interface Heads {
  readonly heads: number;
  readonly kvHeads: number;
  readonly headDim: number;
}

function readHeads(config: ConfigReader, prefix: string): Heads {
  const heads = config.integer(`${prefix}num_attention_heads`, { min: 1, max: HEADS_MAX });
  const kvHeads = readKvHeads(config, `${prefix}num_key_value_heads`, heads);
  const headDim = config.integer(`${prefix}head_dim`, { min: 1, max: HEAD_DIM_MAX });
  return { heads, kvHeads, headDim };
}

const attention: Hparam<Record<'full' | 'sliding', Heads>, { readonly isSliding: boolean[] }> = {
  read: (config) => ({ full: readHeads(config, ''), sliding: readHeads(config, 'swa_') }),
  write: ({ full, sliding }, h) => {
    const byLayer = (name: keyof Heads): number[] =>
      h.isSliding.map((slides) => (slides ? sliding : full)[name]);
    return [
      i32s('attention.head_count', byLayer('heads')),
      i32s('attention.head_count_kv', byLayer('kvHeads')),
      ...['key', 'value'].map((name) => u32(`attention.${name}_length`, full.headDim)),
      ...['key', 'value'].map((name) => u32(`attention.${name}_length_swa`, sliding.headDim)),
    ];
  },
  readBack: (facts) => {
    const pattern = readPattern(facts);
    const ofKind = (key: string, slides: boolean): number =>
      facts.numbers(key, pattern.length)[Math.max(0, pattern.indexOf(slides))] ?? 0;
    return {
      num_attention_heads: ofKind('attention.head_count', false),
      num_key_value_heads: ofKind('attention.head_count_kv', false),
      head_dim: facts.number('attention.key_length'),
      swa_num_attention_heads: ofKind('attention.head_count', true),
      swa_num_key_value_heads: ofKind('attention.head_count_kv', true),
      swa_head_dim: facts.number('attention.key_length_swa'),
    };
  },
};

/** Of layer 0, which the type rules ask for. */
function ofFirstLayer(
  name: keyof Heads,
): Hparam<number, ValuesOf<{ attention: typeof attention; isSliding: typeof isSliding }>> {
  return { read: (_, h) => h.attention[h.isSliding[0] ? 'sliding' : 'full'][name] };
}

const BLOCK_LAYERS = 'n_layers_per_attn_res_block';

const blockLayers: Hparam<number, Layers> = {
  ...integer(BLOCK_LAYERS, 'attn_res.block_size'),
  read: (config, { layers }) =>
    config.integer(BLOCK_LAYERS, { min: Math.ceil(layers / (STATES_MAX - 1)), max: LAYERS_MAX }),
};

const loop: Hparam<Loop & { readonly rank: number }, Layers & { readonly blockLayers: number }> = {
  read: (root, h) => {
    const config = root.object('loop_config');
    const start = config.integer('core_start', { min: 1, max: h.layers - 1 });
    const end = config.integer('core_end', { min: start + 1, max: h.layers });
    const passesMax = Math.max(2, Math.floor(LAYERS_MAX / (end - start)));
    const passes = config.integer('num_passes', { min: 2, max: passesMax });
    if (start % h.blockLayers !== 0 || end % h.blockLayers !== 0) {
      refuse(
        root,
        'loop_config',
        `the loop must consist of whole blocks of ${h.blockLayers} layers`,
      );
    }
    if (config.boolean('is_varloop', { default: false })) {
      refuse(root, 'loop_config.is_varloop', 'the number of passes must be fixed');
    }
    return { start, end, passes, rank: config.integer('gate_rank', { min: 1, max: WIDTH_MAX }) };
  },
  write: ({ start, end, passes, rank }) => [
    u32('loop.start', start),
    u32('loop.end', end),
    u32('loop.count', passes),
    u32('loop.gate_rank', rank),
    bool('loop.varying', false),
  ],
  readBack: (facts) => ({
    loop_config: {
      core_start: facts.number('loop.start'),
      core_end: facts.number('loop.end'),
      num_passes: facts.number('loop.count'),
      gate_rank: facts.number('loop.gate_rank'),
      is_varloop: facts.flag('loop.varying', false),
    },
  }),
};

const tokens: Hparam<number, { readonly vocabulary: number }> = {
  ...integer('unpadded_vocab_size', 'vocab_size_unpadded'),
  read: (config, { vocabulary: max }) =>
    config.integer('unpadded_vocab_size', { min: 1, max, default: max }),
};

/** A positive f32. */
const positive = (name: string, key: string): Hparam<number> => factor(name, key, {});

const noBiases = 'a GGUF of this architecture has no biases in attention';

export const hparams = {
  layers: sizes.layers,
  context: integer('model_max_length', 'context_length', { max: CONTEXT_MAX }),
  hidden: sizes.hidden,
  feedForward: sizes.feedForward,
  epsilon: sizes.epsilon,
  tied: { read: () => false },
  vocabulary: sizes.vocabulary,
  vocabularyKey: derived('vocab_size', (h: { readonly vocabulary: number }) => h.vocabulary),
  tokens,
  ...expertCounts('n_routed_experts'),
  expertWidth: derived('expert_feed_forward_length', (h: { feedForward: number }) => h.feedForward),
  // The published rows of gate and up alternate; transformers holds them one after the other.
  hasExpertHalves: hasTensor('experts.gate_up_proj'),
  attention,
  heads: ofFirstLayer('heads'),
  kvHeads: ofFirstLayer('kvHeads'),
  rotated: derived('rope.dimension_count', () => 0),
  window: integer('sliding_window_size', 'attention.sliding_window'),
  isSliding,
  taps: integer('sconv_kernel_size', 'shortconv.l_cache', { min: 2, max: TAPS_MAX }),
  expertScale: positive('route_scale', 'expert_weights_scale'),
  gateCap: positive('mlp_gate_softcap', 'activation.situ_beta'),
  upCap: positive('mlp_up_softcap', 'activation.situ_linear_beta'),
  blockLayers,
  softcap: positive('final_logit_softcapping', 'final_logit_softcapping'),
  relativeWidth: integer('d_rel', 'attention.relative_length', { max: RELATIVE_MAX }),
  relativeExtent: integer('rel_extent', 'attention.relative_extent'),
  qkClip: positive('qk_l2_clip_threshold', 'attention.qk_clip'),
  relativeClip: positive('rel_l2_clip_threshold', 'attention.relative_clip'),
  logScaleFloor: integer('log_scaling_n_floor', 'attention.log_scale_floor', { max: CONTEXT_MAX }),
  logScaleAlpha: factor('log_scaling_alpha', 'attention.log_scale_alpha', { min: 0 }),
  loop,
  untied: fixed('tie_word_embeddings', false, 'the output matrix must be a tensor of its own'),
  queryBias: fixed('q_bias', false, noBiases),
  outputBias: fixed('o_bias', false, noBiases),
  shared: fixed('n_shared_experts', 0, 'a GGUF of this architecture has no shared experts'),
  routerBias: fixed('use_gate_bias', true, "a GGUF of this architecture needs the router's bias"),
  valueNorm: fixed('use_value_norm_no_gamma', true, 'values are always normalized'),
  stateNorm: fixed('attn_res_normalize_values', true, 'earlier states are always normalized'),
};

export type Inkling2 = ValuesOf<typeof hparams>;
