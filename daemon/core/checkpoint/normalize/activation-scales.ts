/** Drops what other programs need to quantize activations and the KV cache. llama.cpp does that in its own way. */

import type { Normalizer } from './rewrite.ts';

const ACTIVATION_SCALE =
  /\.(?:(?:input|output|[qkv])_(?:global_)?scale|k_proj\.k_bias|v_proj\.v_bias)$/;

export const withoutActivationScales: Normalizer = (tensors, config) => {
  // In any other checkpoint, a tensor of such a name may be a weight.
  const isQuantized =
    Boolean(config['quantization_config'] ?? config['compression_config']) ||
    tensors.some(({ name }) => name.endsWith('.weight_scale'));
  return isQuantized ? tensors.filter(({ name }) => !ACTIVATION_SCALE.test(name)) : tensors;
};
