/**
 * gpt-oss: 20b, 120b, and their fine-tunes.
 *
 * Heads have sinks, even layers a window, and every matmul a bias. The experts are published in MXFP4;
 * transformers saves them after training as transposed matrices. In both forms the rows of gate and up
 * alternate.
 */

import { sourceDtypes } from '../../checkpoint/checkpoint.ts';
import { gptOssExperts } from '../../checkpoint/normalize/experts.ts';
import type { ModelTensor } from '../family.ts';
import { attention } from '../kit/attention.ts';
import {
  type Decoder,
  decoder,
  epsilon,
  expertCounts,
  headDim,
  slidingLayers,
} from '../kit/decoder-hparams.ts';
import { defineFamily } from '../kit/define-family.ts';
import { softmaxRouter } from '../kit/feed-forward.ts';
import { derived, fixed, type Hparam, integer, refuse, type ValuesOf } from '../kit/hparams.ts';
import { BRANCH, type LayerBuilder } from '../kit/layer-builder.ts';
import { matrices } from '../kit/matrices.ts';
import { rope } from '../kit/rope-hparams.ts';
import { WHOLE_BYTES_MAX, withForm } from '../stored-form.ts';

const expertWidth: Hparam<number, Decoder> = {
  ...derived('expert_feed_forward_length', (h: Decoder) => h.feedForward),
  readBack: (facts) => {
    const width = facts.number('expert_feed_forward_length');
    return { intermediate_size: width, moe_intermediate_size: width };
  },
};

/** The projections whose experts the checkpoint has in MXFP4. */
const packed: Hparam<string[]> = {
  read: (_config, _h, { unusable }) =>
    ['gate_up', 'down'].filter((part) =>
      [...unusable.keys()].some((name) => name.endsWith(`mlp.experts.${part}_proj_blocks`)),
    ),
};

const hparams = {
  ...decoder,
  ...expertCounts(['num_experts', 'num_local_experts']),
  headDim: headDim({ default: 64 }),
  epsilon: epsilon(1e-5),
  rope: rope({ base: 150_000, lacksFactors: true }),
  // llama.cpp always needs an output matrix.
  tied: { ...decoder.tied, read: () => false },
  limit: fixed('swiglu_limit', 7, 'llama.cpp assumes 7'),
  alpha: fixed('swiglu_alpha', 1.702, 'llama.cpp assumes 1.702'),
  sliding: { read: slidingLayers(2).read },
  window: integer('sliding_window', 'attention.sliding_window', { max: 2 ** 24, default: 128 }),
  expertWidth,
  packed,
};
type GptOss = ValuesOf<typeof hparams>;

export const gptOss = defineFamily({
  architecture: 'gpt-oss',
  hasMxfp4Experts: true,
  classes: ['GptOssForCausalLM'],
  lora: {
    applied: matrices.sparse,
    rearranged: ['experts.gate_proj.bias', 'experts.up_proj.bias', 'experts.down_proj.bias'],
    isGroupedByUnsloth: true,
  },
  savedAs: {
    spellings: { 'router.linear': 'router' },
    normalizers: [gptOssExperts],
    hasTransposedExperts: true,
  },
  hparams,
  layer(l, h, n) {
    const x = l.norm('input_layernorm', 'attn_norm');
    const window = h.sliding[n] ? h.window : 0;
    l.residual(attention(l, x, h, { window, sinks: true, outputBias: true }));

    const y = l.norm('post_attention_layernorm', 'post_attention_norm');
    const routing = softmaxRouter(l, y, h, { source: 'mlp.router', bias: true });
    projections(l, h, ['gate', 'up'], [h.expertWidth, h.hidden]);
    projections(l, h, ['down'], [h.hidden, h.expertWidth]);
    l.ops.experts({ into: BRANCH, from: y, routing, used: h.expertsUsed, activation: 'clamped' });
    l.residual(BRANCH);
  },
});

/** Declares the weights and biases of projections that share a tensor of the checkpoint. */
function projections(
  l: LayerBuilder,
  { experts, packed: inBlocks }: GptOss,
  parts: readonly string[],
  [rows, columns]: readonly [number, number],
): void {
  const source = `mlp.experts.${parts.join('_')}_proj`;
  const isPacked = inBlocks.includes(parts.join('_'));
  const allRows = parts.length * rows;
  const most = WHOLE_BYTES_MAX / sourceDtypes.F32;
  if (!isPacked && !l.isGguf && allRows * columns > most) {
    const why = `quantd transposes experts of up to ${most} numbers`;
    refuse({ file: 'config.json' }, 'intermediate_size', why);
  }
  const apart = (tensor: ModelTensor, alternating: 'rows' | 'columns'): ModelTensor[] => {
    if (parts.length === 1) return [tensor];
    const up = { ...tensor, name: tensor.name.replace('gate', 'up') };
    return [tensor, up].map((each) => withForm(each, { alternating, isOdd: each === up }));
  };
  for (const part of parts) {
    // The conversion of the first part yields the second too.
    const from = (suffix: string) => (part === parts[0] ? `${source}${suffix}` : undefined);
    l.tensor(from(isPacked ? '_blocks' : ''), `ffn_${part}_exps.weight`, [experts, rows, columns], {
      sourceShape: isPacked ? [experts, allRows, columns / 32, 16] : [experts, columns, allRows],
      convert: (stored) => {
        const tensor = { ...stored, shape: [columns, rows, experts] };
        return apart(isPacked ? tensor : withForm(tensor, { isTransposed: true }), 'rows');
      },
    });
    l.tensor(from('_bias'), `ffn_${part}_exps.bias`, [experts, rows], {
      keepF32: true,
      sourceShape: [experts, allRows],
      convert: (stored) => apart({ ...stored, shape: stored.shape.with(0, rows) }, 'columns'),
    });
  }
}
