import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import {
  anyRequest,
  fileOf,
  listed,
  smallRequest,
} from '../../../../cluster-tests/damage/any-gguf.ts';
import { FaultError } from '../../../../proto/fault.ts';
import { layoutGguf } from '../../gguf/layout.ts';
import type { KeyValue, MetadataValue } from '../../gguf/metadata.ts';
import { type GgufPart, parseGguf } from '../../gguf/reader.ts';
import { withoutLastOnes } from '../../gguf/tensor-size.ts';
import { mayBeQuantized } from '../categories.ts';
import type { Model } from '../family.ts';
import { describeGguf, fileStem } from './gguf-model.ts';
import { renumberKeys } from './layer-keys.ts';
import { pruneLayers } from './prune.ts';

function partOf(request: Parameters<typeof layoutGguf>[0]): GgufPart {
  const bytes = fileOf(layoutGguf(request));
  const result = parseGguf('model.gguf', bytes.length, bytes);
  if (result.kind === 'need') throw new Error('a whole file needs no more bytes');
  return { file: 'model.gguf', gguf: result.gguf };
}

const u32 = (value: number): MetadataValue => ({ type: 'u32', value });
const text = (value: string): MetadataValue => ({ type: 'string', value });
const keys = (entries: Readonly<Record<string, MetadataValue>>): KeyValue[] =>
  Object.entries({ 'general.architecture': text('llama'), ...entries }).map(([key, value]) => ({
    key,
    value,
  }));
const describeKeys = (entries: Readonly<Record<string, MetadataValue>>): Model =>
  describeGguf([partOf({ metadata: keys(entries), tensors: [] })]);

// Goal: what a GGUF says and holds comes through. Method: any file, described and laid out again.
test('keys keep their order and bytes, and tensors their offsets', async () => {
  await fc.assert(
    fc.property(anyRequest, (request) => {
      const { general, tensors } = describeGguf([partOf(request)]);
      const kept = request.metadata.filter(
        ({ key }) => key !== 'general.alignment' || request.alignment > 32,
      );
      expect(listed(general).map(({ key, value }) => ({ key, value }))).toEqual(kept);
      expect(tensors.map(({ name, shape }) => ({ name, shape }))).toEqual(
        request.tensors.map(({ name, shape }) => ({ name, shape: withoutLastOnes(shape) })),
      );
      const alignment = Math.max(32, request.alignment);
      const encoded = layoutGguf({ metadata: general, tensors: [], alignment });
      const fresh = layoutGguf({ metadata: kept, tensors: [], alignment });
      expect(encoded.header).toEqual(fresh.header);
    }),
  );
});

test('keys that each output sets itself are left out', () => {
  const own = { 'general.file_type': u32(1), 'general.quantization_version': u32(2) };
  const { general } = describeKeys({
    ...own,
    'split.count': { type: 'u16', value: 0 },
    'x.y': u32(1),
  });
  expect(general.map(({ key }) => key)).toEqual(['general.architecture', 'x.y']);
});

test.each<readonly [string, Readonly<Record<string, MetadataValue>>, Partial<Model['shape']>]>([
  ['counts', { block_count: u32(3), 'attention.head_count': u32(8) }, { layers: 3, heads: 8 }],
  ['KV heads default to the head count', { 'attention.head_count': u32(8) }, { kvHeads: 8 }],
  ['experts', { expert_count: { type: 'u64', value: 12n } }, { experts: 12 }],
  [
    'the first element of an array',
    { 'attention.head_count_kv': { type: 'array', of: 'i32', value: [1, 4] } },
    { kvHeads: 1 },
  ],
])('reads the model shape from metadata: %s', (_, entries, expected) => {
  const named = Object.entries(entries).map(([key, value]) => [`llama.${key}`, value] as const);
  expect(describeKeys(Object.fromEntries(named)).shape).toMatchObject(expected);
});

test('without a block count, layers are counted from the tensors', () => {
  const tensors = ['blk.0.a.weight', 'blk.11.a.weight', 'v.blk.40.a.weight'].map((name) => ({
    name,
    shape: [4],
    type: 'F32' as const,
  }));
  expect(describeGguf([partOf({ metadata: keys({}), tensors })]).shape.layers).toBe(12);
});

test('recognizes looped layers and the convolutions of linear attention', () => {
  const loop = { block_count: 4, 'loop.start': 1, 'loop.end': 3, 'loop.count': 3 };
  const entries = Object.entries(loop).map(([key, value]) => [`llama.${key}`, u32(value)]);
  const tensors = [{ name: 'blk.0.ssm_conv1d_q.weight', shape: [4, 1, 8], type: 'F32' as const }];
  const model = describeGguf([partOf({ metadata: keys(Object.fromEntries(entries)), tensors })]);
  expect(model.shape.visits).toBe(8);
  expect(model.tensors[0]?.shape).toEqual([4, 8]);
  expect(mayBeQuantized('blk.1.loop_q_ctrl_down.weight', [64, 8], model.shape)).toBe(false);
});

test.each([
  ['Qwen3 8B Instruct', 'Qwen3-8B-Instruct'],
  ['org/model:v1', 'org-model-v1'],
  ['../../etc', 'etc'],
  ['模型', 'llama'],
  ['', 'llama'],
  ['x'.repeat(300), 'x'.repeat(128)],
])('a model named %j gets the file name prefix %s', (name, stem) => {
  expect(fileStem(describeKeys({ 'general.name': text(name) }))).toBe(stem);
});

test('the derived name is always a valid file name', async () => {
  await fc.assert(
    fc.property(fc.string({ unit: 'binary' }), (name) => {
      const stem = fileStem({ ...describeKeys({}), general: keys({ 'general.name': text(name) }) });
      expect(stem).toMatch(/^[A-Za-z0-9][A-Za-z0-9._-]{0,127}$/);
    }),
  );
});

/** A model of the layers that `numbers` name, one tensor each, and an embedding. */
function layered(numbers: readonly number[], entries = {}): Model {
  const names = ['token_embd.weight', ...numbers.map((layer) => `blk.${layer}.a.weight`)];
  const tensors = names.map((name) => ({ name, shape: [4], type: 'F32' as const }));
  const metadata = keys({ 'llama.block_count': u32(Math.max(...numbers) + 1), ...entries });
  return describeGguf([partOf({ metadata, tensors })]);
}

// Goal: the layers that stay follow one another. Method: any number of layers, any of them dropped.
test('layers are renumbered without a gap', async () => {
  const anyChoice = fc
    .integer({ min: 2, max: 40 })
    .chain((layers) =>
      fc.tuple(
        fc.constant(layers),
        fc.uniqueArray(fc.nat({ max: layers - 1 }), { minLength: 1, maxLength: layers - 1 }),
      ),
    );
  await fc.assert(
    fc.property(anyChoice, ([layers, dropped]) => {
      const numbers = Array.from({ length: layers }, (_, layer) => layer);
      const model = pruneLayers(layered(numbers), dropped);
      const left = numbers.filter((layer) => !dropped.includes(layer));
      expect(model.tensors.map(({ name }) => name)).toEqual([
        'token_embd.weight',
        ...left.map((_, index) => `blk.${index}.a.weight`),
      ]);
      expect(model.tensors.map(({ name, originalName = name }) => originalName)).toEqual([
        'token_embd.weight',
        ...left.map((layer) => `blk.${layer}.a.weight`),
      ]);
      expect(model.overrides).toEqual([{ key: 'llama.block_count', value: u32(left.length) }]);
      // The rules are those of the whole model.
      expect(model.shape.layers).toBe(layers);
    }),
  );
});

// As llama.cpp does in files that lack a layer: what stands before the first dropped one stays.
test.each([
  [[0, 2, 3, 4], [3], [0, 2, 3]],
  [[0, 2, 3, 4], [0], [0, 1, 2]],
])('layers %j with %j pruned are renumbered to %j', (numbers, dropped, expected) => {
  const model = pruneLayers(layered(numbers), dropped);
  const names = model.tensors.slice(1).map(({ name }) => name);
  expect(names).toEqual(expected.map((layer) => `blk.${layer}.a.weight`));
});

test('pruning shortens only the lists with a value for each layer', () => {
  const list = { type: 'array' as const, of: 'u32' as const, value: [1, 2, 3] };
  const model = layered([0, 1, 2], {
    'llama.heads': list,
    'llama.rope.dimension_sections': list,
    'general.tags': list,
  });
  expect(renumberKeys(model, [1])).toEqual([
    { key: 'llama.heads', value: { ...list, value: [1, 3] } },
  ]);
  expect(renumberKeys(model, [])).toEqual([]);
});

test.each([[[3]], [[0, 1, 2]], [[-1]]])('the layers %j cannot be dropped', (layers) => {
  expect(() => pruneLayers(layered([0, 1, 2]), layers)).toThrow(FaultError);
});

test('reads the architecture of a minimal GGUF', () => {
  expect(describeGguf([partOf(smallRequest())]).shape.architecture).toBe('gemma4');
});
