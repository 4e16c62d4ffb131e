import { expect, test } from 'vitest';
import { parseYaml } from './yaml.ts';

const deep: Record<string, (levels: number) => string> = {
  lists: (levels) => `x: ${'['.repeat(levels)}`,
  'whole lists': (levels) => `x: ${'['.repeat(levels)}${']'.repeat(levels)}`,
  maps: (levels) => `x: ${'{a: '.repeat(levels)}${'}'.repeat(levels)}`,
  'block sequences': (levels) => `x:\n ${'- '.repeat(levels)}a`,
  'complex keys': (levels) => `${'? '.repeat(levels)}a`,
  lines: (levels) =>
    Array.from({ length: Math.min(levels, 2000) }, (_, at) => `${' '.repeat(at)}a:`).join('\n'),
};

test.each(Object.entries(deep))('refuses too deeply nested %s', (_, make) => {
  expect(() => parseYaml(make(100_000))).toThrow('more than 64 levels');
});

test('a card with the results of evaluations is read', () => {
  const metrics =
    'results:\n  - task: {type: t}\n    metrics:\n      - {type: acc, value: [[0.5]]}';
  expect(parseYaml(`model-index:\n- name: m\n  ${metrics.replaceAll('\n', '\n  ')}`)).toEqual({
    'model-index': [
      {
        name: 'm',
        results: [{ task: { type: 't' }, metrics: [{ type: 'acc', value: [[0.5]] }] }],
      },
    ],
  });
});

test('many keys are read, and one that appears twice is named', { tags: 'long' }, () => {
  const keys = Array.from({ length: 20_000 }, (_, at) => `k${at}: 1`).join('\n');
  expect(Object.keys(parseYaml(keys) as object)).toHaveLength(20_000);
  expect(() => parseYaml('a: 1\nb: {c: 1, d: 2, c: 3}')).toThrow('the key c appears twice');
});
