/** The n-gram table of Qwen4 and Qwen3.8-Flash-Next: its hyperparameters, and its shards as one tensor. */

import type { ConfigReader } from '../../../checkpoint/config.ts';
import { HASH_VALUES_MAX, HASHES } from '../../../checkpoint/ngram-hashes.ts';
import type { ModelTensor } from '../../family.ts';
import { i32s, u32, u64s } from '../../key-values.ts';
import { type Hparam, integer, LAYERS_MAX, refuse, type ValuesOf } from '../../kit/hparams.ts';
import type { LayerBuilder } from '../../kit/layer-builder.ts';
import { lookUpNgrams } from '../../kit/token-inputs.ts';

const ID = { min: 0, max: 2 ** 22 };
const ROWS_MAX = 2 ** 31;

export const NGRAM_LAYERS = 'ple_layer_ids';

/** The layer that adds the n-grams, from 0. */
const ngramLayer: Hparam<number, { readonly layers: number; readonly isLinear: boolean[] }> = {
  read: (config, { layers, isLinear }) => {
    const range = { min: 1, max: layers, lengthMax: LAYERS_MAX };
    const [id, ...more] = config.integers(NGRAM_LAYERS, range);
    if (id === undefined || more.length > 0)
      return refuse(config, NGRAM_LAYERS, 'at most one layer may have n-grams');
    return isLinear[id - 1]
      ? id - 1
      : refuse(
          config,
          NGRAM_LAYERS,
          'llama.cpp adds n-grams only in a layer with linear attention',
        );
  },
  write: (n) => [i32s('ple.layers', [n])],
  readBack: (facts) => ({ ple_layer_ids: facts.list('ple.layers').map((n) => Number(n) + 1) }),
};

type Ngrams = Readonly<Record<'ngramSize' | 'headsPerNgram' | 'ngramHeads', number>>;

/** Maps a checkpoint tensor's name to its GGUF key. */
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

function hasOverlap(offsets: readonly bigint[], sizes: readonly bigint[]): boolean {
  const heads = offsets
    .map((start, head) => ({ start, end: start + (sizes[head] ?? 0n) }))
    .sort((one, other) => Number(one.start - other.start));
  return heads.some(({ start }, at) => start < (heads[at - 1]?.end ?? 0n));
}

const hashes: Hparam<Record<'multipliers' | 'offsets' | 'sizes', bigint[]>, Ngrams> = {
  read: (config, h) => {
    if (!config.has(HASHES)) {
      refuse(
        config,
        NGRAM_LAYERS,
        `the checkpoint lacks the I64 tensors ${Object.keys(HASH_KEYS).join(', ')}`,
      );
    }
    const stated = config.object(HASHES);
    const offsets = readIntegers(stated, 'ngram_heads_offsets', h.ngramHeads);
    const sizes = readIntegers(stated, 'ngram_heads_vocab_sizes', h.ngramHeads);
    if (sizes.some((size, head) => size < 1 || size + (offsets[head] ?? 0n) > ROWS_MAX)) {
      stated.wrong('ngram_heads_vocab_sizes', `each head must have rows, all below ${ROWS_MAX}`);
    }
    if (hasOverlap(offsets, sizes))
      refuse(config, 'ngram_heads_offsets', 'llama.cpp refuses heads whose rows overlap');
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
const rowWidth: Hparam<number, Ngrams & { readonly hidden: number }> = {
  read: (config, { ngramHeads: heads, hidden }) => {
    const all = config.integer('ple_embed_dim', { min: 1, max: 2 ** 16, default: hidden });
    if (all !== hidden) refuse(config, 'ple_embed_dim', 'llama.cpp needs it to equal hidden_size');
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

/** The table's shard count and rows per shard. The shards are padded beyond the rows that the heads use. */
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

const imageToken: Hparam<number | undefined> = {
  read: (config) =>
    config.has('image_token_id') ? config.integer('image_token_id', ID) : undefined,
  write: (id) => (id === undefined ? [] : [u32('ple.image_token_id', id)]),
};

const EOS = 'eos_token_id';

/** The token that ends an n-gram. Of a list, llama.cpp's converter takes the last. */
const eos: Hparam<number> = {
  ...integer(EOS, 'ple.eos_token_id', ID),
  read: (config) => {
    if (!Array.isArray(config.values[EOS])) return config.integer(EOS, ID);
    const ids = config.integers(EOS, { ...ID, lengthMax: HASH_VALUES_MAX });
    return ids.at(-1) ?? config.wrong(EOS, 'it must name a token');
  },
};

export const tableHparams = { ngramLayer, hashes, rowWidth, shards, imageToken };

export const ngramHparams = {
  ngramSize: integer('ngram_size', 'ple.ngram_size', { min: 3, max: 3, default: 3 }),
  headsPerNgram: integer('heads_per_ngram', 'ple.heads_per_ngram', { max: HASH_VALUES_MAX / 8 }),
  ngramHeads: { read: (_: ConfigReader, h: Ngrams) => (h.ngramSize - 1) * h.headsPerNgram },
  ngramTaps: integer('ple_conv_kernel_size', 'ple.conv_kernel', { min: 2, max: 8, default: 4 }),
  eos,
};

/** Adds the n-gram table lookup to the input stage. */
export function lookUpTable(
  l: LayerBuilder,
  h: ValuesOf<typeof tableHparams & typeof ngramHparams>,
): void {
  const [count, rows] = h.shards;
  const shard = `model.layers.${h.ngramLayer}.ple.ple_embedding.ngram_embedding.shard_{E}.weight`;
  const table = l.tensor(shard.replace('{E}', '*'), TABLE, [count * rows, h.rowWidth], {
    sourceShape: [count, rows, h.rowWidth],
    perExpert: [shard],
    convert: joinShards,
  });
  const { multipliers, offsets, sizes } = h.hashes;
  lookUpNgrams(l, table, {
    multipliers: multipliers.map(String),
    offsets: offsets.map(Number),
    sizes: sizes.map(Number),
    eos: h.eos,
  });
}

/** In FP8, each shard keeps its factor. */
function joinShards(tensor: ModelTensor): ModelTensor {
  const { source } = tensor;
  const [width = 0, partRows = 1, count = 1] = tensor.shape;
  const joined = { ...tensor, shape: [width, count * partRows] };
  if (source.kind !== 'checkpoint' || source.scaling === undefined) return joined;
  return { ...joined, source: { ...source, scaling: { ...source.scaling, partRows } } };
}
