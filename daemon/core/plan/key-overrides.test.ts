import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { FaultError } from '../../../proto/fault.ts';
import { f32, str, u32 } from '../models/key-values.ts';
import { fitOverrides, parseKeyOverride } from './key-overrides.ts';

test.each([
  ['a.b=int:7', { type: 'u32', value: 7 }],
  ['a.b=int:-7', { type: 'i32', value: -7 }],
  ['a.b=int:4294967295', { type: 'u32', value: 4_294_967_295 }],
  ['a.b=float:0.1', { type: 'f32', value: Math.fround(0.1) }],
  ['a.b=float:-1e-3', { type: 'f32', value: Math.fround(-0.001) }],
  ['a.b=bool:true', { type: 'bool', value: true }],
  ['a.b=bool:false', { type: 'bool', value: false }],
  ['a.b=str:', { type: 'string', value: '' }],
  ['a.b=str:x=y:z', { type: 'string', value: 'x=y:z' }],
  [`a.b=str:${'x'.repeat(127)}`, { type: 'string', value: 'x'.repeat(127) }],
])('parses the override %s', (text, value) => {
  expect(parseKeyOverride(text)).toEqual({ key: 'a.b', value });
});

test.each([
  'a.b',
  'a.b=7',
  'a.b=u32:7',
  '=int:7',
  'a.b=int:',
  'a.b=int:7.5',
  'a.b=int:4294967296',
  'a.b=int:0x10',
  'a.b=float:one',
  'a.b=float:1e39',
  'a.b=float:',
  'a.b=bool:1',
  `a.b=str:${'x'.repeat(128)}`,
  `a.b=str:${'☃'.repeat(43)}`,
  `${'a'.repeat(128)}=int:1`,
])('%s is refused', (text) => {
  expect(() => parseKeyOverride(text)).toThrow(/QD-4341/);
});

test.each([
  'general.architecture',
  'general.alignment',
  'split.count',
  'gemma4.block_count',
  'gemma4.attention.head_count_kv',
])('%s cannot be overridden', (key) => {
  expect(() => parseKeyOverride(`${key}=int:8`)).toThrow(/QD-4342/);
});

const MODEL = [f32('m.rope.freq_base', 1e4), u32('m.context_length', 8), str('general.name', 'M')];
const fitted = (text: string) => fitOverrides([parseKeyOverride(text)], MODEL)[0]?.value;

test.each([
  ['m.rope.freq_base=int:500000', { type: 'f32', value: 500_000 }],
  ['m.context_length=float:4096', { type: 'u32', value: 4096 }],
  ['m.rope.scaling.factor=int:4', { type: 'f32', value: 4 }],
  ['m.new=int:-1', { type: 'i32', value: -1 }],
])('%s gets the type that llama.cpp expects', (text, value) => {
  expect(fitted(text)).toEqual(value);
});

test.each([
  'm.context_length=int:-1',
  'm.context_length=float:0.5',
  'm.context_length=str:4096',
  'general.name=int:5',
])('%s does not fit its key', (text) => {
  expect(() => fitted(text)).toThrow(/QD-4341/);
});

test('arbitrary text parses to a key and value, or a fault', async () => {
  const kinds = fc.constantFrom('int', 'float', 'bool', 'str');
  const near = fc.tuple(fc.string(), kinds, fc.string()).map(([k, t, v]) => `${k}=${t}:${v}`);
  await fc.assert(
    fc.property(fc.oneof(fc.string(), near), (text) => {
      try {
        expect(text.startsWith(`${parseKeyOverride(text).key}=`)).toBe(true);
      } catch (error) {
        expect(error).toBeInstanceOf(FaultError);
      }
    }),
  );
});
