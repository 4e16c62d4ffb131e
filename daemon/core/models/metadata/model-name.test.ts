import { expect, test } from 'vitest';
import { findName, type NameSources } from './model-name.ts';

const nothing: NameSources = {
  ...{ typed: undefined, repository: undefined, card: undefined, folder: undefined },
  config: {},
};

test.each<[string, Partial<NameSources>, object]>([
  ['the user', { typed: 'My model', repository: 'a/b' }, { id: 'My model', stem: 'My-model' }],
  [
    'the repository',
    { repository: 'org/Fine-9B', folder: 'x' },
    { id: 'Fine-9B', from: 'repository' },
  ],
  ['the card', { card: { model_name: 'Fine 9B' }, folder: 'x' }, { stem: 'Fine-9B', from: 'card' }],
  [
    'the folder',
    { folder: 'Marlowe-9B-it', config: { _name_or_path: 'g/gemma' } },
    { from: 'folder' },
  ],
  [
    'the config if the folder name is generic',
    { folder: 'checkpoint-500', config: { _name_or_path: 'google/gemma-4-31B' } },
    { id: 'gemma-4-31B', from: 'config', isGuess: true },
  ],
  [
    'the parent folder',
    { folder: 'checkpoint-500', parent: 'marlowe-sft', config: { model_type: 'llama' } },
    { id: 'marlowe-sft', from: 'folder', isGuess: true },
  ],
  [
    'the model type as a last resort',
    { folder: 'main', config: { model_type: 'llama' } },
    { id: 'llama' },
  ],
  ['a default if nothing is known', {}, { id: 'model' }],
])('the model name comes from %s', (_what, sources, expected) => {
  expect(findName({ ...nothing, ...sources })).toMatchObject(expected);
});

test.each(['main', 'snapshot', 'OUTPUT', 'merged', '12fd25f77366fa6b3b4b768ec3050bf629380bac'])(
  'the generic folder name %s is not used as the model name',
  (folder) => {
    expect(findName({ ...nothing, folder })).toMatchObject({ id: 'model' });
  },
);

test('a name without any valid file name character yields no name', () => {
  expect(findName({ ...nothing, typed: '…' })).toBeUndefined();
});

test.each(['trainer', 'trainer_output', 'models', 'home', 'checkpoint-5'])(
  'the generic word %s is ignored in the parent folder, the card and the config',
  (word) => {
    const config = { _name_or_path: `/data/${word}`, model_type: 'llama' };
    const output = { card: { model_name: word }, folder: 'checkpoint-500', parent: word, config };
    expect(findName({ ...nothing, ...output })).toMatchObject({ id: 'llama', isGuess: true });
  },
);
