/** Granite 3 and 4.1, dense and with experts: a Llama with factors on the embedding, scores, branches and logits. */

import type { Spellings } from '../../checkpoint/normalize/saved-forms.ts';
import type { Register } from '../forward.ts';
import { attention } from '../kit/attention.ts';
import { expertCounts, headDim, llamaDecoder } from '../kit/decoder-hparams.ts';
import { defineFamily, type FamilyDefinition } from '../kit/define-family.ts';
import { embedding, logits } from '../kit/ends.ts';
import { type ExpertNames, mlp, moe } from '../kit/feed-forward.ts';
import { factor, type ValuesOf } from '../kit/hparams.ts';
import type { LayerBuilder } from '../kit/layer-builder.ts';
import { matrices } from '../kit/matrices.ts';
import { llamaVocabulary } from './llama.ts';

const multiplier = (name: string, key: string) => factor(name, key, { default: 1 });

export const graniteHparams = {
  ...llamaDecoder,
  headDim: headDim({ isImplicit: true }),
  attentionScale: multiplier('attention_multiplier', 'attention.scale'),
  embeddingScale: multiplier('embedding_multiplier', 'embedding_scale'),
  residualScale: multiplier('residual_multiplier', 'residual_scale'),
  logitDivisor: multiplier('logits_scaling', 'logit_scale'),
};
type Dense = ValuesOf<typeof graniteHparams>;

/** The fields that Granite 4.0 has too. */
export const graniteEnds = {
  embed: (l, h) => embedding(l, h, h.embeddingScale),
  head: (l, h) => logits(l, h, { scale: 1 / h.logitDivisor }),
} satisfies Partial<FamilyDefinition<Dense>>;

function common<H extends Dense>(feedForward: (l: LayerBuilder, x: Register, h: H) => Register) {
  return {
    ...graniteEnds,
    layer(l, h) {
      const x = l.norm('input_layernorm', 'attn_norm');
      const scale = h.attentionScale;
      const attended = attention(l, x, h, { interleaved: true, scale, outputBias: 'optional' });
      l.residual(attended, h.residualScale);
      const y = l.norm('post_attention_layernorm', 'ffn_norm');
      l.residual(feedForward(l, y, h), h.residualScale);
    },
    vocabulary: llamaVocabulary,
  } satisfies Partial<FamilyDefinition<H>>;
}

export const granite = defineFamily({
  architecture: 'granite',
  classes: ['GraniteForCausalLM'],
  lora: { applied: matrices.dense },
  hparams: graniteHparams,
  ...common<Dense>((l, x, h) => mlp(l, x, h.feedForward, { bias: 'optional' })),
});

const sparse = { ...graniteHparams, ...expertCounts('num_local_experts') };

export const graniteExpertNames: ExpertNames = {
  router: 'block_sparse_moe.router.layer',
  gateUp: 'block_sparse_moe.input_linear.weight',
  gate: { each: 'block_sparse_moe.experts.{E}.gate_proj.weight' },
  up: { each: 'block_sparse_moe.experts.{E}.up_proj.weight' },
  down: {
    all: 'block_sparse_moe.output_linear.weight',
    each: 'block_sparse_moe.experts.{E}.down_proj.weight',
  },
};

export const graniteExpertSpellings: Spellings = {
  'router.weight': 'router.layer.weight',
  'experts.gate_up_proj': 'input_linear.weight',
  'experts.down_proj': 'output_linear.weight',
};

export const graniteMoe = defineFamily({
  architecture: 'granitemoe',
  classes: ['GraniteMoeForCausalLM'],
  savedAs: { spellings: graniteExpertSpellings },
  lora: { applied: matrices.sparse },
  hparams: sparse,
  ...common<ValuesOf<typeof sparse>>((l, x, h) => moe(l, x, h, h.feedForward, graniteExpertNames)),
});
