/**
 * Gemma 4's hyperparameters, as rows (kit/hparams.ts). Sliding and full layers differ in most of them.
 *
 * The text model's values are in `text_config`, or at the root of text-only exports. Read next: gemma4.ts.
 */

import type { ConfigReader } from '../../checkpoint/config.ts';
import type { RopeTable } from '../forward.ts';
import type { GgufMetadata } from '../gguf-facts.ts';
import { bools, f32, i32s, u32 } from '../key-values.ts';
import {
  expertCounts,
  gemmaTied,
  HEAD_DIM_MAX,
  HEADS_MAX,
  readHeadDim,
  readKvHeads,
  sizes,
} from '../kit/decoder-hparams.ts';
import {
  allButEvery,
  CONTEXT_MAX,
  fixed,
  float,
  type Hparam,
  integer,
  LAYERS_MAX,
  refuse,
  type ValuesOf,
  WIDTH_MAX,
} from '../kit/hparams.ts';
import { generated } from '../kit/rope-hparams.ts';

const SLIDING = 'sliding_attention';
const FULL = 'full_attention';
const PATTERN = 'attention.sliding_window_pattern';
/** The frequency divisor for pairs that full attention does not rotate: it makes the angle 0. */
const NO_ROPE = 1e30;

/** What the rows below need of each other. */
interface Others extends ValuesOf<Pick<typeof sizes, 'layers' | 'heads' | 'kvHeads'>> {
  readonly sliding: readonly boolean[];
  readonly sharedLayers: number;
  readonly fullLayers: FullLayers;
  readonly headDim: number;
  readonly fullHeadDim: number;
}

const patternOf = (facts: GgufMetadata) => facts.flags(PATTERN, facts.number('block_count'));
const perLayerOf = (facts: GgufMetadata, key: string) =>
  facts.numbers(key, facts.number('block_count'));

/** True where a layer uses sliding-window attention. Default: every sixth and the last are full. */
const sliding: Hparam<readonly boolean[], Others> = {
  read: (config, { layers }) => {
    const usual = allButEvery(6, layers).with(-1, false);
    const types = config.strings('layer_types', {
      ...{ lengthMin: layers, lengthMax: layers },
      default: usual.map((slides) => (slides ? SLIDING : FULL)),
    });
    const place = types.findIndex((type) => type !== FULL && type !== SLIDING);
    if (place >= 0) config.wrong(`layer_types[${place}]`, `it must be ${SLIDING} or ${FULL}`);
    if (types.at(-1) !== FULL) config.wrong('layer_types', `the last layer must be ${FULL}`);
    return types.map((type) => type === SLIDING);
  },
  write: (pattern) => [bools(PATTERN, pattern)],
  readBack: (facts) => ({ layer_types: patternOf(facts).map((each) => (each ? SLIDING : FULL)) }),
};

/**
 * The last layers, which take K and V of the last earlier layer of their kind that has its own. llama.cpp looks
 * for them at fixed positions, the last layer before the sharing ones (full) and the one before that (sliding),
 * so other orders would be computed wrongly.
 */
const sharedLayers: Hparam<number, Others> = {
  ...integer('num_kv_shared_layers', 'attention.shared_kv_layers', { ggufDefault: 0 }),
  read: (config, h) => {
    const count = config.integer('num_kv_shared_layers', { min: 0, max: h.layers - 1, default: 0 });
    const own = h.sliding.slice(0, h.layers - count);
    const misplaced =
      (h.sliding.indexOf(false, own.length) >= 0 && own.at(-1) !== false) ||
      (h.sliding.indexOf(true, own.length) >= 0 && own.lastIndexOf(true) !== own.length - 2);
    if (count === 0 || !misplaced) return count;
    const why =
      'the last layers with their own K and V are not one sliding and then one full layer';
    return refuse(config, 'num_kv_shared_layers', why);
  },
};

interface FullLayers {
  readonly headDim?: number;
  readonly kvHeads?: number;
}

/** As transformers 5.15 and later writes them: one object per layer, keyed by its number, maybe with a leading zero. */
const fullLayers: Hparam<FullLayers, Others> = {
  read: (config, h) => {
    const key = 'per_layer_config';
    if (!config.has(key)) return {};
    const layers = config.object(key);
    const found = h.sliding.map((): FullLayers => ({}));
    for (const name of layers.keys()) {
      const layer = /^\d{1,4}$/.test(name) ? Number(name) : Number.NaN;
      if (found[layer] === undefined) layers.wrong(name, `there are ${h.layers} layers`);
      found[layer] = readFullLayer(layers.object(name));
    }
    const full = found[h.sliding.indexOf(false)] ?? {};
    const isUneven = found.some((layer, n) => {
      const wanted = h.sliding[n] ? {} : full;
      return layer.headDim !== wanted.headDim || layer.kvHeads !== wanted.kvHeads;
    });
    if (isUneven) refuse(config, key, 'head sizes that differ within one kind of layer');
    const { kvHeads = h.kvHeads, headDim = 512 } = full;
    if (h.heads % kvHeads === 0 && headDim % 2 === 0) return full;
    const why = `${kvHeads} heads of ${headDim} do not fit ${h.heads} query heads in pairs`;
    return config.wrong(key, why);
  },
};

function readFullLayer(layer: ConfigReader): FullLayers {
  const known = ['head_dim', 'num_key_value_heads'];
  const unknown = layer.keys().find((key) => !known.includes(key));
  if (unknown !== undefined) layer.wrong(unknown, `supported: ${known.join(', ')}`);
  const stated = (name: string, min: number, max: number): number | undefined =>
    layer.has(name) ? layer.integer(name, { min, max }) : undefined;
  return {
    headDim: stated('head_dim', 2, HEAD_DIM_MAX),
    kvHeads: stated('num_key_value_heads', 1, HEADS_MAX),
  };
}

/** Of sliding layers. */
const kvHeads: Hparam<number, Others> = {
  read: (config, h) => readKvHeads(config, 'num_key_value_heads', h.heads),
};

const GLOBAL_HEADS = 'num_global_key_value_heads';
const KV_HEADS = 'attention.head_count_kv';

const layerKvHeads: Hparam<number[], Others> = {
  read: (config, h) => {
    const full = h.fullLayers.kvHeads ?? readKvHeads(config, GLOBAL_HEADS, h.heads, h.kvHeads);
    return h.sliding.map((slides) => (slides ? h.kvHeads : full));
  },
  // A list if full layers have their own number, even if it is the same one.
  write: (counts, h, config) => [
    h.fullLayers.kvHeads !== undefined || config.has(GLOBAL_HEADS)
      ? i32s(KV_HEADS, counts)
      : u32(KV_HEADS, h.kvHeads),
  ],
  readBack: (facts) => {
    const [counts, pattern] = [perLayerOf(facts, KV_HEADS), patternOf(facts)];
    const full = counts[pattern.indexOf(false)] ?? 1;
    return { num_key_value_heads: counts[pattern.indexOf(true)] ?? full, [GLOBAL_HEADS]: full };
  },
};

/** @param suffix of its keys */
function headSize(name: string, suffix: string, read: Hparam<number, Others>['read']) {
  const keys = ['key', 'value'].map((part) => `attention.${part}_length${suffix}`);
  return {
    ...integer(name, `attention.key_length${suffix}`),
    read,
    write: (size) => keys.map((key) => u32(key, size)),
  } satisfies Hparam<number, Others>;
}

/** Whether full layers compute V with the weights of K. */
const keyIsValue: Hparam<boolean> = {
  read: (config) => config.boolean('attention_k_eq_v', { default: false }),
  readBack: (facts) => {
    const n = patternOf(facts).indexOf(false);
    const hasValues = ['v', 'qkv'].some((name) => facts.has(`blk.${n}.attn_${name}.weight`));
    return { attention_k_eq_v: n >= 0 && !hasValues };
  },
};

const isDoubleWide = (config: ConfigReader): boolean =>
  config.boolean('use_double_wide_mlp', { default: false });

const feedForward: Hparam<number[], Others> = {
  read: (config, h) => {
    const width = config.integer('intermediate_size', { min: 1, max: WIDTH_MAX });
    const from = isDoubleWide(config) ? h.layers - h.sharedLayers : LAYERS_MAX;
    return h.sliding.map((_, n) => (n >= from ? 2 * width : width));
  },
  write: (widths, _, config) => [
    isDoubleWide(config)
      ? i32s('feed_forward_length', widths)
      : u32('feed_forward_length', widths[0] ?? 0),
  ],
  readBack: (facts) => {
    const widths = perLayerOf(facts, 'feed_forward_length');
    const least = Math.min(...widths);
    return { intermediate_size: least, use_double_wide_mlp: widths.some((each) => each !== least) };
  },
};

const hasExperts = (config: ConfigReader): boolean =>
  config.boolean('enable_moe_block', { default: false });

/** A row that is 0 and has no key in a dense model. */
function ofExperts<H>(row: Hparam<number, H>): Hparam<number, H> {
  return {
    read: (config, ...others) => (hasExperts(config) ? row.read(config, ...others) : 0),
    write: (value, ...others) => (value === 0 ? [] : (row.write?.(value, ...others) ?? [])),
    readBack: (facts) =>
      facts.number('expert_count', 0) > 0
        ? { enable_moe_block: true, ...row.readBack?.(facts) }
        : {},
  };
}

const { experts, expertsUsed } = expertCounts('num_experts', 'top_k_experts');

const expertWidth = integer(
  ['moe_intermediate_size', 'expert_intermediate_size'],
  'expert_feed_forward_length',
);

type Tables = Readonly<Record<'sliding' | 'full', RopeTable>>;

const rope: Hparam<Tables, Others> = {
  read: (config, { headDim, fullHeadDim: width }) => {
    const { slidingBase, base, fraction } = readRope(config);
    const rotated = Math.floor((width * fraction) / 2);
    const factors = new Float32Array(width / 2).fill(1, 0, rotated).fill(NO_ROPE, rotated);
    return { sliding: { width: headDim, base: slidingBase }, full: { width, base, factors } };
  },
  write: (tables) => [
    f32('rope.freq_base', tables.full.base),
    f32('rope.freq_base_swa', tables.sliding.base),
    // The whole head: rope_freqs.weight determines which part is rotated.
    u32('rope.dimension_count', tables.full.width),
    u32('rope.dimension_count_swa', tables.sliding.width),
  ],
  tensors: ({ full }) => (full.factors ? [generated('rope_freqs.weight', full.factors)] : []),
  readBack: (facts) => {
    const { factors = [] } = facts;
    const rotated = factors.filter((factor) => factor === 1).length;
    const full = {
      rope_type: 'proportional',
      rope_theta: facts.number('rope.freq_base'),
      partial_rotary_factor: rotated / Math.max(1, factors.length),
    };
    const local = { rope_type: 'default', rope_theta: facts.number('rope.freq_base_swa') };
    return { rope_parameters: { [SLIDING]: local, [FULL]: full } };
  },
};

function readRope(config: ConfigReader): Record<'base' | 'slidingBase' | 'fraction', number> {
  // People add it to a config.json to extend a model's context.
  const added = config.has('rope_scaling') ? config.object('rope_scaling') : undefined;
  if (added !== undefined && added.keys().length > 0) ofType(added, 'default');
  if (!config.has('rope_parameters')) return { base: 1e6, slidingBase: 1e4, fraction: 0.25 };
  const full = ofType(config.object('rope_parameters').object(FULL), 'proportional');
  const local = ofType(config.object('rope_parameters').object(SLIDING), 'default');
  const range = { min: 1, max: 1e12 };
  return {
    base: full.number('rope_theta', range),
    slidingBase: local.number('rope_theta', range),
    fraction: full.number('partial_rotary_factor', { min: 0, max: 1, default: 0.25 }),
  };
}

function ofType(part: ConfigReader, type: string): ConfigReader {
  const found = part.string('rope_type', { default: part.string('type', { default: '' }) });
  if (found === type && part.number('factor', { default: 1 }) === 1) return part;
  return refuse(part, 'rope_parameters', `a RoPE type other than ${type} without a factor`);
}

const none = { min: 0, default: 0, ggufDefault: 0 };

export const gemma4Hparams = {
  bias: fixed('attention_bias', false, 'attention with biases'),
  activation: fixed(
    'hidden_activation',
    'gelu_pytorch_tanh',
    'an activation other than gelu_pytorch_tanh',
  ),
  // "vision" concerns image tokens alone; text stays causal.
  causal: fixed('use_bidirectional_attention', 'vision', 'text attention that is not causal'),
  ...sizes,
  ...{ tied: gemmaTied, feedForward, kvHeads, fullLayers, layerKvHeads, keyIsValue },
  // llama.cpp assumes 30 if the key is missing, so a model without a cap must say 0.
  softcap: float('final_logit_softcapping', 'final_logit_softcapping', { ...none, max: 1e6 }),
  window: integer('sliding_window', 'attention.sliding_window', { max: CONTEXT_MAX }),
  sharedLayers,
  /** 0 in a model without per-layer embeddings. */
  perLayerWidth: integer('hidden_size_per_layer_input', 'embedding_length_per_layer_input', none),
  sliding,
  headDim: headSize('head_dim', '_swa', (config) => readHeadDim(config, 'head_dim', 256)),
  fullHeadDim: headSize(
    'global_head_dim',
    '',
    (config, h) => h.fullLayers.headDim ?? readHeadDim(config, 'global_head_dim', 512),
  ),
  experts: ofExperts(experts),
  expertsUsed: ofExperts(expertsUsed),
  expertWidth: ofExperts(expertWidth),
  rope,
};

export type Gemma4 = ValuesOf<typeof gemma4Hparams>;
