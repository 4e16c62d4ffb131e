/**
 * Reads the values of decoder-config.ts from the metadata of a GGUF.
 *
 *   GgufFacts ──▶ decoderConfigOf ──▶ config.json values  (read next: gguf-checkpoint.ts)
 */

import type { JsonObject } from '../../checkpoint/json.ts';
import type { GgufFacts } from '../gguf-facts.ts';
import { STORED } from './rope-config.ts';

export function decoderConfigOf(facts: GgufFacts, architecture = ''): JsonObject {
  const heads = facts.number('attention.head_count');
  const hidden = facts.number('embedding_length');
  const experts = facts.number('expert_count', 0);
  return {
    architectures: [architecture],
    num_hidden_layers: facts.number('block_count'),
    max_position_embeddings: facts.number('context_length'),
    hidden_size: hidden,
    vocab_size: facts.vocabulary,
    num_attention_heads: heads,
    num_key_value_heads: facts.number('attention.head_count_kv', heads),
    head_dim: facts.number('attention.key_length', hidden / heads),
    rms_norm_eps: facts.number('attention.layer_norm_rms_epsilon'),
    rope_parameters: ropeOf(facts),
    tie_word_embeddings: !facts.has('output.weight'),
    // Pure MoE files may lack it.
    intermediate_size: facts.number('feed_forward_length', experts > 0 ? 1 : undefined),
    ...(experts > 0 && {
      num_experts: experts,
      num_experts_per_tok: facts.number('expert_used_count'),
      moe_intermediate_size: facts.number('expert_feed_forward_length'),
      norm_topk_prob: true,
    }),
  };
}

function ropeOf(facts: GgufFacts): JsonObject {
  const rope_theta = facts.number('rope.freq_base', 10_000);
  if (facts.factors !== undefined) {
    return { rope_theta, rope_type: STORED, factors: facts.factors };
  }
  const rope_type = facts.text('rope.scaling.type') ?? 'none';
  if (rope_type === 'none') return { rope_theta, rope_type: 'default' };
  const scaling = { rope_theta, rope_type, factor: facts.number('rope.scaling.factor') };
  if (rope_type !== 'yarn') return scaling;
  return {
    ...scaling,
    original_max_position_embeddings: facts.number('rope.scaling.original_context_length'),
    beta_fast: facts.number('rope.scaling.yarn_beta_fast', 32),
    beta_slow: facts.number('rope.scaling.yarn_beta_slow', 1),
    mscale_all_dim: facts.number('rope.scaling.yarn_log_multiplier', 0),
    llama_4_scaling_beta: facts.number('attention.temperature_scale', 0),
  };
}
