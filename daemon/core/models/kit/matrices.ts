/** The matrices of the usual blocks by their GGUF names, for a family's `lora.applied`. */

const ends = ['token_embd', 'output'];
const attention = ['attn_q', 'attn_k', 'attn_v', 'attn_output'];
const mlp = ['ffn_gate', 'ffn_up', 'ffn_down'];
const experts = ['ffn_gate_inp', 'ffn_gate_exps', 'ffn_up_exps', 'ffn_down_exps'];
const sharedExpert = ['ffn_gate_shexp', 'ffn_up_shexp', 'ffn_down_shexp'];

export const matrices = {
  ends,
  attention,
  mlp,
  experts,
  sharedExpert,
  mamba: ['ssm_in', 'ssm_out'],
  linearAttention: ['attn_qkv', 'attn_gate', 'ssm_out'],
  shortConvolution: ['shortconv.in_proj', 'shortconv.out_proj'],
  /** All of a model like Llama. */
  dense: [...ends, ...attention, ...mlp],
  /** All of a model like Mixtral. */
  sparse: [...ends, ...attention, ...experts],
  /** Those of `scoredMoe`, with its dense layers. */
  scoredMoe: [...mlp, ...experts, ...sharedExpert],
} satisfies Record<string, readonly string[]>;
