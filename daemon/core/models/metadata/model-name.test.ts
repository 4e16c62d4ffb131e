import { expect, test } from 'vitest';
import { findName, type NameSources } from './model-name.ts';

const nothing: NameSources = {
  ...{ typed: undefined, repository: undefined, card: undefined, folder: undefined },
  config: {},
};

test.each<[string, Partial<NameSources>, object]>([
  ['as typed', { typed: 'My model', repository: 'a/b' }, { id: 'My model', stem: 'My-model' }],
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
    'the config where the folder only says a place',
    { folder: 'checkpoint-500', config: { _name_or_path: 'google/gemma-4-31B' } },
    { id: 'gemma-4-31B', from: 'config', isGuess: true },
  ],
  [
    'the folder around that one',
    { folder: 'checkpoint-500', parent: 'marlowe-sft', config: { model_type: 'llama' } },
    { id: 'marlowe-sft', from: 'folder', isGuess: true },
  ],
  [
    'the type as the last resort',
    { folder: 'main', config: { model_type: 'llama' } },
    { id: 'llama' },
  ],
  ['something at least', {}, { id: 'model' }],
])('a model is called after %s', (_what, sources, expected) => {
  expect(findName({ ...nothing, ...sources })).toMatchObject(expected);
});

test.each(['main', 'snapshot', 'OUTPUT', 'merged', '12fd25f77366fa6b3b4b768ec3050bf629380bac'])(
  'a folder %s names no model',
  (folder) => {
    expect(findName({ ...nothing, folder })).toMatchObject({ id: 'model' });
  },
);

test('a name without a character for files is refused by its caller', () => {
  expect(findName({ ...nothing, typed: '…' })).toBeUndefined();
});

test.each(['trainer', 'trainer_output', 'models', 'home', 'checkpoint-5'])(
  'neither a folder %s around it, nor such a word in the card',
  (word) => {
    const config = { _name_or_path: `/data/${word}`, model_type: 'llama' };
    const output = { card: { model_name: word }, folder: 'checkpoint-500', parent: word, config };
    expect(findName({ ...nothing, ...output })).toMatchObject({ id: 'llama', isGuess: true });
  },
);
