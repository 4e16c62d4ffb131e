/** GLM-4.5 to 4.7, and what the later GLMs share with them: the vocabulary and the MTP layer. */

import { lastLayerAsMtp } from '../../checkpoint/normalize/large-mixtures.ts';
import { attention } from '../kit/attention.ts';
import { decoder, epsilon } from '../kit/decoder-hparams.ts';
import {
  defineFamily,
  type FamilyDefinition,
  withRuleName,
  withTokenIds,
} from '../kit/define-family.ts';
import type { EndSizes } from '../kit/ends.ts';
import type { Hparam, ValuesOf } from '../kit/hparams.ts';
import { matrices } from '../kit/matrices.ts';
import { type LayerCounts, layers, mtpLayers, withMtpLayer } from '../kit/mtp-layer.ts';
import { rope, rotated } from '../kit/rope-hparams.ts';
import { scoredExperts, scoredMoe } from '../kit/scored-experts.ts';

/** No file of the checkpoint names these. */
const SPECIAL_TOKENS = {
  bos: '[gMASK]',
  eot: '<|user|>',
  unknown: '<|endoftext|>',
  eom: '<|observation|>',
};

const vocabulary = withTokenIds(SPECIAL_TOKENS, withRuleName('llama-bpe', 'glm4'));

/** The fields of a GLM with this layer. */
export function glm<H extends EndSizes & LayerCounts>(layer: FamilyDefinition<H>['layer']) {
  return {
    ...withMtpLayer,
    savedAs: { normalizers: [lastLayerAsMtp] },
    vocabulary,
    layer,
    mtp(builderAt, h) {
      if (h.mtpLayers === 0) return;
      layer(builderAt({ source: 'mtp.', name: `blk.${h.layers}.` }), h, h.layers, 0);
      const l = builderAt({ source: 'mtp.', name: `blk.${h.layers}.nextn.` });
      l.tensor('eh_proj.weight', 'eh_proj.weight', [h.hidden, 2 * h.hidden]);
      l.normWeight('enorm', 'enorm', h.hidden);
      l.normWeight('hnorm', 'hnorm', h.hidden);
      l.normWeight('shared_head.norm', 'shared_head_norm', h.hidden);
      for (const name of ['embed_tokens', 'shared_head.head']) {
        const shape = [h.vocabulary, h.hidden];
        l.tensor(`${name}.weight`, `${name.replace('.', '_')}.weight`, shape, { optional: true });
      }
    },
  } satisfies Partial<FamilyDefinition<H>>;
}

const qkNorm: Hparam<boolean> = {
  read: (config) => config.boolean('use_qk_norm', { default: false }),
  readBack: (facts) => ({ use_qk_norm: facts.has('blk.0.attn_q_norm.weight') }),
};

const hparams = {
  ...decoder,
  ...scoredExperts({ scale: 1, dense: 1 }),
  ...{ layers, mtpLayers, rotated, qkNorm },
  epsilon: epsilon(1e-5),
  rope: rope({ share: 0.5, lacksFactors: true }),
};

export const glm4Moe = defineFamily({
  architecture: 'glm4moe',
  classes: ['Glm4MoeForCausalLM'],
  lora: {
    applied: [...matrices.ends, ...matrices.attention, ...matrices.scoredMoe],
    isGroupedByUnsloth: true,
  },
  hparams,
  ...glm<ValuesOf<typeof hparams>>((l, h, n) => {
    const x = l.norm('input_layernorm', 'attn_norm');
    l.residual(attention(l, x, h, { qkNorm: h.qkNorm }));
    const y = l.norm('post_attention_layernorm', 'post_attention_norm');
    l.residual(scoredMoe(l, y, h, n));
  }),
});
