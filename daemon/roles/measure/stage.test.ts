/** Goal: a machine maps no more files than its limit, however many layers it runs. */

import { expect, test } from 'vitest';
import { openLayers } from '../../../cluster-tests/forward/large-layers.ts';
import { measuredModel } from '../../core/models/forward/measured-model.ts';
import type { ForwardKernels, LayerJob } from '../../ports/index.ts';
import { StageWeights, type Variant } from './stage.ts';

test('layers beyond the limit are mapped only while they run', async () => {
  const { forward, tensors, fileDigests } = await openLayers('fixtures/tiny-gemma4', 16);
  const model = measuredModel(forward, 16, { perplexity: false, output: false });
  const locate: Variant['weights']['locate'] = async (layer) => [
    ['a', 'b'].map((file) => ({ path: `${layer}/${file}`, offset: 0, rows: 1 })),
  ];
  let mapped = 0;
  const seen: number[] = [];
  const kernels = {
    threads: 1,
    prepareLayer: async () => {
      mapped++;
      const run = async () => ({ bad: [seen.push(mapped)] });
      return { scratchBytes: () => 1, run, close: () => mapped-- };
    },
  } as unknown as ForwardKernels;
  const variant = { forward, model, tensors, fileDigests, index: 0, weights: { locate } };
  const weights = new StageWeights(variant, kernels, 4);
  const layers = [];
  for (const index of [0, 1, 2, 3]) layers.push(await weights.layer(index));
  for (const layer of layers) await layer.run({} as LayerJob);
  expect([seen, mapped]).toEqual([[2, 2, 3, 3], 2]);
});
