/** Goal: experts that work in a latent space get Gram matrices, whatever the ratio of its width to the hidden state's. */

import { expect, onTestFinished, test } from 'vitest';
import { withGram } from '../../daemon/core/models/forward/with-gram.ts';
import { openPublished } from '../published/edited.ts';
import { numbersOf } from '../reference/small-layer.ts';
import { encodeWeights } from '../support/checkpoints/safetensors.ts';
import { makeScratch } from '../support/quantd.ts';
import { layerScratch, openKernels, openNative } from './native-model.ts';

const [HIDDEN, LATENT, INNER] = [96, 64, 64];

async function writeLatentModel(directory: string): Promise<string> {
  const model = await openPublished('nemotron3');
  model.edit('config.json', (config) => ({ ...config, moe_latent_size: LATENT }));
  const put = (name: string, rows: number, columns: number): void => {
    const bytes = encodeWeights(numbersOf(rows, rows * columns), 'BF16');
    model.tensors.set(name, { dtype: 'BF16', shape: [rows, columns], bytes });
  };
  for (const name of [...model.tensors.keys()]) {
    if (/\.experts\.\d+\.up/.test(name)) put(name, INNER, LATENT);
    if (/\.experts\.\d+\.down/.test(name)) put(name, LATENT, INNER);
    if (!name.endsWith('.gate.weight')) continue;
    put(name.replace('gate', 'fc1_latent_proj'), LATENT, HIDDEN);
    put(name.replace('gate', 'fc2_latent_proj'), HIDDEN, LATENT);
  }
  return await model.write(directory);
}

test('the tokens of latent experts are weighted by their latent input', async () => {
  const scratch = await makeScratch('latent');
  const kernels = openKernels();
  onTestFinished(() => scratch.remove().finally(() => kernels.close()));
  const model = await openNative(kernels, await writeLatentModel(scratch.path));
  const layers = model.forward.layers.map(withGram);
  for (const layer of layers) await layerScratch(model, layer, [{ chunks: 1, positions: 16 }]);
  const experts = layers.flatMap(({ operations }) =>
    operations.filter(({ kind }) => kind === 'experts'),
  );
  expect(experts).toMatchObject([{ hidden: 'latent' }, { hidden: 'latent' }]);
});
