import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { codeOf } from '../../../cluster-tests/support/fault-code.ts';
import { PATTERN_CHARACTERS_MAX } from '../../../proto/formats/recipe-file.ts';
import { compileOverrides, findOverride, parseTensorTypeOption } from './overrides.ts';

test('PATTERN=TYPE splits at the last = and lowercases the pattern', () => {
  expect(parseTensorTypeOption('FFN_Down=q8_0')).toEqual({ pattern: 'ffn_down', type: 'Q8_0' });
  expect(parseTensorTypeOption('blk(?=\\.1)=Q6_k')).toEqual({
    pattern: 'blk(?=\\.1)',
    type: 'Q6_K',
  });
  // What \S means is lost, as it is in llama-quantize.
  expect(parseTensorTypeOption('a\\Sb=f16').pattern).toBe('a\\sb');
});

test.each([
  ['ffn_down', 'QD-4103'],
  ['=q8_0', 'QD-4103'],
  ['ffn_down=', 'QD-4103'],
  ['ffn_down=q9_9', 'QD-4102'],
  ['ffn_(down=q8_0', 'QD-4104'],
  ['[[:digit:]]=q8_0', 'QD-4104'],
  ['(?<=k)e=q8_0', 'QD-4104'],
  ['a{=q8_0', 'QD-4104'],
  ['\u017F=q8_0', 'QD-4104'],
  [`${'a'.repeat(PATTERN_CHARACTERS_MAX)}=q8_0`, 'no fault'],
  [`${'a'.repeat(PATTERN_CHARACTERS_MAX + 1)}=q8_0`, 'QD-4104'],
])('validates the override %s: %s', (text, code) => {
  expect(codeOf(() => parseTensorTypeOption(text))).toBe(code);
});

test('the first matching pattern wins', () => {
  const overrides = compileOverrides(
    [
      { pattern: 'blk\\.[01]\\.', type: 'Q8_0' },
      { pattern: 'FFN', type: 'Q4_0' },
      { pattern: '.', type: 'Q6_K' },
    ],
    [],
  );
  expect(findOverride(overrides, { name: 'blk.1.ffn_up.weight' })).toBe('Q8_0');
  expect(findOverride(overrides, { name: 'blk.11.ffn_up.weight' })).toBe('Q4_0');
  expect(findOverride(overrides, { name: 'output.weight' })).toBe('Q6_K');
  expect(findOverride([], { name: 'output.weight' })).toBeUndefined();
});

test('compiles thousands of plain patterns, but refuses hundreds with large repeat counts', () => {
  const types = (pattern: string, count: number): { pattern: string; type: 'Q8_0' }[] =>
    Array.from({ length: count }, (_, at) => ({ pattern: `${pattern}${at}`, type: 'Q8_0' }));
  expect(compileOverrides(types('^blk\\.0\\.ffn_down_exps\\.weight$|', 1000), [])).toHaveLength(
    1000,
  );
  expect(codeOf(() => compileOverrides(types('(a{60}){60}', 300), []))).toBe('QD-4104');
});

test('arbitrary text is parsed or refused with a fault, and parsed overrides round-trip', async () => {
  await fc.assert(
    fc.property(fc.string({ unit: 'binary', maxLength: 40 }), (pattern) => {
      const text = `${pattern}=q8_0`;
      if (codeOf(() => parseTensorTypeOption(text)) !== 'no fault') return;
      const option = parseTensorTypeOption(text);
      expect(parseTensorTypeOption(`${option.pattern}=${option.type}`)).toEqual(option);
      expect(compileOverrides([option], []).length).toBe(1);
    }),
  );
});
