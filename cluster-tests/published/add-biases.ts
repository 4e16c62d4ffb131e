/**
 * Add biases: the same checkpoint, in which some products of each layer have a bias.
 *
 *   directory + names of products ──▶ addBiases ──▶ another directory
 */

import { cp, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { seededRandom } from '../support/checkpoints/random.ts';
import { rewriteSafetensors } from '../support/checkpoints/rewrite-safetensors.ts';
import { encodeWeights } from '../support/checkpoints/safetensors.ts';

/** @param products as `q_proj` */
export async function addBiases(
  from: string,
  to: string,
  products: readonly string[],
): Promise<void> {
  await cp(from, to, { recursive: true });
  const file = join(to, 'model.safetensors');
  const random = seededRandom(1);
  const changed = rewriteSafetensors(await readFile(file), (tensors) =>
    tensors.flatMap((tensor) => {
      const [, layer, product = ''] = /^(.*\.layers\..*\.)(\w+)\.weight$/.exec(tensor.name) ?? [];
      if (!products.includes(product)) return [tensor];
      const numbers = Float32Array.from({ length: tensor.shape[0] ?? 0 }, () => random.normal());
      const bytes = Buffer.from(encodeWeights(numbers, 'BF16'));
      const name = `${layer}${product}.bias`;
      return [tensor, { name, dtype: 'BF16', shape: [numbers.length], bytes }];
    }),
  );
  await writeFile(file, changed);
}
