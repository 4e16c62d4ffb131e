/** The GLMs with DeepSeek's latent attention: GLM-4.7-Flash, and GLM-5 to 5.3, which add an indexer. */

import type { Register } from '../forward.ts';
import { bools } from '../key-values.ts';
import { epsilon } from '../kit/decoder-hparams.ts';
import { defineFamily } from '../kit/define-family.ts';
import { type Hparam, LAYERS_MAX, refuse, type ValuesOf } from '../kit/hparams.ts';
import { indexerHparams, measured } from '../kit/indexer.ts';
import type { LayerBuilder } from '../kit/layer-builder.ts';
import { matrices } from '../kit/matrices.ts';
import { type LayerCounts, layers, mtpLayers, textLayersOf } from '../kit/mtp-layer.ts';
import { scoredExperts } from '../kit/scored-experts.ts';
import { isLatentGguf, latentDecoder, latentLayer, latentNotices, notLite } from './deepseek3.ts';
import { glm } from './glm4-moe.ts';

const common = { ...latentDecoder, layers, mtpLayers, epsilon: epsilon(1e-5) };
const lite = { ...common, ...scoredExperts({ scale: 1.8, dense: 1 }), notLite };

export const glm4MoeLite = defineFamily({
  architecture: 'deepseek2',
  classes: ['Glm4MoeLiteForCausalLM'],
  lora: {
    applied: ['token_embd', 'attn_output', ...matrices.scoredMoe],
    rearranged: ['embed_q.weight', 'unembed_out.weight'],
    isGroupedByUnsloth: true,
  },
  claims: isLatentGguf,
  ropeSettings: ['rope_interleave'],
  notices: latentNotices,
  hparams: lite,
  ...glm<ValuesOf<typeof lite>>((l, h, n) => latentLayer(l, h, n)),
});

const TYPES = 'indexer_types';

/** The other layers use the choice of the last indexer before them. */
const hasIndexer: Hparam<boolean[], LayerCounts> = {
  read: (config, { layers: count }) => {
    const all = new Array<string>(count).fill('full');
    const kinds = config.strings(TYPES, { lengthMin: count, lengthMax: count, default: all });
    if (kinds[0] !== 'full' || kinds.some((kind) => kind !== 'full' && kind !== 'shared')) {
      refuse(config, TYPES, 'supported: full, and shared in any layer but the first');
    }
    return kinds.map((kind) => kind === 'full');
  },
  write: (list) => [bools('attention.indexer.types', list)],
  // Older files have no list.
  readBack: (facts) => ({
    [TYPES]: Array.from({ length: Math.min(textLayersOf(facts), LAYERS_MAX) }, (_, n) =>
      facts.has(`blk.${n}.indexer.attn_k.weight`) ? 'full' : 'shared',
    ),
  }),
};

const sparse = {
  ...common,
  ...scoredExperts({ scale: 2.5, dense: 3 }),
  ...indexerHparams(),
  hasIndexer,
};
type Sparse = ValuesOf<typeof sparse>;

export function indexer(
  l: LayerBuilder,
  h: ValuesOf<ReturnType<typeof indexerHparams>>,
  x: Register,
  queries: Register,
): void {
  const names = (source: string, name: string) =>
    [`self_attn.indexer.${source}`, `indexer.${name}`] as const;
  measured(l, queries, names('wq_b', 'attn_q_b'), h.indexerHeads * h.indexerDim);
  measured(l, x, names('wk', 'attn_k'), h.indexerDim);
  measured(l, x, names('weights_proj', 'proj'), h.indexerHeads, { keepF32: true });
  for (const name of ['k_norm.weight', 'k_norm.bias'])
    l.tensor(...names(name, name), [h.indexerDim]);
  l.ops.limitPositions(h.indexerTopK);
}

export const glmDsa = defineFamily({
  architecture: 'glm-dsa',
  classes: ['GlmMoeDsaForCausalLM'],
  lora: {
    applied: ['token_embd', 'attn_output', ...matrices.scoredMoe],
    rearranged: ['embed_q.weight', 'unembed_out.weight'],
  },
  ropeSettings: ['rope_interleave'],
  notices: latentNotices,
  hparams: sparse,
  ...glm<Sparse>((l, h, n) =>
    latentLayer(l, h, n, (x, queries) => {
      // The MTP layer has one too.
      if (h.hasIndexer[n] ?? true) indexer(l, h, x, queries);
    }),
  ),
});
