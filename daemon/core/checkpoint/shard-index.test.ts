/** Goal: index and files agree on every tensor, or the first disagreement is named. */

import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { codeOf } from '../../../cluster-tests/support/fault-code.ts';
import type { SourceTensor } from './checkpoint.ts';
import { chooseTensorFiles, mergeShards, parseShardIndex, type ShardIndex } from './shard-index.ts';

const files = ['a.safetensors', 'b.safetensors', 'c.safetensors'];
const tensorIn = (file: string, name: string): SourceTensor => ({
  file,
  name,
  dtype: 'BF16',
  shape: [1],
  offset: 0,
  bytes: 2,
});

/** Every tensor with its file; the twin of what index and shards say. */
const anyPlaces: fc.Arbitrary<[string, string][]> = fc.uniqueArray(
  fc.tuple(
    fc.oneof(fc.stringMatching(/^[a-z.]{1,8}$/), fc.constantFrom('__proto__', 'constructor')),
    fc.constantFrom(...files),
  ),
  { selector: ([name]) => name, minLength: 1, maxLength: 20 },
);

function indexOf(places: readonly (readonly [string, string])[], total?: number): ShardIndex {
  const pairs = places.map(([name, file]) => `${JSON.stringify(name)}:${JSON.stringify(file)}`);
  const text = `{"metadata":{"total_size":${total ?? 2 * places.length}},"weight_map":{${pairs}}}`;
  return parseShardIndex(new TextEncoder().encode(text));
}

function shardsOf(places: readonly (readonly [string, string])[]): SourceTensor[][] {
  return files.map((file) =>
    places.filter(([, own]) => own === file).map(([name]) => tensorIn(file, name)),
  );
}

test('merges the tensors of all shards in order', async () => {
  await fc.assert(
    fc.property(anyPlaces, (places) => {
      const index = indexOf(places);
      expect(index.fileOf).toEqual(new Map(places));
      const { tensors, unusable, notices } = mergeShards(shardsOf(places), index);
      const wanted = shardsOf(places).flat();
      expect([...tensors.values()]).toEqual(wanted);
      expect(unusable.size).toBe(0);
      expect(notices).toEqual([]);
    }),
  );
});

test('each kind of mismatch between index and shards has its own error code', async () => {
  const anyChange = fc.tuple(fc.constantFrom('gone', 'unnamed', 'moved', 'twice'), fc.nat());
  const codes = { gone: 'QD-2218', unnamed: 'QD-2215', moved: 'QD-2217', twice: 'QD-2216' };
  await fc.assert(
    fc.property(anyPlaces, anyChange, (places, [change, which]) => {
      const at = which % places.length;
      const [name, file] = places[at] ?? ['', ''];
      const other = files[(files.indexOf(file) + 1) % files.length] ?? '';
      const rest = places.filter((_, place) => place !== at);
      const indexed = change === 'unnamed' ? [...rest, ['other', file] as const] : places;
      const held = {
        gone: rest,
        unnamed: [...places, ['other', file] as const],
        moved: [...rest, [name, other] as const],
        twice: [...places, [name, other] as const],
      }[change];
      fc.pre(!places.some(([taken]) => taken === 'other'));
      expect(codeOf(() => mergeShards(shardsOf(held), indexOf(indexed)))).toBe(codes[change]);
    }),
  );
});

test('a shard name must be a plain file name', async () => {
  const anyFile = fc.oneof(
    fc.string({ unit: 'binary', maxLength: 30 }),
    fc.string({ maxLength: 300 }),
    fc.stringMatching(/^[-./\\a-z:~\0]{0,12}$/),
  );
  await fc.assert(
    fc.property(anyFile, (start) => {
      const file = `${start}.safetensors`;
      const plain = /^\w[\w.-]*$/.test(start) && file.length <= 255;
      expect(codeOf(() => indexOf([['t', file]]))).toBe(plain ? 'no fault' : 'QD-2212');
    }),
    { numRuns: 1000 },
  );
});

const whole = 'model.safetensors';
const part = (number: number, count: number, stem = 'model') =>
  `${stem}-${String(number).padStart(5, '0')}-of-${String(count).padStart(5, '0')}.safetensors`;
const both = [part(1, 2), part(2, 2)];

test.each<[string, readonly string[], string | readonly string[]]>([
  ['one file', [whole], [whole]],
  ['one file of another name', ['weights.safetensors'], ['weights.safetensors']],
  ['a single file and others', [whole, 'lora.safetensors'], [whole]],
  ['a file and an adapter', ['adapter_model.safetensors', 'sft.safetensors'], ['sft.safetensors']],
  ['two files', ['a.safetensors', 'b.safetensors'], 'QD-2223'],
  ['all parts', [...both, 'consolidated.safetensors'], both],
  ['all parts, counted from 0', [part(0, 2), ...both], [part(0, 2), ...both]],
  ['all parts, the last is not counted', [part(0, 2), part(1, 2)], [part(0, 2), part(1, 2)]],
  ['all parts, twice', [...both, part(1, 2, 'consolidated'), part(2, 2, 'consolidated')], both],
  ['all parts of one save and some of another', [...both, part(3, 4)], both],
  ['all parts of two saves', [...both, part(1, 1)], 'QD-2214'],
  ['one part', [part(1, 2)], 'QD-2213'],
  ['a single file and a part', [whole, part(1, 2)], [whole]],
  ['nothing', [], 'QD-2221'],
  ['other pickles', ['config.json', 'consolidated.00.pth'], 'QD-2222'],
  ['half of the PyTorch shards', ['config.json', 'pytorch_model-00001-of-00002.bin'], 'QD-2213'],
  ['a GGUF', ['model.gguf', 'model.pt'], 'QD-2224'],
  ["a trainer's own state", ['training_args.bin', 'optimizer.pt'], 'QD-2221'],
  ['an unconsolidated DeepSpeed checkpoint', ['zero_to_fp32.py', 'training_args.bin'], 'QD-2230'],
])('selects the files to read without an index: %s', (_, names, expected) => {
  let chosen: readonly string[] = [];
  const code = codeOf(() => {
    chosen = chooseTensorFiles(names).files;
  });
  expect(code === 'no fault' ? chosen : code).toEqual(expected);
});

test('a missing part is named, however large its number may be', () => {
  const names = ['model-1-of-999999.safetensors', 'model-3-of-999999.safetensors'];
  expect(() => chooseTensorFiles(names)).toThrow(
    expect.objectContaining({
      detail: expect.objectContaining({ file: 'model-2-of-999999.safetensors' }),
    }),
  );
});

test('reads the files listed in the index, and reports unlisted ones', () => {
  const index = indexOf(both.map((file) => [file, file]));
  const beside = [
    part(3, 3),
    whole,
    'consolidated.safetensors',
    'a\u001b[2J.safetensors',
    'lora.safetensors',
  ];
  expect(chooseTensorFiles(both, index)).toEqual({ files: both, index, notices: [] });
  const { files, notices } = chooseTensorFiles([...both, ...beside], index);
  expect(files).toEqual(both);
  expect(notices).toHaveLength(1);
  expect(notices[0]).toMatch(/unprintable name, consolidated.* and 2 more$/);
  expect(notices[0]).not.toMatch(/\p{Cc}/u);
});

test.each([
  ['the unsharded file', [whole], [whole]],
  ['the unsharded file beside some shards', [whole, part(1, 2)], [whole]],
  [
    'a complete set',
    [part(1, 2), part(1, 3), part(2, 3), part(3, 3)],
    [1, 2, 3].map((n) => part(n, 3)),
  ],
])('if files of the index are missing, %s is read instead', (_, names, expected) => {
  const { files, index, notices } = chooseTensorFiles(
    names,
    indexOf(both.map((file) => [file, file])),
  );
  expect({ files, index }).toEqual({ files: expected, index: undefined });
  expect(notices.join()).toContain('belongs to an earlier save');
});

test.each([[[]], [[part(1, 2)]], [['adapter_model.safetensors']]])(
  'without any other model, a missing file of the index is named: %s',
  (names) => {
    const index = indexOf(both.map((file) => [file, file]));
    expect(codeOf(() => chooseTensorFiles(names, index))).toBe('QD-2213');
  },
);

test('a stale index with the same shard names is ignored with a notice', () => {
  const held = [[tensorIn(both[0] ?? '', 'a')], [tensorIn(both[1] ?? '', 'b')]];
  const index = indexOf([
    ['a', both[1] ?? ''],
    ['b', both[0] ?? ''],
  ]);
  const { tensors, notices } = mergeShards(held, index);
  expect([...tensors.keys()]).toEqual(['a', 'b']);
  expect(notices).toHaveLength(1);
  const lost = indexOf([
    ['a', both[0] ?? ''],
    ['gone', both[1] ?? ''],
  ]);
  expect(codeOf(() => mergeShards(held, lost))).toBe('QD-2215');
});

test('a wrong total size in the index gives a notice, not an error', () => {
  const places: [string, string][] = [['t', 'a.safetensors']];
  expect(mergeShards(shardsOf(places), indexOf(places, 3)).notices).toHaveLength(1);
});
