/** Goal: experts that work in a latent space get Gram matrices, whatever the ratio of its width to the hidden state's. */

import { expect, onTestFinished, test } from 'vitest';
import { withGram } from '../../daemon/core/models/forward/with-gram.ts';
import { openListedModel } from '../adapters/listings.ts';
import { makeScratch } from '../support/quantd.ts';
import { layerScratch, openKernels, openNative } from './native-model.ts';

test('the tokens of latent experts are weighted by their latent input', async () => {
  const scratch = await makeScratch('latent');
  const kernels = openKernels();
  onTestFinished(() => scratch.remove().finally(() => kernels.close()));
  const checkpoint = await openListedModel('nemotron-latent');
  const model = await openNative(kernels, await checkpoint.write(scratch.path));
  const layers = model.forward.layers.map(withGram);
  for (const layer of layers) await layerScratch(model, layer, [{ chunks: 1, positions: 16 }]);
  const experts = layers.flatMap(({ operations }) =>
    operations.filter(({ kind }) => kind === 'experts'),
  );
  expect(experts).toMatchObject([{ hidden: 'latent' }, { hidden: 'latent' }]);
});
