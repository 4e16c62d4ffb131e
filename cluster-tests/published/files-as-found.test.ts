/**
 * Goal: a folder gives its model, whatever else trainers and downloads have left in it; where there is
 * none, the fault says how to get it.
 * Method: published checkpoints, saved in other files and forms; the untouched one is the measure.
 */

import { describe, expect, test } from 'vitest';
import type { ModelTensor } from '../../daemon/core/models/family.ts';
import { FaultError } from '../../proto/fault.ts';
import { type Described, type Edited, openPublished, type Stored } from './edited.ts';

const shard = (number: number, count: number, stem = 'model'): string =>
  `${stem}-0000${number}-of-0000${count}.safetensors`;

async function changed(name: string, change: (model: Edited) => unknown): Promise<Described> {
  const edited = await openPublished(name);
  await change(edited);
  return await edited.describe();
}

/** Names, types and shapes, without the places in files. */
const tensorsOf = ({ model }: Described) =>
  model.tensors
    .map(({ source, ...tensor }: ModelTensor) => ({ ...tensor, kind: source.kind }))
    .sort((one, other) => (one.name < other.name ? -1 : 1));

const index = (fileOf: (name: string) => string, names: Iterable<string>): string =>
  JSON.stringify({
    weight_map: Object.fromEntries([...names].map((name) => [name, fileOf(name)])),
  });
const INDEX = 'model.safetensors.index.json';

describe('reads llama3 from', () => {
  test.each<[string, (model: Edited) => unknown, readonly string[]]>([
    ['shards without an index', (model) => model.spread((at) => shard(1 + (at % 2), 2)), []],
    [
      'shards beside the index of an earlier save',
      (model) => {
        model.text(
          INDEX,
          index(() => shard(1, 4), model.tensors.keys()),
        );
        model.spread((at) => shard(1 + (at % 2), 2));
      },
      [`${INDEX} belongs to an earlier save: ${shard(1, 2)} is used`],
    ],
    [
      'overwritten shards with a stale index',
      (model) => {
        model.text(
          INDEX,
          index((name) => shard(name < 'model.layers.1' ? 1 : 2, 2), model.tensors.keys()),
        );
        model.spread((at) => shard(1 + (at % 2), 2));
      },
      [expect.stringContaining(`${INDEX} does not match these files`)],
    ],
    [
      'indexed shards beside unrelated files',
      (model) => {
        const names = [...model.tensors.keys()];
        model.text(
          INDEX,
          index((name) => shard(1 + (names.indexOf(name) % 2), 2), names),
        );
        model.spread((at) => shard(1 + (at % 2), 2));
        for (const file of [shard(3, 3), 'consolidated.safetensors']) model.text(file, 'not read');
      },
      [`not part of the checkpoint, and not read: consolidated.safetensors, ${shard(3, 3)}`],
    ],
  ])('%s', async (_, change, notices) => {
    const found = await changed('llama3', change);
    expect(tensorsOf(found)).toEqual(tensorsOf(await changed('llama3', () => undefined)));
    expect(found.notices).toEqual(notices);
  });
});

test('a base model given as a local path is omitted with a notice', async () => {
  const { keys, notices } = await changed('qwen3', (model) => {
    const card = { license: 'mit', base_model: '/data/models/Marlowe-9B' };
    model.text('README.md', `---\n${JSON.stringify(card)}\n---\n# sft\n`);
  });
  expect(keys.get('general.license')).toBe('mit');
  expect([...keys.keys()].filter((key) => key.startsWith('general.base_model'))).toEqual([]);
  expect(notices).toEqual([expect.stringMatching(/^README.md .* left out: base_model$/)]);
});

test.each(['a: b: c', '["a list"]'])(
  "invalid front matter in a model card only loses the card's metadata: %s",
  async (head) => {
    const { keys, notices } = await changed('qwen3', (model) => {
      model.text('README.md', `---\n${head}\n---\n# sft\n`);
    });
    expect(keys.has('general.license')).toBe(false);
    expect(notices).toEqual([expect.stringContaining('licence and tags are left out')]);
  },
);

test('the value head of a PPO-trained model is dropped with a notice', async () => {
  const { model, notices } = await changed('qwen3', ({ tensors }) => {
    tensors.set('v_head.summary.weight', empty(1, 256));
    tensors.set('v_head.summary.bias', empty(1));
  });
  expect(model.tensors).toHaveLength(24);
  expect(notices).toEqual([expect.stringMatching(/^2 tensors left out: the value head/)]);
});

const empty = (...shape: number[]): Stored => {
  const elements = shape.reduce((product, size) => product * size, 1);
  return { dtype: 'BF16', shape, bytes: new Uint8Array(2 * elements) };
};

/** Renames the tensors, and gives some other ones. */
function replace(
  model: Edited,
  change: (name: string, tensor: Stored) => [string, Stored][],
): void {
  const all = [...model.tensors].flatMap(([name, tensor]) => change(name, tensor));
  model.tensors.clear();
  for (const [name, tensor] of all) model.tensors.set(name, tensor);
}

/** As Mistral's own programs call some of them. */
const ownNames = (name: string): string =>
  name
    .replace('model.embed_tokens', 'tok_embeddings')
    .replace('model.', '')
    .replace('self_attn.q_proj', 'attention.wq');

describe('refuses an incomplete checkpoint and says how to get a complete one:', () => {
  test.each<[string, string, (model: Edited) => unknown, string, RegExp]>([
    [
      'the layers of an adapter',
      'qwen3',
      (model) =>
        replace(model, (name, tensor) => {
          if (!name.includes('q_proj')) return [[name, tensor]];
          const part = (word: string) => name.replace('proj', `proj.${word}`);
          return [
            [part('base_layer'), tensor],
            [part('lora_A.default'), empty(8, 256)],
            [part('lora_B.default'), empty(128, 8)],
          ];
        }),
      'QD-2229',
      /merge_and_unload/,
    ],
    ...[0, 1].map((size): [string, string, (model: Edited) => unknown, string, RegExp] => [
      `placeholders of ZeRO-3 with ${size} numbers`,
      'qwen3',
      (model) =>
        replace(model, (name, tensor) => [
          [name, tensor.shape.length === 2 ? empty(size) : tensor],
        ]),
      'QD-2230',
      /zero_to_fp32/,
    ]),
    [
      "Mistral's native format",
      'mistral',
      (model) => {
        replace(model, (name, tensor) => [[ownNames(name), tensor]]);
        model.spread(() => 'consolidated.safetensors');
      },
      'QD-2231',
      /model-\*\.safetensors/,
    ],
    [
      "Mistral's native format with its own config",
      'mistral',
      (model) => {
        model.files.delete('config.json');
        model.text('params.json', '{}');
        model.spread(() => 'consolidated.safetensors');
      },
      'QD-2231',
      /model-\*\.safetensors/,
    ],
    [
      'one shard of two',
      'llama3',
      (model) => model.spread(() => shard(2, 2)),
      'QD-2213',
      /is incomplete/,
    ],
  ])('%s', async (_, name, change, code, hint) => {
    const fault = await changed(name, change).catch((error: unknown) => error);
    const message = fault instanceof FaultError && fault.toMessage();
    expect(message).toMatchObject({ code, hint: expect.stringMatching(hint) });
  });
});
