import { expect, test } from 'vitest';
import { cutName, titleOf } from './name-parts.ts';

test.each([
  ['gemma-4-26B-A4B-it', 25e9, { basename: 'gemma-4', size: '26B-A4B', finetune: 'it' }],
  ['gemma-4-E2B-it', 5e9, {}],
  [
    'gemma-4-26B-A4B-it-abliterated-v2',
    25e9,
    { basename: 'gemma-4', size: '26B-A4B', finetune: 'it-abliterated', version: 'v2' },
  ],
  [
    'gemma-4-31B-it-qat-q4_0-unquantized',
    31e9,
    { basename: 'gemma-4', size: '31B', finetune: 'it-qat-unquantized' },
  ],
  [
    'gemma-4-26B-A4B-it-assistant',
    4e8,
    { basename: 'gemma-4', size: 'A4B', finetune: '26b-it-assistant' },
  ],
  [
    'Mistral-7B-Instruct-v0.3',
    7e9,
    { basename: 'Mistral', size: '7B', finetune: 'Instruct', version: 'v0.3' },
  ],
  ['SmolLM2-135M-Instruct', 134e6, { basename: 'SmolLM2', size: '135M', finetune: 'Instruct' }],
  ['bloom-7b1', 7e9, { basename: 'bloom', size: '7.1B' }],
  ['main', 7e9, {}],
  ['4c2f1d0e9ab', 7e9, { finetune: '4c2f1d0e9ab' }],
  ['A model for people', 7e9, {}],
])('splits the name %s of a model with %d parameters', (name, elements, parts) => {
  expect(cutName(name, elements)).toEqual(parts);
});

test.each([
  ['gemma-4-26B-A4B-it', 'Gemma 4 26B A4B It'],
  ['SmolLM2-135M', 'SmolLM2 135M'],
  ['foo-v0.2', 'Foo v0.2'],
  ['google', 'Google'],
  ['granite-3.1-1b-a400m-instruct', 'Granite 3.1 1b A400M Instruct'],
])('formats %s as the title %s', (name, title) => {
  expect(titleOf(name)).toBe(title);
});
