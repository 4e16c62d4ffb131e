/** Goal: a tensor of an adapter reaches the matrix that it was trained on, or is refused with advice that works. */

import { existsSync, truncateSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { runQuantd } from '../support/quantd.ts';
import { adapters, copyAdapter, copyModel, published } from './fixtures.ts';
import { setUpAdapters, WEIGHTS } from './in-process.ts';
import { openListedModel } from './listings.ts';
import { readValues } from './plain-merge.ts';
import { PEFT, type Shapes, writeAdapter, writeUngatedFactors } from './seeded.ts';

const { newFolder, merge, copy } = setUpAdapters();
const nemotron = join(published, 'nemotron3');

const writePeft = (config: object, shapes: Shapes): string =>
  writeAdapter(newFolder(), { ...PEFT, ...config }, shapes);

test.each(['up_proj', 'down_proj'])(
  'target_parameters sends factors of ungated experts to %s',
  async (name) => {
    const before = await merge(nemotron);
    const after = await merge(writeUngatedFactors(newFolder(), [name]), nemotron);
    const changed = [...after.values()].flatMap((tensor) => {
      const old = before.get(tensor.name) ?? tensor;
      return readValues(old).join() === readValues(tensor).join() ? [] : tensor.name;
    });
    expect(changed).toEqual(new Array(12).fill(expect.stringContaining(name)));
  },
);

test.each([[[]], [['up_proj', 'down_proj']]])(
  'one pair of factors for the parameters %j is refused',
  async (names) => {
    await expect(merge(writeUngatedFactors(newFolder(), names), nemotron)).rejects.toThrow(
      /QD-2227.*which matrix/,
    );
  },
);

test.each(['muse-glimmer', 'inkling2'])(
  'changes that bypass the norm of the embedding of %s are refused',
  async (name) => {
    const { vocab_size: tokens, hidden_size: width } = (await openListedModel(name)).json(
      'config.json',
    )['text_config'];
    const path = 'model.language_model.embed_tokens';
    const factors = writePeft(
      {},
      { [`${path}.lora_embedding_A`]: [2, tokens], [`${path}.lora_embedding_B`]: [width, 2] },
    );
    const rows = writePeft(
      { trainable_token_indices: [5] },
      { [`${path}.token_adapter.trainable_tokens_delta`]: [1, width] },
    );
    for (const folder of [factors, rows]) {
      await expect(merge(folder, join(published, name))).rejects.toMatchObject({
        kind: { code: 'QD-2227' },
        detail: { hint: expect.stringContaining('modules_to_save') },
      });
    }
  },
);

test('an adapter can add tokens to an embedding with a nonstandard name', async () => {
  const folder = writePeft(
    {},
    { 'model.embeddings.weight': [999, 96], 'lm_head.weight': [999, 96] },
  );
  expect((await merge(folder, nemotron)).get('backbone.embeddings.weight')?.shape).toEqual([
    999, 96,
  ]);
});

const convertAlone = (source: string, out: string, ...options: string[]) =>
  runQuantd(['convert', source, '--adapter-only', '--out', out, ...options]);

test("--adapter-only refuses factors for Nemotron's latent projections", async () => {
  const base = await (await openListedModel('nemotron-latent')).write(newFolder());
  const path = 'model.layers.{1,4}.mixer.fc1_latent_proj';
  const folder = writePeft(
    {},
    { [`${path}.lora_A.weight`]: [2, 96], [`${path}.lora_B.weight`]: [64, 2] },
  );
  expect((await convertAlone(folder, `${folder}.gguf`, '--base', base)).stderr).toMatch(
    /QD-2237.*ffn_latent_down/s,
  );
});

test('--adapter-only explains an overflow, a folder as output, and a model as source', async () => {
  const folder = copy('llama-lora', { config: { lora_alpha: 1e8 } });
  expect((await convertAlone(folder, `${folder}.gguf`, '--type', 'F16')).stderr).toContain(
    'use --type F32',
  );
  expect((await convertAlone(join(adapters, 'llama-lora'), `${folder}/dir/`)).stderr).toContain(
    '--out must name a file',
  );
  expect(existsSync(`${folder}/dir`)).toBe(false);
  expect((await convertAlone(nemotron, `${folder}.gguf`)).stderr).toMatch(
    /QD-2234\W+the model is not an adapter/,
  );
});

test.each([
  ['adapter_model.safetensors', (to: string) => copyAdapter('llama-lora', to)],
  [WEIGHTS, (to: string) => copyModel('llama3', to)],
])('the error for a half-saved %s points to the last complete checkpoint', async (file, save) => {
  const outputs = newFolder();
  const at = (step: number): string => join(outputs, `checkpoint-${step}`);
  for (const step of [80, 100, 120, 160]) save(at(step));
  truncateSync(join(at(120), file), 0);
  truncateSync(join(at(160), file), 10_000);
  await expect(merge(at(160))).rejects.toMatchObject({
    kind: { code: 'QD-2107' },
    detail: { hint: expect.stringContaining(at(100)) },
  });
});
