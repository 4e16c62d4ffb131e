/**
 * Goal: a plan never promises that a layer fits where it does not.
 * Method: the scratch of every layer of the embedded models without its weights, beside what the executor asks
 * for once it has them, for each instruction set of this CPU, micro-batches and threads.
 */

import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';
import { withGram } from '../../daemon/core/models/forward/with-gram.ts';
import { layerScratch, openKernels, openNative } from './native-model.ts';

const fixture = (name: string): string =>
  fileURLToPath(new URL(`../../fixtures/${name}`, import.meta.url));
const ubatches = [
  { chunks: 1, positions: 16 },
  { chunks: 1, positions: 512 },
  { chunks: 3, positions: 128 },
  { chunks: 16, positions: 512 },
];

const THREADS = 3;
const best = openKernels();
const { isas } = best;
best.close();

test.each(isas)("a layer's scratch memory is known without its weights with %s", async (isa) => {
  const kernels = openKernels({ isa, threads: THREADS });
  try {
    for (const name of [
      'tiny-gemma4',
      'tiny-gemma4-e',
      'published/qwen35-moe',
      'published/gpt-oss',
      'published/deepseek4',
      'published/nemotron3',
    ]) {
      const model = await openNative(kernels, fixture(name));
      const { layers, head } = model.forward;
      const inIntegers = layers.slice(-1).flatMap((layer) => {
        return (['I8', 'I16'] as const).map((precision) => ({ ...withGram(layer), precision }));
      });
      for (const layer of [...layers, head, ...inIntegers]) {
        const asked = await layerScratch(model, layer, ubatches);
        const sizes = ubatches.map((ubatch) => ({ ...ubatch, threads: THREADS }));
        expect(sizes.map((size) => kernels.sizeScratch(layer, size))).toEqual(asked);
      }
    }
  } finally {
    kernels.close();
  }
});
