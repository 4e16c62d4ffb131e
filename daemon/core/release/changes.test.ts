import { expect, test } from 'vitest';
import type { PureLock } from '../../../proto/formats/lockfile.ts';
import { describeChanges, findChange } from './changes.ts';
import { findNames, listAdded, listLayouts } from './update/change-types.ts';

/** @param files for each name, stand-ins for the digests of its header and of its tensors */
function lockOf(files: Record<string, string>, fields: object = {}): PureLock {
  const outputs = Object.entries(files).map(([name, sha256]) => ({
    file: `M-${name}.gguf`,
    bytes: 1,
    sha256,
    tensors: [['output.weight', 'Q8_0', sha256.split(' ')[1]]],
  }));
  const options = { types: [], overrideKv: [], ...fields };
  return { model: { name: 'M' }, source: { files: [] }, options, outputs } as unknown as PureLock;
}

const before = lockOf({ Q8_0: 'old a', Q4_0: 'old b' });
const retouched = lockOf({ Q8_0: 'new a', Q4_0: 'new b' });

test.each([
  [['tokenizer.chat_template.tool_use', 'general.quantized_by'], ['template']],
  [
    ['general.sampling.temp', 'llama.context_length', 'tokenizer.ggml.eos_token_id'],
    ['tokenizer', 'settings', 'sampling'],
  ],
  [['general.quantized_by', 'quantize.imatrix.dataset', 'quantd.refine.version'], undefined],
])('only header keys that change the answers call for a download: %j', (keys, headers) => {
  expect(findChange(before, retouched, keys)).toEqual(headers && { headers });
});

test('without the old headers, the lockfiles say what has changed in them', () => {
  const find = (fields: object) => findChange(before, lockOf({ Q8_0: 'new a' }, fields), undefined);
  expect(find({ chatTemplate: 'mine' })).toEqual({ headers: ['template'] });
  expect(find({ overrideKv: ['tokenizer.ggml.eos_token_id=int:5'] })).toEqual({
    headers: ['tokenizer'],
  });
  expect(find({ by: 'Me' })).toBeUndefined();
});

test('new tensors call for a download, but an added or removed type does not', () => {
  const find = (files: Record<string, string>) => findChange(before, lockOf(files), []);
  expect(find({ Q8_0: 'old a', Q4_0: 'old c' })).toEqual({ tensors: ['Q4_0'] });
  expect(find({ Q4_0: 'old c' })).toEqual({ tensors: 'all' });
  expect(find({ Q8_0: 'old a', Q5_0: 'old c' })).toBeUndefined();
});

test("a commit's title names only the changes since the repository's release", () => {
  const change = { date: '2027-01-09', headers: ['template' as const] };
  const once = { ...before, changes: [change] };
  expect(describeChanges(once, { ...retouched, changes: [change, change] })).toBe(
    'Update the chat template, with the same tensors',
  );
  expect(describeChanges(once, { ...retouched, changes: [change] })).toBe(
    'Update the headers, with the same tensors',
  );
});

const releaseOf = (names: string, fields?: object) =>
  lockOf(Object.fromEntries(names.split(' ').map((name) => [name, 'a a'])), fields);

test.each([
  ['Q3_K_M_MIXR', ['Q4_K_M-MR', 'Q4_K_M_MIXR']],
  ['Q4_K_M_MIXR', ['Q4_K_M-MR']],
  ['Q4_K_M-MR', ['Q4_K_M_MIXR']],
  ['Q3_K_M_MIXR Q4_K_M', ['Q4_K_M_MIXR']],
  ['Q4_K_M-MIXR', []],
  ['Q8_0', ['Q4_K_M']],
])('adding Q4_K_M to %s gives that tag to one file', (names, added) => {
  const entries = listAdded(releaseOf(names), [{ type: 'Q4_K_M' }], false);
  expect(entries.map(({ name }) => name)).toEqual(added);
});

test('a type stands for its refined mixes when it is removed, and a full name only for itself', () => {
  const lock = releaseOf('Q4_K_M-MR Q4_K_M_MIXR Q4_K_S_MIXR');
  const find = (typed: string) => findNames(lock, [typed], undefined, () => undefined);
  expect(find('q4_k_m')).toEqual(['Q4_K_M-MR', 'Q4_K_M_MIXR']);
  expect(find('q4_k_m-mr')).toEqual(['Q4_K_M-MR']);
  expect(find('Q4_K_M-MIXR')).toEqual([]);
});

test("a release that takes another's layouts does not inherit a scaled default download", () => {
  const output = [{ name: 'Q4_K_M-MIXR', ftype: 'Q4_K_M', scale: true, refine: true }];
  const entries = listLayouts(
    releaseOf('Q4_K_M-MIXR', { recipe: { plain: { recipe: 6, output } } }),
  );
  expect(entries.map((entry) => entry.kind === 'stated' && entry.output)).toEqual([
    { name: 'Q4_K_M-MR', ftype: 'Q4_K_M', refine: true },
    { name: 'Q4_K_M_MIXR', ftype: 'Q4_K_M', refine: true, scale: true },
  ]);
});
