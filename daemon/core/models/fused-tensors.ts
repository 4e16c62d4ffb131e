/**
 * Maps fused tensors to their parts: matrices with the same input, which one converter stores separately and
 * another as one.
 *
 * Both forms hold the same weights. Importance matrices, patterns of recipes and the forward pass all
 * use this table to find a tensor in the other form.
 */

import type { ModelTensor } from './family.ts';

/** A fused tensor has the rows of its parts in this order; of experts, within each expert. */
const FUSED: Readonly<Record<string, readonly string[]>> = {
  attn_qkv: ['attn_q', 'attn_k', 'attn_v'],
  attn_qkv_gate: ['attn_qkv', 'attn_gate'],
  ssm_beta_alpha: ['ssm_beta', 'ssm_alpha'],
  hc_attn_down_inject: ['hc_attn_down', 'hc_attn_inject'],
  hc_ffn_down_inject: ['hc_ffn_down', 'hc_ffn_inject'],
  ffn_gate_up: ['ffn_gate', 'ffn_up'],
  ffn_gate_up_exps: ['ffn_gate_exps', 'ffn_up_exps'],
  ffn_gate_up_shexp: ['ffn_gate_shexp', 'ffn_up_shexp'],
};

const LAYER_TENSOR = /^(blk\.\d+\.)(\w+)(\.weight|\.bias)$/;

export interface Fusion {
  readonly fused: string;
  readonly parts: readonly string[];
}

/** The fusions that a tensor takes part in, as the whole or as a part, with the names in its layer. */
export function fusionsOf(name: string): Fusion[] {
  const [, layer, stem = '', suffix] = LAYER_TENSOR.exec(name) ?? [];
  const named = (other: string): string => `${layer}${other}${suffix}`;
  return Object.entries(FUSED)
    .filter(([fused, parts]) => fused === stem || parts.includes(stem))
    .map(([fused, parts]) => ({ fused: named(fused), parts: parts.map(named) }));
}

/** Gives each matrix its `aliases`: the tensors that hold its rows in files of the other form. */
export function withAliases<Tensor extends Pick<ModelTensor, 'name' | 'aliases'>>(
  tensors: readonly Tensor[],
): Tensor[] {
  const names = new Set(tensors.map(({ name }) => name));
  const has = (name: string): boolean => names.has(name);
  return tensors.map((tensor) => {
    const { name } = tensor;
    const fusions = name.endsWith('.weight') ? fusionsOf(name) : [];
    // In linear attention attn_qkv is itself a part, and no converter splits it further.
    const whole = fusions.find(({ fused, parts }) => !has(fused) && parts.every(has));
    const split = fusions.find(({ fused, parts }) => fused === name && !parts.some(has));
    const aliases = whole === undefined ? split?.parts : [whole.fused];
    return aliases === undefined ? tensor : { ...tensor, aliases };
  });
}
