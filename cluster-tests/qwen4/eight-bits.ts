/** Qwen4 with its n-gram table in FP8, and with the same numbers in BF16, computed here and not by the kernels. */

import { type Edited, openPublished } from '../published/edited.ts';
import { values } from '../published/fp8.ts';
import { seededRandom } from '../support/checkpoints/random.ts';
import { encodeWeights } from '../support/checkpoints/safetensors.ts';

// It is exact in BF16, but its products are not.
const FACTOR = 3 / 512 + 1 / 16384;
const SHARD = /shard_\d+\.weight$/;

export async function openEightBits(): Promise<Record<'eight' | 'wide', Edited>> {
  const [eight, wide] = [await openPublished('qwen4-moe'), await openPublished('qwen4-moe')];
  const random = seededRandom(1);
  for (const [name, { shape, bytes }] of wide.tensors) {
    if (!SHARD.test(name)) continue;
    const codes = Uint8Array.from(
      { length: bytes.length / 2 },
      () => random.below(values.length) | (random.below(2) << 7),
    );
    const numbers = Float32Array.from(
      codes,
      (code) => (code < 128 ? 1 : -1) * (values[code & 127] ?? 0) * FACTOR,
    );
    wide.tensors.set(name, { dtype: 'BF16', shape, bytes: encodeWeights(numbers, 'BF16') });
    eight.tensors.set(name, { dtype: 'F8_E4M3', shape, bytes: codes });
    const factor = encodeWeights(Float32Array.of(FACTOR), 'BF16');
    eight.tensors.set(name.replace(SHARD, 'weight_scale'), {
      dtype: 'BF16',
      shape: [1],
      bytes: factor,
    });
  }
  const settings = { quant_method: 'fp8', weight_block_size: [128, 128] };
  eight.edit('config.json', (config) => ({ ...config, quantization_config: settings }));
  return { eight, wide };
}
