/**
 * Qwen4 and Qwen3.8-Flash-Next; the text part.
 *
 * They are Qwen3.5, but a token has four residual streams, and full attention has an indexer. With experts, one
 * layer usually adds rows of a table of n-grams, which is more than a quarter of the model (qwen4-ngrams.ts).
 */

import type { JsonObject } from '../../../checkpoint/json.ts';
import { ngramFactors, withoutHashes } from '../../../checkpoint/normalize/large-mixtures.ts';
import { describeQwenEncoder } from '../../encoders/qwen.ts';
import type { Register } from '../../forward.ts';
import { i32s } from '../../key-values.ts';
import { attention } from '../../kit/attention.ts';
import { hasExperts } from '../../kit/decoder-hparams.ts';
import { defineFamily, type FamilyDefinition, tokenizerKeys } from '../../kit/define-family.ts';
import { embeddingRows, logits } from '../../kit/ends.ts';
import { mlp } from '../../kit/feed-forward.ts';
import {
  fixed,
  type Hparam,
  integer,
  refuse,
  textConfig,
  type ValuesOf,
} from '../../kit/hparams.ts';
import { gatedConnection, gatedHead, spreadStreams } from '../../kit/hyper-connections.ts';
import { indexerHparams } from '../../kit/indexer.ts';
import type { LayerBuilder } from '../../kit/layer-builder.ts';
import { linearAttention } from '../../kit/linear-attention.ts';
import { type LayerCounts, withMtpLayer } from '../../kit/mtp-layer.ts';
import { addNgrams } from '../../kit/token-inputs.ts';
import { cutOut } from '../../stored-form.ts';
import { isQwen4 } from '../../vocabulary/pre-tokenizer.ts';
import { lookUpTable, NGRAM_LAYERS, ngramHparams, tableHparams } from './qwen4-ngrams.ts';
import { type Block, dense, linearLayers, sharedMoe, sparse } from './qwen35.ts';

const RATIO = 'indexer_compress_ratio';

const ratio: Hparam<
  number,
  LayerCounts & { readonly isLinear: boolean[]; readonly indexerTopK: number }
> = {
  read: (config, { indexerTopK: budget }, { isGguf }) => {
    const size = config.integer(RATIO, { min: 1, max: 128, default: 4 });
    // The indexer never runs here, so a GGUF's ratio is not read back.
    if (isGguf || (size > 1 && budget % size === 0)) return size;
    return refuse(config, RATIO, `it must be above 1 and divide indexer_budget, ${budget}`);
  },
  write: (size, h) => {
    const list = Array.from({ length: h.layers + h.mtpLayers }, (_, n) =>
      h.isLinear[n] ? 0 : size,
    );
    return [i32s('attention.compress_ratios', list)];
  },
};

const GATE = 'output_gate_type';

const outputGate: Hparam<void> = {
  read: (config, _, { isGguf }) => {
    if (isGguf || config.string(GATE, { default: 'silu' }) === 'sigmoid') return;
    const missing = config.has(GATE) ? '' : '; without this key, transformers uses silu';
    refuse(config, GATE, `llama.cpp gates linear attention with a sigmoid${missing}`);
  },
};

const attentionHparams = {
  ...indexerHparams('indexer_n_heads', 'indexer_head_dim', 'indexer_budget'),
  ratio,
  outputGate,
  // transformers 5 renames the layers with full attention.
  isLinear: linearLayers({ otherName: 'indexed_attention', statesInterval: true }),
  indexerKeys: fixed('indexer_kv_heads', 1, 'llama.cpp assumes 1'),
};

const streamHparams = {
  streams: integer('hc_count', 'hyper_connection.count', { min: 2, max: 8, default: 4 }),
  streamRank: integer('hc_lowrank', 'hyper_connection.low_rank'),
};

const denseHparams = { ...dense, ...attentionHparams, ...streamHparams };
const sparseHparams = { ...sparse, ...attentionHparams, ...streamHparams };
const hparamsWithTable = {
  ...sparse,
  ...attentionHparams,
  ...tableHparams,
  ...streamHparams,
  ...ngramHparams,
};
type Common = ValuesOf<typeof denseHparams>;

function indexer(l: LayerBuilder, h: Common, x: Register): void {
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

const BOS = 'tokenizer.ggml.bos_token_id';
const ADDS_BOS = 'tokenizer.ggml.add_bos_token';

/** Qwen4's config.json names a BOS that its tokenizer does not have, and that llama.cpp's converter leaves out. */
const vocabulary: typeof tokenizerKeys = (checkpoint, rows, options) => {
  const keys = tokenizerKeys(checkpoint, rows, options);
  const hasBos =
    Boolean(checkpoint.tokenizerConfig['bos_token']) ||
    keys.some(({ key, value }) => key === ADDS_BOS && value.value === true);
  return hasBos || !isQwen4(checkpoint.config) ? keys : keys.filter(({ key }) => key !== BOS);
};

/** The fields that all three forms have. */
function streamLayers<H extends Common>(feedForward: Block<H>) {
  const layer = (l: LayerBuilder, h: H, n: number): void => {
    gatedConnection(l, h, 'attn_hyper_connection', 'hc_attn', (x) => {
      if (h.isLinear[n]) return linearAttention(l, x, h, 'sigmoid');
      indexer(l, h, x);
      return attention(l, x, h, { qkNorm: true, gated: true });
    });
    gatedConnection(l, h, 'mlp_hyper_connection', 'hc_ffn', (x) => feedForward(l, x, h));
  };
  return {
    architecture: 'qwen4exp',
    savedAs: { hasShiftedMlxNorms: true },
    hasZeroCenteredNorms: true,
    encoders: describeQwenEncoder,
    vocabulary,
    embed: (l, h) => spreadStreams(l, h, embeddingRows(l, h, 'embedded')),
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
  } satisfies Partial<FamilyDefinition<H>>;
}

const MOE_CLASSES = [
  ...['Qwen4ExpForConditionalGeneration', 'Qwen4ExpForCausalLM'],
  ...['Qwen4MoeForConditionalGeneration', 'Qwen4MoeForCausalLM'],
];

function hasTable(config: JsonObject): boolean {
  const layers = textConfig(config)[NGRAM_LAYERS] ?? [];
  return !Array.isArray(layers) || layers.length > 0;
}

const moeLayers = streamLayers<ValuesOf<typeof sparseHparams>>(sharedMoe);

const moeWithTable = defineFamily<ValuesOf<typeof hparamsWithTable>>({
  ...moeLayers,
  classes: MOE_CLASSES,
  accepts: hasTable,
  savedAs: {
    ...moeLayers.savedAs,
    // The n-gram table is published in shards, which transformers joins.
    spellings: { 'ngram_embedding.weight': 'ngram_embedding.shard_0.weight' },
    normalizers: [withoutHashes, ngramFactors],
  },
  hparams: hparamsWithTable,
  embed(l, h) {
    moeLayers.embed(l, h);
    lookUpTable(l, h);
  },
  layer(l, h, n) {
    if (n === h.ngramLayer) addNgrams(l, { ...h, ngramWidth: h.ngramHeads * h.rowWidth });
    moeLayers.layer(l, h, n);
  },
});

const moeWithoutTable = defineFamily({
  ...moeLayers,
  classes: MOE_CLASSES,
  accepts: (config) => !hasTable(config),
  claims: (facts) => hasExperts(facts) && !facts.states('ple.layers'),
  hparams: sparseHparams,
});

/** transformers ignores `ple_layer_ids` in these classes. */
const qwen4Dense = defineFamily({
  ...streamLayers<Common>((l, x, h) => mlp(l, x, h.feedForward)),
  classes: ['Qwen4ForConditionalGeneration', 'Qwen4ForCausalLM'],
  claims: (facts) => !hasExperts(facts),
  hparams: denseHparams,
});

export const qwen4 = [moeWithTable, moeWithoutTable, qwen4Dense];
