/** Spark-X2.5: fused q, k and v, a gate for each head, and RoPE on a part of each head that differs by layer. */

import { u32 } from '../key-values.ts';
import { attend, outputGates } from '../kit/attention.ts';
import { headDim, llamaDecoder, sizes } from '../kit/decoder-hparams.ts';
import { defineFamily } from '../kit/define-family.ts';
import { mlp } from '../kit/feed-forward.ts';
import { fixed, type Hparam } from '../kit/hparams.ts';
import { localRope, slidingWindow, withFlatRope } from '../kit/layer-kinds.ts';
import { matrices } from '../kit/matrices.ts';
import { readRotated } from '../kit/rope-config.ts';
import { rotated, unscaledRope } from '../kit/rope-hparams.ts';

const LOCAL_WIDTH = 'rope.dimension_count_swa';

/** The rotated numbers of a head in layers with a window. */
const localWidth: Hparam<number, { readonly headDim: number }> = {
  read: (config, h) => readRotated(config, h.headDim, 1, 'rope_local_share') ?? h.headDim,
  write: (width) => [u32(LOCAL_WIDTH, width)],
  readBack: (facts) => ({ rope_local_share: facts.number(LOCAL_WIDTH) / facts.headDim }),
};

const noBias = 'llama.cpp has no such bias';
const headGates = 'llama.cpp gates the output of every head with a sigmoid';

export const spark = defineFamily({
  architecture: 'spark2_5',
  classes: ['Spark2_5ForCausalLM'],
  config: ({ file, values }) => withFlatRope(file, values),
  lora: { applied: [...matrices.ends, ...matrices.mlp, 'attn_qkv', 'attn_gate', 'attn_output'] },
  hparams: {
    ...sizes,
    ...slidingWindow,
    ...{ rotated, localRope, localWidth },
    headDim: headDim(),
    rope: unscaledRope({ share: 1 }),
    vocabularyKey: llamaDecoder.vocabularyKey,
    activation: fixed('hidden_act', 'gelu', 'it must be gelu'),
    attentionBias: fixed('attention_bias', false, noBias),
    mlpBias: fixed('mlp_bias', false, noBias),
    gated: fixed('headwise_attn_output_gate', true, headGates),
    gateActivation: fixed('gate_attn_act_mode', 'sigmoid', headGates),
  },
  layer(l, h, n) {
    const x = l.norm('input_layernorm', 'attn_norm');
    const [queries, keys] = [h.heads * h.headDim, h.kvHeads * h.headDim];
    const fused = l.linear(x, 'self_attn.q_k_v_proj', 'attn_qkv', {
      into: 'fused',
      rows: queries + 2 * keys,
    });
    l.ops.split(fused, { queries, keys, values: keys });
    const gates = outputGates(l, x, 'g_proj', h.heads);
    const local = h.sliding[n] && {
      window: h.window,
      rope: { ...h.localRope, width: h.localWidth },
    };
    l.residual(attend(l, h, { gates, names: { output: 'out_proj' }, ...local }));
    // The checkpoint has the exact GELU, llama.cpp and quantd the one with tanh.
    const y = l.norm('post_attention_layernorm', 'ffn_norm');
    l.residual(mlp(l, y, h.feedForward, { activation: 'gelu' }));
  },
});
