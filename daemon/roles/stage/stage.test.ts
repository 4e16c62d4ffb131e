/** Goal: a machine maps no more files than its limit, however many layers it runs. */

import { expect, test } from 'vitest';
import { openLayers } from '../../../cluster-tests/forward/large-layers.ts';
import { measuredModel } from '../../core/models/forward/measured-model.ts';
import type { ForwardKernels, LayerJob } from '../../ports/index.ts';
import { StageWeights, type Variant } from './stage.ts';

/** @returns how many layers were prepared during each run, and at the end */
async function countPrepared(
  locate: Variant['weights']['locate'],
  order: readonly number[],
  cacheBytes = Infinity,
) {
  const { forward, tensors, fileDigests } = await openLayers('fixtures/tiny-gemma4', 16);
  const model = measuredModel(forward, 16, { perplexity: false, output: false });
  let [mapped, loads] = [0, 0];
  const seen: number[] = [];
  const kernels = {
    threads: 1,
    prepareLayer: async () => {
      mapped++;
      loads++;
      const run = async () => ({ bad: [seen.push(mapped)] });
      return { scratchBytes: () => 1, run, close: () => mapped-- };
    },
  } as unknown as ForwardKernels;
  const variant = { forward, model, tensors, fileDigests, index: 0, weights: { locate } };
  const weights = new StageWeights(variant, kernels, 4, cacheBytes);
  const layers = [];
  for (const index of [0, 1, 2, 3]) layers.push(await weights.layer(index));
  for (const index of order) await layers[index]?.run({} as LayerJob);
  return { seen, mapped, loads };
}

test('layers beyond the limit are mapped only while they run', async () => {
  const locate = async (layer: number) => [
    ['a', 'b'].map((file) => ({ path: `${layer}/${file}`, offset: 0, rows: 1 })),
  ];
  expect(await countPrepared(locate, [0, 1, 2, 3])).toMatchObject({
    seen: [2, 2, 3, 3],
    mapped: 2,
  });
});

test('layers beyond the page cache are not mapped before their turn', async () => {
  const locate = async () => [[{ path: 'model', offset: 0, rows: 1 }]];
  expect(await countPrepared(locate, [0, 1, 2, 3], 1)).toMatchObject({ seen: [1, 2, 2, 2] });
});

test('only one layer with computed weights is held, for all of its slices', async () => {
  const locate = async () => [[{ rows: 1, bytes: 1, read: async () => undefined }]];
  const counts = await countPrepared(locate, [0, 0, 1, 1, 0]);
  expect(counts).toEqual({ seen: [1, 1, 1, 1, 1], mapped: 1, loads: 3 });
});
