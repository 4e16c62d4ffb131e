/**
 * The linear attention (gated delta rule) of most Qwen3.5 layers, kernels/DET-1.md §13.
 *
 *   matmuls ──▶ convolution ──▶ q, k, v ──▶ gated delta recurrence ──▶ norm, gate ──▶ matmul
 */

import type { LayerWriter } from '../forward/layer-writer.ts';
import type { Register } from '../forward.ts';

export interface LinearHeads {
  /** Value heads. */
  readonly heads: number;
  /** Query and key heads. */
  readonly keyHeads: number;
  /** Numbers per head. */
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
  // Each register is named after its tensor.
  for (const name of inputs) layer.matmul(name, from, `${name}.weight`);

  layer.convolve('attn_qkv', 'ssm_conv1d.weight');
  layer.split('attn_qkv', { queries: keys, keys, values });
  // Normalizes heads to length 1, and query heads to 1 / √width.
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
