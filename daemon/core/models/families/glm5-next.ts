/**
 * GLM-5.3-Flash; the text part. A token has four residual streams, and nothing has RoPE.
 *
 * Three of four layers have linear attention with a decay for each number of a key; the others have latent attention.
 */

import { ConfigReader } from '../../checkpoint/config.ts';
import { lastLayerAsMtp } from '../../checkpoint/normalize/large-mixtures.ts';
import { type Normalizer, splitRows } from '../../checkpoint/normalize/rewrite.ts';
import type { Register } from '../forward.ts';
import { bool, bools, f32, u32 } from '../key-values.ts';
import { epsilon } from '../kit/decoder-hparams.ts';
import { defineFamily } from '../kit/define-family.ts';
import { embeddingRows, logits } from '../kit/ends.ts';
import {
  factor,
  fixed,
  type Hparam,
  integer,
  refuse,
  textConfig,
  type ValuesOf,
} from '../kit/hparams.ts';
import {
  meanOfStreams,
  sinkhornConnection,
  sinkhornHparams,
  sinkhornSpellings,
  spreadStreams,
} from '../kit/hyper-connections.ts';
import { indexerHparams } from '../kit/indexer.ts';
import { latentAttention } from '../kit/latent-attention.ts';
import { headMatrices } from '../kit/latent-hparams.ts';
import type { LayerBuilder } from '../kit/layer-builder.ts';
import { attendingLayers, hybridShape, kvHeadsByLayer, readKinds } from '../kit/layer-kinds.ts';
import { channelDeltaAttention, STATE_MAX, TAPS } from '../kit/linear-attention.ts';
import { matrices } from '../kit/matrices.ts';
import { type LayerCounts, layers, mtpLayers, textLayersOf } from '../kit/mtp-layer.ts';
import { scoredExperts, scoredMoe, swigluLimit } from '../kit/scored-experts.ts';
import { latentDecoder } from './deepseek3.ts';
import { glm } from './glm4-moe.ts';
import { indexer } from './glm5.ts';

/** The entries of `linear_attn_config`, and their names in transformers 5. */
const LINEAR_NAMES = {
  num_heads: 'linear_num_heads',
  head_dim: 'linear_head_dim',
  short_conv_kernel_size: 'linear_conv_kernel_dim',
  gate_lower_bound: 'linear_lower_bound',
};

function flatConfig({ file, values }: ConfigReader): ConfigReader {
  const text = new ConfigReader(file, textConfig(values));
  if (!text.has('linear_attn_config')) return text;
  const linear = text.object('linear_attn_config').values;
  const entries = Object.entries(LINEAR_NAMES).flatMap(([name, flat]) =>
    name in linear ? [[flat, linear[name]]] : [],
  );
  return new ConfigReader(file, { ...text.values, ...Object.fromEntries(entries) });
}

const LINEAR = 'linear_attention';
const INDEXED = 'indexed_attention';

const attends: Hparam<boolean[], LayerCounts> = {
  read: (config, h) => [
    ...readKinds(
      config,
      { [LINEAR]: false, [INDEXED]: true, deepseek_sparse_attention: true },
      { layers: h.layers },
    ),
    ...new Array<boolean>(h.mtpLayers).fill(true),
  ],
  readBack: (facts) => ({
    layer_types: attendingLayers(facts)
      .slice(0, textLayersOf(facts))
      .map((has) => (has ? INDEXED : LINEAR)),
  }),
};

const statedBound = factor('linear_lower_bound', 'kda.gate_lower_bound', {
  min: -80,
  max: -1e-6,
  default: -5,
});
const lowerBound: Hparam<number> = {
  ...statedBound,
  read: (config, h, checkpoint) =>
    config.values['linear_lower_bound'] === null
      ? refuse(config, 'gate_lower_bound', 'llama.cpp needs a lower bound for the decay')
      : statedBound.read(config, h, checkpoint),
};

const linearHeads: Hparam<void, { readonly heads: number }> = {
  read: (config, h, checkpoint) =>
    fixed('linear_num_heads', h.heads, 'it must equal num_attention_heads').read(
      config,
      h,
      checkpoint,
    ),
};

const indexerTypes: Hparam<boolean[], LayerCounts> = {
  read: (config, h) => {
    const all = new Array<string>(h.layers).fill('full');
    return readKinds(
      config,
      { full: true },
      { key: 'indexer_types', layers: h.layers, default: all },
    );
  },
  write: (list) => [bools('attention.indexer.types', list)],
};

const selectsTail: Hparam<void> = {
  ...fixed(
    'index_kpool_always_select_tail',
    true,
    'without it, the indexer leaves out keys even in short texts',
  ),
  write: () => [bool('attention.indexer.kpool_select_tail', true)],
  readBack: (facts) => ({
    index_kpool_always_select_tail: facts.flag('attention.indexer.kpool_select_tail', true),
  }),
};

const noRope = 'llama.cpp applies no RoPE in this family';
const ropeDim: Hparam<number> = {
  read: (config, h, checkpoint) => {
    fixed('qk_rope_head_dim', 0, noRope).read(config, h, checkpoint);
    return 0;
  },
  write: (width) => [u32('rope.dimension_count', width)],
};

/** Of the normalization of q and k in linear layers, and of the indexer's norm. */
const INNER_EPSILON = 1e-6;

const { rope: _rope, interleaved: _interleaved, ...latent } = latentDecoder;

const hparams = {
  ...latent,
  ...scoredExperts({ scale: 2.5, dense: 3 }),
  ...indexerHparams(),
  ...sinkhornHparams,
  ...{ layers, mtpLayers, attends, ropeDim, lowerBound, linearHeads, indexerTypes, selectsTail },
  kvHeads: { read: latent.kvHeads.read, write: kvHeadsByLayer.write },
  epsilon: epsilon(1e-5),
  innerEpsilon: {
    read: () => INNER_EPSILON,
    write: (value: number) => [f32('attention.layer_norm_epsilon', value)],
  },
  limit: swigluLimit,
  taps: integer('linear_conv_kernel_dim', 'ssm.conv_kernel', TAPS),
  stateSize: integer('linear_head_dim', 'kda.head_dim', { max: STATE_MAX, default: 128 }),
  pooledKeys: integer('index_kpool', 'attention.indexer.kpool', { max: 256, default: 4 }),
  compressesKeys: fixed('index_kpool_compress', true, "llama.cpp compresses the indexer's keys"),
  hasNoRope: fixed('mla_use_nope', true, noRope),
  hasStreams: fixed('mhc', true, 'llama.cpp has four residual streams'),
};
type Flash = ValuesOf<typeof hparams>;

function indexedAttention(l: LayerBuilder, x: Register, h: Flash): Register {
  const pooledIndexer = (queries: Register): void => {
    indexer(l, h, x, queries);
    const tensor = (part: string, shape: number[]) =>
      l.tensor(
        `self_attn.indexer.index_kpool_compress_${part}`,
        `indexer_compressor_${part}.weight`,
        shape,
        { keepF32: true },
      );
    l.ops.measure(x, tensor('gate', [h.indexerDim, h.hidden]));
    tensor('ape', [h.pooledKeys, h.indexerDim]);
  };
  return latentAttention(l, x, h, {
    ...headMatrices(l, h),
    scale: 1 / Math.sqrt(h.nopeDim),
    indexer: pooledIndexer,
  });
}

/** transformers joins the convolutions of q, k and v. */
const splitConvolutions: Normalizer = (tensors) =>
  tensors.flatMap((tensor) => {
    if (!tensor.name.endsWith('.self_attn.conv1d.weight')) return tensor;
    const names = ['q', 'k', 'v'].map((part) => tensor.name.replace('conv1d', `${part}_conv1d`));
    return splitRows(tensor, names);
  });

export const glm5Next = defineFamily({
  architecture: 'glm5-next',
  classes: ['Glm5NextForConditionalGeneration'],
  lora: { applied: ['token_embd', ...matrices.scoredMoe], rearranged: ['self_attn.conv1d.weight'] },
  config: flatConfig,
  hparams,
  ...glm<Flash>((l, h, n) => {
    // The MTP layer has a single stream.
    const connect: typeof sinkhornConnection =
      n < h.layers ? sinkhornConnection : (_l, _h, _part, branch) => branch(meanOfStreams(l, h));
    connect(l, h, 'attn', (from) => {
      const x = l.norm('input_layernorm', 'attn_norm', { from });
      return h.attends[n] ? indexedAttention(l, x, h) : channelDeltaAttention(l, x, h);
    });
    connect(l, h, 'ffn', (from) =>
      scoredMoe(l, l.norm('post_attention_layernorm', 'ffn_norm', { from }), h, n),
    );
  }),
  savedAs: {
    spellings: { ...sinkhornSpellings, 'self_attn.forget_gate': 'self_attn' },
    normalizers: [splitConvolutions, lastLayerAsMtp],
  },
  embed: (l, h) => spreadStreams(l, h, embeddingRows(l, h, 'embedded')),
  head: (l, h) =>
    logits(l, h, {
      input: () => l.norm('model.norm', 'output_norm', { from: meanOfStreams(l, h) }),
    }),
  shape: hybridShape,
});
