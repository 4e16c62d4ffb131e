/** Qwen3-VL, dense and with experts. For text its layers are those of Qwen3; only pictures use the sections and deepstack. */

import { deepstackLayers, describeQwenEncoder } from '../../encoders/qwen.ts';
import type { ModelTensor } from '../../family.ts';
import type { Register } from '../../forward.ts';
import { u32 } from '../../key-values.ts';
import { attention } from '../../kit/attention.ts';
import { decoder, headDim, qwenExperts, tiedByClass } from '../../kit/decoder-hparams.ts';
import { defineFamily } from '../../kit/define-family.ts';
import { mlp, moe, softmaxRouter } from '../../kit/feed-forward.ts';
import type { Hparam, ValuesOf } from '../../kit/hparams.ts';
import { BRANCH, type LayerBuilder } from '../../kit/layer-builder.ts';
import { matrices } from '../../kit/matrices.ts';
import { mropeSections, rope } from '../../kit/rope-hparams.ts';
import { withForm } from '../../stored-form.ts';

const deepstack: Hparam<number> = {
  // MLX drops vision_config. With the usual count, the model still fits the mmproj file of its base.
  read: (config) => deepstackLayers(config)?.length ?? 3,
  write: (count) => [u32('n_deepstack_layers', count)],
};

const dense = {
  ...decoder,
  headDim: headDim({ default: 128 }),
  rope: rope({ base: 500_000, lacksFactors: true }),
  sections: mropeSections([24, 20, 20]),
  deepstack,
};

export const qwen3Vl = defineFamily({
  architecture: 'qwen3vl',
  classes: ['Qwen3VLForConditionalGeneration'],
  lora: { applied: matrices.dense },
  hparams: dense,
  layer(l, h) {
    l.residual(attention(l, l.norm('input_layernorm', 'attn_norm'), h, { qkNorm: true }));
    l.residual(mlp(l, l.norm('post_attention_layernorm', 'ffn_norm'), h.feedForward));
  },
  encoders: describeQwenEncoder,
});

/** The published experts are transposed, and those that transformers 5 saves under the same names are not. */
const isTransposed: Hparam<boolean, Readonly<Record<'hidden' | 'expertWidth', number>>> = {
  read: (_, h, { tensors, unusable }) => {
    const all = [...tensors.values(), ...unusable.values()];
    const rowsOf = (part: string) =>
      all.find(({ name }) => name.endsWith(`.experts.${part}_proj`))?.shape[1];
    // One of the two may be square, but never both.
    return rowsOf('gate_up') === h.hidden && rowsOf('down') === h.expertWidth;
  },
};

// transformers ignores norm_topk_prob here, and always normalizes.
const { normalized: _ignored, ...expertRows } = qwenExperts(true);
const sparse = { ...dense, ...expertRows, isTransposed, tied: tiedByClass };

function transposedMoe(l: LayerBuilder, x: Register, h: ValuesOf<typeof sparse>): Register {
  const { experts, hidden, expertWidth: width } = h;
  const routing = softmaxRouter(l, x, h, { source: 'mlp.gate' });
  const transposed = (tensor: ModelTensor, columns: number, rows: number): ModelTensor =>
    withForm({ ...tensor, shape: [columns, rows, experts] }, { isTransposed: true });
  l.tensor('mlp.experts.gate_up_proj', 'ffn_gate_exps.weight', [experts, width, hidden], {
    sourceShape: [experts, hidden, 2 * width],
    convert: (both) =>
      ['gate', 'up'].map((part) => {
        const half = transposed({ ...both, name: both.name.replace('gate', part) }, hidden, width);
        return withForm(half, { alternating: 'halves', isOdd: part === 'up' });
      }),
  });
  l.tensor(undefined, 'ffn_up_exps.weight', [experts, width, hidden]);
  l.tensor('mlp.experts.down_proj', 'ffn_down_exps.weight', [experts, hidden, width], {
    sourceShape: [experts, width, hidden],
    convert: (tensor) => transposed(tensor, width, hidden),
  });
  l.ops.experts({ into: BRANCH, from: x, routing, used: h.expertsUsed, activation: 'silu' });
  return BRANCH;
}

export const qwen3VlMoe = defineFamily({
  architecture: 'qwen3vlmoe',
  classes: ['Qwen3VLMoeForConditionalGeneration'],
  lora: { applied: matrices.sparse, isGroupedByUnsloth: true },
  hparams: sparse,
  layer(l, h) {
    l.residual(attention(l, l.norm('input_layernorm', 'attn_norm'), h, { qkNorm: true }));
    const y = l.norm('post_attention_layernorm', 'ffn_norm');
    l.residual(h.isTransposed ? transposedMoe(l, y, h) : moe(l, y, h, h.expertWidth));
  },
  encoders: describeQwenEncoder,
});
