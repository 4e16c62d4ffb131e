/**
 * Qwen3.8-Flash-Next; the text part.
 *
 * It is Qwen3.5 with experts, but a token has four residual streams, full attention has an indexer, and one layer
 * adds rows of a table of n-grams, which is more than a quarter of the model.
 */

import type { ConfigReader } from '../../../checkpoint/config.ts';
import { HASH_VALUES_MAX, HASHES } from '../../../checkpoint/ngram-hashes.ts';
import { withoutHashes } from '../../../checkpoint/normalize/large-mixtures.ts';
import { describeQwenEncoder } from '../../encoders/qwen.ts';
import type { Register } from '../../forward.ts';
import { i32s, u32, u64s } from '../../key-values.ts';
import { attention } from '../../kit/attention.ts';
import { defineFamily } from '../../kit/define-family.ts';
import { embeddingRows, logits } from '../../kit/ends.ts';
import {
  fixed,
  type Hparam,
  integer,
  LAYERS_MAX,
  refuse,
  type ValuesOf,
} from '../../kit/hparams.ts';
import { gatedConnection, gatedHead, spreadStreams } from '../../kit/hyper-connections.ts';
import { indexerHparams } from '../../kit/indexer.ts';
import type { LayerBuilder } from '../../kit/layer-builder.ts';
import { linearAttention } from '../../kit/linear-attention.ts';
import { type LayerCounts, withMtpLayer } from '../../kit/mtp-layer.ts';
import { addNgrams, lookUpNgrams } from '../../kit/token-inputs.ts';
import { cutOut } from '../../stored-form.ts';
import { linearLayers, sharedMoe, sparse } from './qwen35.ts';

const ID = { min: 0, max: 2 ** 22 };
const ROWS_MAX = 2 ** 31;

/** The layer that adds the n-grams, from 0. */
const ngramLayer: Hparam<number, LayerCounts> = {
  read: (config, { layers }) => {
    const name = 'ple_layer_ids';
    const [id, ...more] = config.integers(name, { min: 1, max: layers, lengthMax: LAYERS_MAX });
    return id !== undefined && more.length === 0
      ? id - 1
      : refuse(config, name, 'exactly one layer must have n-grams');
  },
  write: (n) => [i32s('ple.layers', [n])],
  readBack: (facts) => ({ ple_layer_ids: facts.list('ple.layers').map((n) => Number(n) + 1) }),
};

type Ngrams = Readonly<Record<'ngramSize' | 'headsPerNgram' | 'ngramHeads', number>>;

/** By the name of the checkpoint's tensor: the key. */
const HASH_KEYS = {
  layer_multipliers: 'ple.layer_multipliers',
  ngram_heads_offsets: 'ple.head_offsets',
  ngram_heads_vocab_sizes: 'ple.head_vocab_sizes',
};

function readIntegers(
  hashes: ConfigReader,
  name: keyof typeof HASH_KEYS,
  length: number,
): bigint[] {
  const texts = hashes.strings(name, { lengthMin: length, lengthMax: length });
  if (texts.every((text) => /^\d{1,20}$/.test(text) && BigInt(text) < 2n ** 64n))
    return texts.map(BigInt);
  return hashes.wrong(name, 'it must have integers of 64 bits');
}

const hashes: Hparam<Record<'multipliers' | 'offsets' | 'sizes', bigint[]>, Ngrams> = {
  read: (config, h) => {
    if (!config.has(HASHES)) {
      refuse(
        config,
        'ple_layer_ids',
        `the checkpoint lacks the I64 tensors ${Object.keys(HASH_KEYS).join(', ')}`,
      );
    }
    const stated = config.object(HASHES);
    const offsets = readIntegers(stated, 'ngram_heads_offsets', h.ngramHeads);
    const sizes = readIntegers(stated, 'ngram_heads_vocab_sizes', h.ngramHeads);
    if (sizes.some((size, head) => size < 1 || size + (offsets[head] ?? 0n) > ROWS_MAX)) {
      stated.wrong('ngram_heads_vocab_sizes', `each head must have rows, all below ${ROWS_MAX}`);
    }
    return { multipliers: readIntegers(stated, 'layer_multipliers', h.ngramSize), offsets, sizes };
  },
  write: ({ multipliers, offsets, sizes }) => [
    u64s(HASH_KEYS.layer_multipliers, multipliers),
    u64s(HASH_KEYS.ngram_heads_offsets, offsets),
    u64s(HASH_KEYS.ngram_heads_vocab_sizes, sizes),
  ],
  readBack: (facts) => ({
    [HASHES]: Object.fromEntries(
      Object.entries(HASH_KEYS).map(([name, key]) => [name, facts.list(key).map(String)]),
    ),
  }),
};

/** Numbers in a row of the table. */
const rowWidth: Hparam<number, Ngrams> = {
  read: (config, { ngramHeads: heads }) => {
    const all = config.integer('ple_embed_dim', { min: 1, max: 2 ** 16 });
    return all % heads === 0
      ? all / heads
      : config.wrong('ple_embed_dim', `${all} is not divisible by ${heads} heads`);
  },
  write: (width) => [u32('embedding_length_per_layer_input', width)],
  readBack: (facts) => ({
    ple_embed_dim:
      facts.number('embedding_length_per_layer_input') * facts.list('ple.head_offsets').length,
  }),
};

const TABLE = 'per_layer_token_embd.weight';
const SHARD = /\.ngram_embedding\.shard_\d+\.weight$/;

/** Shards of the table and the rows of each, which are padded beyond those of the heads. */
const shards: Hparam<
  readonly [count: number, rows: number],
  { readonly hashes: { offsets: bigint[]; sizes: bigint[] } }
> = {
  read: (config, { hashes: { offsets, sizes } }, { tensors, unusable }) => {
    const all = [...tensors.values(), ...unusable.values()];
    const found = all.filter(({ name }) => name === TABLE || SHARD.test(name));
    const needed = Math.max(...sizes.map((size, head) => Number(size + (offsets[head] ?? 0n))));
    // If there are none, the first is reported as missing.
    const [count, rows] =
      found[0] === undefined ? [1, needed] : [found.length, found[0].shape[0] ?? 0];
    if (count * rows >= needed && count * rows <= ROWS_MAX) return [count, rows];
    return config.wrong(
      'split_ngram_parts',
      `the n-gram table has ${count} × ${rows} rows, and its heads need ${needed}`,
    );
  },
};

const RATIO = 'indexer_compress_ratio';

const ratio: Hparam<number, LayerCounts & { readonly isLinear: boolean[] }> = {
  read: (config) => config.integer(RATIO, { min: 1, max: 128, default: 4 }),
  write: (size, h) => {
    const list = Array.from({ length: h.layers + h.mtpLayers }, (_, n) =>
      h.isLinear[n] ? 0 : size,
    );
    return [i32s('attention.compress_ratios', list)];
  },
};

const imageToken: Hparam<number | undefined> = {
  read: (config) =>
    config.has('image_token_id') ? config.integer('image_token_id', ID) : undefined,
  write: (id) => (id === undefined ? [] : [u32('ple.image_token_id', id)]),
};

const hparams = {
  ...sparse,
  ...indexerHparams('indexer_n_heads', 'indexer_head_dim', 'indexer_budget'),
  ...{ ratio, ngramLayer, hashes, rowWidth, shards, imageToken },
  // transformers 5 renames the layers with full attention.
  isLinear: linearLayers({ otherName: 'indexed_attention', statesInterval: true }),
  indexerKeys: fixed('indexer_kv_heads', 1, 'llama.cpp assumes 1'),
  outputGate: fixed(
    'output_gate_type',
    'sigmoid',
    'llama.cpp gates linear attention with a sigmoid',
  ),
  streams: integer('hc_count', 'hyper_connection.count', { min: 2, max: 8, default: 4 }),
  streamRank: integer('hc_lowrank', 'hyper_connection.low_rank'),
  ngramSize: integer('ngram_size', 'ple.ngram_size', { min: 3, max: 3, default: 3 }),
  headsPerNgram: integer('heads_per_ngram', 'ple.heads_per_ngram', { max: HASH_VALUES_MAX / 8 }),
  ngramHeads: { read: (_: ConfigReader, h: Ngrams) => (h.ngramSize - 1) * h.headsPerNgram },
  ngramTaps: integer('ple_conv_kernel_size', 'ple.conv_kernel', { min: 2, max: 8, default: 4 }),
  eos: integer('eos_token_id', 'ple.eos_token_id', ID),
};
type FlashNext = ValuesOf<typeof hparams>;

function indexer(l: LayerBuilder, h: FlashNext, x: Register): void {
  const queries = h.indexerHeads * h.indexerDim;
  const stride = queries + h.indexerDim;
  const source = 'self_attn.indexer';
  const first = l.tensor(
    `${source}.index_qk_proj.weight`,
    'indexer.q_proj.weight',
    [queries, h.hidden],
    {
      sourceShape: [stride, h.hidden],
      convert: (tensor) => [
        cutOut(tensor, { start: 0, rows: queries, stride }),
        {
          ...cutOut(tensor, { start: queries, rows: h.indexerDim, stride }),
          name: tensor.name.replace('q_proj', 'k_proj'),
        },
      ],
    },
  );
  l.ops.measure(x, first);
  l.ops.measure(x, l.tensor(undefined, 'indexer.k_proj.weight', [h.indexerDim, h.hidden]));
  for (const part of ['q', 'k'])
    l.normWeight(`${source}.${part}_layernorm`, `indexer.${part}_norm`, h.indexerDim);
  l.ops.limitPositions(h.indexerTopK);
}

function layer(l: LayerBuilder, h: FlashNext, n: number): void {
  if (n === h.ngramLayer) addNgrams(l, { ...h, ngramWidth: h.ngramHeads * h.rowWidth });
  gatedConnection(l, h, 'attn_hyper_connection', 'hc_attn', (x) => {
    if (h.isLinear[n]) return linearAttention(l, x, h, 'sigmoid');
    indexer(l, h, x);
    return attention(l, x, h, { qkNorm: true, gated: true });
  });
  gatedConnection(l, h, 'mlp_hyper_connection', 'hc_ffn', (x) => sharedMoe(l, x, h));
}

export const qwen4Exp = defineFamily<FlashNext>({
  architecture: 'qwen4exp',
  classes: ['Qwen4ExpForConditionalGeneration', 'Qwen4ExpForCausalLM'],
  savedAs: {
    // The n-gram table is published in shards, which transformers joins.
    spellings: { 'ngram_embedding.weight': 'ngram_embedding.shard_0.weight' },
    normalizers: [withoutHashes],
    hasShiftedMlxNorms: true,
  },
  hparams,
  hasZeroCenteredNorms: true,
  encoders: describeQwenEncoder,
  embed(l, h) {
    spreadStreams(l, h, embeddingRows(l, h, 'embedded'));
    const [count, rows] = h.shards;
    const shard = `model.layers.${h.ngramLayer}.ple.ple_embedding.ngram_embedding.shard_{E}.weight`;
    const table = l.tensor(shard.replace('{E}', '*'), TABLE, [count * rows, h.rowWidth], {
      sourceShape: [count, rows, h.rowWidth],
      perExpert: [shard],
      convert: (tensor) => ({ ...tensor, shape: [h.rowWidth, count * rows] }),
    });
    const { multipliers, offsets, sizes } = h.hashes;
    lookUpNgrams(l, table, {
      multipliers: multipliers.map(String),
      offsets: offsets.map(Number),
      sizes: sizes.map(Number),
      eos: h.eos,
    });
  },
  layer,
  head: (l, h) =>
    logits(l, h, { input: () => gatedHead(l, h, 'model.hyper_connection_mixer', 'output_hc') }),
  mtp(builderAt, h) {
    if (h.mtpLayers === 0) return;
    layer(builderAt({ source: 'mtp.layers.0.', name: `blk.${h.layers}.` }), h, h.layers);
    const l = builderAt({ source: 'mtp.', name: `blk.${h.layers}.nextn.` });
    l.tensor('fc_embedding.weight', 'eh_proj.weight', [h.hidden, 2 * h.hidden], {
      sourceShape: [h.hidden, h.hidden],
      beside: 'fc_hidden.weight',
    });
    l.normWeight('pre_fc_norm_embedding', 'enorm', h.hidden);
    l.normWeight('pre_fc_norm_hidden', 'hnorm', h.streams * h.hidden);
    gatedHead(l, h, 'hyper_connection_mixer', 'hc_head');
  },
  ...withMtpLayer,
});
