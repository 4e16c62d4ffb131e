/** The generated models of the full-size tests. */

import { generateCheckpoint } from '../support/checkpoints/generate.ts';
import { generateRealShapes } from '../support/checkpoints/real-shapes.ts';
import type { VirtualCheckpoint } from '../support/checkpoints/virtual.ts';

const WIDTH = 256;
const LAYERS = 'SSSSSF'.repeat(5);
/** The BF16 bytes of one expert in all layers. */
const EXPERT_BYTES = LAYERS.length * 3 * WIDTH * WIDTH * 2;

/**
 * Generates Gemma 4 26B-A4B, or a model of another size that is cheap to run: it also has 30 layers, but they are
 * narrow, and a token uses only two of their experts.
 *
 * @param size `26B`, or megabytes such as `100MB`
 */
export async function generateModel(size: string): Promise<VirtualCheckpoint> {
  if (size === '26B') return await generateRealShapes('gemma-4-26B-A4B-it');
  const count = Math.round((1e6 * Number(/^(\d+)MB$/.exec(size)?.[1])) / EXPERT_BYTES);
  if (!(count > 2)) throw new Error(`the size must be 26B, or 30MB or more, not ${size}`);
  return generateCheckpoint({
    name: 'generated',
    seed: 1,
    dtype: 'BF16',
    shards: 1,
    vocabulary: 1024,
    hidden: WIDTH,
    layers: LAYERS,
    heads: 2,
    kvHeads: 1,
    globalKvHeads: 1,
    headDim: 32,
    globalHeadDim: 64,
    keysAreValues: true,
    dense: 32,
    experts: { count, used: 2, width: WIDTH, form: 'stacked' },
  });
}
