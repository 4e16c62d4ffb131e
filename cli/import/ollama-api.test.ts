import { expect, test } from 'vitest';
import { parseOllamaHost } from './ollama-api.ts';

test.each([
  [undefined, 'http://127.0.0.1:11434/'],
  [':8000', 'http://127.0.0.1:8000/'],
  [' "tower" ', 'http://tower:11434/'],
  ['tower:8000/ollama', 'http://tower:8000/ollama/'],
  ['::1', 'http://[::1]:11434/'],
  ['[::1]:8000', 'http://[::1]:8000/'],
  ['https://tower', 'https://tower/'],
])('OLLAMA_HOST=%s means %s', (variable, address) => {
  expect(parseOllamaHost(variable).href).toBe(address);
});

test.each(['ftp://tower', 'tower:99999', 'a b'])('rejects OLLAMA_HOST=%s', (variable) => {
  expect(() => parseOllamaHost(variable)).toThrow('not an address');
});
