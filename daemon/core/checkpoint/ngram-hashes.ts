/**
 * Moves the constants of Qwen4's n-gram hash from three small tensors into config.json.
 *
 *   hashTensors ──▶ their bytes ──▶ withHashes ──▶ config.json with `ngram_hashes`
 *
 * A GGUF has them as keys, and other machines get only the config and the headers of a checkpoint.
 */

import type { UnusableTensor } from './checkpoint.ts';
import type { JsonObject } from './json.ts';

export const HASH_TENSOR: RegExp =
  /\.ple_embedding\.(layer_multipliers|ngram_heads_offsets|ngram_heads_vocab_sizes)$/;
export const HASHES = 'ngram_hashes';
// The published model has 16 heads.
export const HASH_VALUES_MAX = 256;

/** Those of the first layer that has any; the family refuses a second such layer. */
export function hashTensors(unusable: ReadonlyMap<string, UnusableTensor>): UnusableTensor[] {
  return [...unusable.values()]
    .filter(({ name, dtype }) => dtype === 'I64' && HASH_TENSOR.test(name))
    .filter(({ bytes }) => bytes > 0 && bytes <= 8 * HASH_VALUES_MAX)
    .slice(0, 3);
}

/** The values become decimal texts, since a JSON number has only 53 bits. */
export function withHashes(
  config: JsonObject,
  tensors: readonly { readonly name: string; readonly values: Uint8Array }[],
): JsonObject {
  if (tensors.length === 0) return config;
  const lists = tensors.map(({ name, values }) => {
    const view = new DataView(values.buffer, values.byteOffset, values.length);
    const texts = Array.from(
      { length: values.length / 8 },
      (_, at) => `${view.getBigUint64(8 * at, true)}`,
    );
    return [HASH_TENSOR.exec(name)?.[1], texts];
  });
  return { ...config, [HASHES]: Object.fromEntries(lists) };
}
