/** Goal: an output is looked for under every name that an earlier version gave it, and under no other. */

import { expect, test } from 'vitest';
import { previousFiles, previousNames } from './previous-names.ts';

test('derives the name that 0.1.0 used from the repository or the config', () => {
  const config = { model_type: 'gemma4', _name_or_path: '/models/Marlowe' };
  expect(previousNames({ config }, undefined)).toEqual(['Marlowe']);
  expect(previousNames({ config: { model_type: 'gemma4', _name_or_path: '' } }, undefined)).toEqual(
    ['gemma4'],
  );
  expect(previousNames({ config }, 'Marlowe-9B-it')).toEqual(['Marlowe-9B-it']);
  expect(previousNames(undefined, undefined)).toEqual([]);
});

test('a previous file name keeps the type and part suffixes', () => {
  const part = 'Marlowe-9B-it-Q8_0-00002-of-00003.gguf';
  expect(previousFiles(part, 'Marlowe-9B-it', ['gemma4', 'Marlowe-9B-it'])).toEqual([
    'gemma4-Q8_0-00002-of-00003.gguf',
  ]);
  expect(previousFiles('model.gguf', 'Marlowe-9B-it', ['gemma4'])).toEqual([]);
});
