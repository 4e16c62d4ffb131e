/**
 * Linear attention: what most layers of Qwen3.5 have in place of attention, kernels/DET-1.md §13.
 *
 *   products ──▶ convolution ──▶ q, k, v ──▶ gated delta recurrence ──▶ norm, gate ──▶ product
 */

import type { LayerWriter } from '../forward/layer-writer.ts';
import type { Register } from '../forward.ts';

export interface LinearHeads {
  /** Of values. */
  readonly heads: number;
  /** Of queries and keys. */
  readonly keyHeads: number;
  /** Numbers a head. */
  readonly width: number;
}

interface LinearOptions extends LinearHeads {
  readonly into: Register;
  readonly from: Register;
  readonly epsilon: number;
}

export function linearAttention(layer: LayerWriter, options: LinearOptions): void {
  const { into, from, epsilon, heads, keyHeads, width } = options;
  const keys = keyHeads * width;
  const values = heads * width;

  const inputs = ['attn_qkv', 'attn_gate', 'ssm_beta', 'ssm_alpha'];
  layer.collect(
    from,
    inputs.map((name) => `${name}.weight`),
  );
  // Each register is called as its tensor.
  for (const name of inputs) layer.matmul(name, from, `${name}.weight`);

  layer.convolve('attn_qkv', 'ssm_conv1d.weight');
  layer.split('attn_qkv', { queries: keys, keys, values });
  // Heads of length 1, and those of the queries of 1 / √width.
  for (const [register, divisor] of Object.entries({ queries: width, keys: Math.sqrt(width) })) {
    layer.norm(register, register, { width, epsilon: Math.fround(epsilon) / width });
    layer.scale(register, 1 / divisor);
  }
  layer.bias('ssm_alpha', 'ssm_dt.bias');
  layer.delta({
    into: 'values',
    queries: 'queries',
    keys: 'keys',
    decays: 'ssm_alpha',
    strengths: 'ssm_beta',
    weight: 'ssm_a',
    width,
  });

  layer.norm('values', 'values', { width, weight: 'ssm_norm.weight', epsilon });
  layer.gate('values', 'attn_gate', 'values', 'silu');
  layer.collect('values', ['ssm_out.weight']);
  layer.matmul(into, 'values', 'ssm_out.weight');
}
