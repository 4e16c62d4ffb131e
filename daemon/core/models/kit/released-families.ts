/**
 * The families that 0.3.0 knew, whose files and stored sums keep their bytes. A new family is not listed here.
 *
 * The config that is read back from a GGUF is hashed as JSON text into the ids of sums and matrices
 * (forward/description.ts), so the order of its keys counts. That of a later family has the order of its rows;
 * cluster-tests/released/model-digests.test.ts pins both.
 */

import type { JsonObject } from '../../checkpoint/json.ts';

const DECODER_ORDER =
  `architectures num_hidden_layers max_position_embeddings hidden_size vocab_size
  num_attention_heads num_key_value_heads head_dim rms_norm_eps rope_parameters tie_word_embeddings
  intermediate_size num_experts num_experts_per_tok moe_intermediate_size norm_topk_prob sliding_window layer_types
  partial_rotary_factor linear_conv_kernel_dim linear_num_key_heads linear_num_value_heads linear_key_head_dim
  linear_value_head_dim shared_expert_intermediate_size`.split(/\s+/);

const GEMMA4_ORDER =
  `architectures num_hidden_layers max_position_embeddings hidden_size vocab_size layer_types
  sliding_window num_attention_heads num_key_value_heads num_global_key_value_heads head_dim global_head_dim
  attention_k_eq_v num_kv_shared_layers intermediate_size use_double_wide_mlp hidden_size_per_layer_input
  rms_norm_eps final_logit_softcapping tie_word_embeddings rope_parameters enable_moe_block num_experts
  top_k_experts moe_intermediate_size`.split(/\s+/);

/** By the first class of a family: the entries that differ from those of its rows. */
const released: Readonly<Record<string, JsonObject>> = {
  LlamaForCausalLM: {},
  Mistral3ForConditionalGeneration: {},
  SmolLM3ForCausalLM: {},
  Qwen2ForCausalLM: {},
  Qwen3ForCausalLM: {},
  Qwen3MoeForCausalLM: {},
  Gemma4AssistantForCausalLM: {},
  GptOssForCausalLM: { norm_topk_prob: true },
  Gemma4ForConditionalGeneration: { architectures: ['Gemma4ForCausalLM'] },
  Qwen3_5ForConditionalGeneration: {
    architectures: ['Qwen3_5ForCausalLM'],
    shared_expert_intermediate_size: 0,
  },
  Qwen3_5MoeForConditionalGeneration: { architectures: ['Qwen3_5MoeForCausalLM'] },
};

export const isReleased = (firstClass: string): boolean => Object.hasOwn(released, firstClass);

export function asReleased(firstClass: string, config: JsonObject): JsonObject {
  if (!isReleased(firstClass)) return config;
  const order = firstClass.startsWith('Gemma4') ? GEMMA4_ORDER : DECODER_ORDER;
  const entries = Object.entries({ ...config, ...released[firstClass] });
  return Object.fromEntries(entries.sort(([a], [b]) => order.indexOf(a) - order.indexOf(b)));
}
