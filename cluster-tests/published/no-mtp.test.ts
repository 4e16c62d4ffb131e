/**
 * Goal: leaving out the MTP layer gives the model of a checkpoint that never had one.
 * Method: each fixture with such a layer is compared with a copy from which its tensors are deleted.
 */

import { expect, test } from 'vitest';
import type { Model } from '../../daemon/core/models/family.ts';
import { type Edited, openPublished } from './edited.ts';

const contentOf = ({ shape, general, parameters, overrides, tensors }: Model) => ({
  ...{ shape, general, parameters, overrides },
  tensors: tensors.map(({ name }) => name),
});

async function openWithoutMtp(name: string): Promise<Edited> {
  const checkpoint = await openPublished(name);
  const config = checkpoint.json('config.json');
  const last = `.layers.${(config['text_config'] ?? config).num_hidden_layers}.`;
  for (const tensor of [...checkpoint.tensors.keys()]) {
    if (tensor.includes('mtp.') || (tensor.includes(last) && !tensor.includes('visual')))
      checkpoint.tensors.delete(tensor);
  }
  return checkpoint;
}

const quantize = { kind: 'quantize', pruneLayers: [], overrideKv: [] };

test.each([
  'glm4-moe',
  'glm4-moe-lite',
  'glm-dsa',
  'qwen35-moe',
  'qwen4-exp',
  'qwen3-next',
  'nemotron35',
  'glm5-next',
])('--no-mtp and pruning both remove the MTP layer of %s', async (name) => {
  const { model: expected } = await (await openWithoutMtp(name)).describe();
  const checkpoint = await openPublished(name);
  for (const options of [{ noMtp: true }, { pruneLayers: [expected.shape.layers] }]) {
    const { model } = await checkpoint.describe({ ...quantize, ...options });
    expect(contentOf(model)).toEqual(contentOf(expected));
  }
});

test('--no-mtp says so if there is no MTP layer', async () => {
  const { notices } = await (await openPublished('qwen3')).describe({ ...quantize, noMtp: true });
  expect(notices.join()).toContain('--no-mtp has no effect');
});
