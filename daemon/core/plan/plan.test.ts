import { createHash } from 'node:crypto';
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { sampleCount } from '../../../cluster-tests/support/soak.ts';
import { inTurns } from '../../util/in-turns.ts';
import { sourceDtypes } from '../checkpoint/checkpoint.ts';
import { type BlockTypeName, rowBytes } from '../gguf/block-types.ts';
import { layoutGguf } from '../gguf/layout.ts';
import type { ModelTensor } from '../models/family.ts';
import { cutRowGroups, ROW_GROUP_BYTES_MAX, tensorRows } from '../models/row-groups.ts';
import { type Plan, planning, planRun, type TaskOrder } from './plan.ts';
import { FAR_VALUES } from './used-kernels.ts';

const sha256 = (bytes: Uint8Array): Uint8Array => createHash('sha256').update(bytes).digest();

/** A tensor whose bytes lie in several parts of one file, cut at any element row. */
const anyTensor: fc.Arbitrary<ModelTensor> = fc
  .record({
    columns: fc.constantFrom(32, 256, 2816, 1 << 20),
    rows: fc.integer({ min: 1, max: 3000 }),
    experts: fc.integer({ min: 1, max: 5 }),
    dtype: fc.constantFrom('BF16' as const, 'F32' as const),
    parts: fc.integer({ min: 1, max: 4 }),
  })
  .map(({ columns, rows, experts, dtype, parts }) => {
    const bytes = columns * rows * experts * sourceDtypes[dtype];
    const cuts = Array.from(
      { length: parts + 1 },
      (_, i) => Math.floor((bytes * i) / parts / 4) * 4,
    );
    cuts[parts] = bytes;
    return {
      name: 'blk.0.ffn_up_exps.weight',
      shape: [columns, rows, experts],
      keepF32: false,
      source: {
        kind: 'checkpoint',
        dtype,
        parts: cuts.slice(1).map((end, i) => ({
          name: `part ${i}`,
          dtype,
          shape: [],
          file: `shard-${i % 2}.safetensors`,
          offset: 8 + (cuts[i] ?? 0),
          bytes: end - (cuts[i] ?? 0),
        })),
      },
    };
  });

// Goal: no row is lost, made twice or cut across experts, and the ranges are the parts in order.
test('row groups cover every row once, inside one slice, from the right bytes', async () => {
  await fc.assert(
    fc.property(anyTensor, (tensor) => {
      const { columns, rowsPerSlice, slices } = tensorRows(tensor.shape);
      let row = 0;
      let byte = 0;
      for (const group of cutRowGroups(tensor)) {
        expect(group.rowStart).toBe(row);
        const slice = Math.floor(row / rowsPerSlice);
        expect(Math.floor((row + group.rows - 1) / rowsPerSlice)).toBe(slice);
        expect(group.sourceBytes <= ROW_GROUP_BYTES_MAX || group.rows === 1).toBe(true);
        for (const range of group.ranges) {
          expect(range.offset).toBe(8 + byte);
          byte += range.bytes;
        }
        row += group.rows;
      }
      expect(row).toBe(rowsPerSlice * slices);
      expect(byte).toBe(
        columns *
          row *
          (tensor.source.kind === 'checkpoint' ? rowBytes(tensor.source.dtype, 1) : 4),
      );
    }),
    { numRuns: sampleCount(60, 15) },
  );
});

function planOf(
  types: readonly BlockTypeName[],
  fileDigest = 'aa',
  more: Partial<Parameters<typeof planRun>[0]> = {},
): Plan {
  const shape = [256, 40, 3];
  const tensors: ModelTensor[] = [
    {
      name: 'rope_freqs.weight',
      shape: [64],
      keepF32: true,
      source: { kind: 'generated', values: new Float32Array(64).fill(1) },
    },
    {
      name: 'blk.0.ffn_up_exps.weight',
      shape,
      keepF32: false,
      source: {
        kind: 'checkpoint',
        dtype: 'BF16',
        parts: [
          { name: 'x', dtype: 'BF16', shape: [3, 40, 256], file: 'm', offset: 100, bytes: 61440 },
        ],
      },
    },
  ];
  return planRun({
    ...more,
    tensors,
    sha256,
    fileDigests: new Map([['m', fileDigest]]),
    outputs: types.map((type) => {
      const placed = [
        { name: 'rope_freqs.weight', shape: [64], type: 'F32' as const },
        { name: 'blk.0.ffn_up_exps.weight', shape, type },
      ];
      return {
        file: `${type}.gguf`,
        layout: layoutGguf({ metadata: [], tensors: placed }),
        types: new Map(placed.map((tensor) => [tensor.name, tensor.type])),
      };
    }),
  });
}

/** The byte ranges, neighbours made one. */
function joined(pieces: Iterable<{ offset: number; bytes: number }>): number[][] {
  const ranges: number[][] = [];
  for (const { offset, bytes } of pieces) {
    const last = ranges.at(-1);
    if (last?.[1] === offset) last[1] = offset + bytes;
    else ranges.push([offset, offset + bytes]);
  }
  return ranges;
}

test('a sketch has the tasks and offsets of the plan, and no ids', () => {
  const sizesOf = ({ tasks, outputs, sourceBytes }: Plan) => ({
    tasks: tasks.map(({ group, memoryBytes }) => ({ group, memoryBytes })),
    outputs: outputs.map(({ extents }) => extents.map(({ unit, ...place }) => place)),
    sourceBytes,
  });
  const types = ['Q4_K', 'Q8_0'] as const;
  const [plan, sketch] = [planOf(types), planOf(types, 'aa', { sketch: 'tasks' })];
  expect(sizesOf(sketch)).toEqual(sizesOf(plan));
  expect(sketch.tasks.flatMap(({ extents }) => extents.map(({ unit }) => unit)).join('')).toBe('');
  const coarse = planOf(types, 'aa', { sketch: 'tensors' });
  expect([coarse.tasks.length, coarse.sourceBytes]).toEqual([2, plan.sourceBytes]);
});

test('the extents of an output fill its tensors without gap or overlap', () => {
  const plan = planOf(['Q4_K', 'Q8_0']);
  for (const output of plan.outputs) {
    expect(joined(output.extents)).toEqual(joined(output.layout.tensors));
  }
});

/** Two tensors that the outputs have in another order than the source. */
function crossedPlan(order?: TaskOrder): Plan {
  const shape = [1 << 20, 9];
  const tensorAt = (name: string, offset: number): ModelTensor => ({
    ...{ name, shape, keepF32: false },
    source: {
      kind: 'checkpoint',
      dtype: 'BF16',
      parts: [{ name, dtype: 'BF16', shape: [9, 1 << 20], file: 'm', offset, bytes: 18 << 20 }],
    },
  });
  const tensors = [tensorAt('late', 0), tensorAt('early', 18 << 20)];
  const placed = ['early', 'late'].map((name) => ({ name, shape, type: 'Q8_0' as const }));
  const types = new Map(placed.map(({ name, type }) => [name, type]));
  const layout = layoutGguf({ metadata: [], tensors: placed });
  const outputs = [{ file: 'a.gguf', layout, types }];
  const fileDigests = new Map([['m', 'aa']]);
  return planRun({ tensors, sha256, fileDigests, outputs, ...(order && { order }) });
}

test('tasks are in output order, or in source order on request', () => {
  const outputs = crossedPlan();
  expect(outputs.tasks.length).toBeGreaterThan(4);
  expect(outputs.outputs[0]?.extents.map(({ task }) => task)).toEqual([...outputs.tasks.keys()]);
  const source = crossedPlan('source');
  const places = source.tasks.map(({ group }) => group.ranges[0]?.offset ?? -1);
  expect(places).toEqual([...places].sort((a, b) => a - b));
  // What is made, and where it goes, is the same.
  expect(source.outputs[0]?.id).toEqual(outputs.outputs[0]?.id);
});

test('a type that two outputs want is made once and placed twice', () => {
  const plan = planOf(['Q4_K', 'Q8_0']);
  expect(plan.tasks).toHaveLength(4);
  const [shared] = plan.tasks[0]?.extents ?? [];
  expect(shared?.type).toBe('F32');
  expect(shared?.placements.map(({ output }) => output)).toEqual([0, 1]);
  expect(plan.sourceBytes).toBe(61440);
});

// Goal: ids name content. The same unit has the same id beside other outputs; another source,
// row, type or contract does not.
test('a unit id depends on its inputs and its parameters, and on nothing else', () => {
  const ids = (plan: Plan): string[] =>
    plan.tasks.flatMap(({ extents }) => extents.map(({ unit }) => unit));
  const both = ids(planOf(['Q4_K', 'Q8_0']));
  const alone = ids(planOf(['Q4_K']));
  const other = ids(planOf(['Q4_K'], 'bb'));
  expect(new Set(both).size).toBe(both.length);
  expect(alone.every((id) => both.includes(id))).toBe(true);
  // Only the generated tensor does not depend on the file.
  expect(other.filter((id) => alone.includes(id))).toEqual([alone[0]]);
  expect(alone[0]).toMatch(/^[0-9a-f]{64}$/);
});

test('an output records the self-test of far values only if its blocks may have any', () => {
  const listKernels = (least: number) => {
    const weights = new Float32Array(3 * 256).fill(1);
    weights[700] = least;
    const digests = [0, 1, 2].map((slice) => sha256(new Uint8Array([slice])));
    const importance = new Map([['blk.0.ffn_up_exps.weight', { weights, digests }]]);
    const selfTests = {
      types: { Q4_K: '01'.repeat(32), Q6_K: '02'.repeat(32), [FAR_VALUES]: 'ab'.repeat(32) },
    };
    const { outputs } = planOf(['Q4_K', 'Q6_K'], 'aa', { importance, selfTests });
    return outputs.map(({ arithmetic }) => arithmetic);
  };
  const [usual, faint] = [listKernels(0.01), listKernels(0)];
  expect(faint[0]).not.toBe(usual[0]);
  expect(faint[1]).toBe(usual[1]);
});

test('the down projection of an expert with massive activations stays unrefined', () => {
  const refinedOf = (name: string, largest: number): (boolean | undefined)[][] => {
    const shape = [256, 1, 2];
    const part = { name, dtype: 'BF16', shape, file: 'm', offset: 0, bytes: 1024 } as const;
    const source = { kind: 'checkpoint', dtype: 'BF16', parts: [part] } as const;
    const weights = new Float32Array(512).fill(1).fill(largest, 300, 301);
    const digests = [1, 2].map((byte) => new Uint8Array(32).fill(byte));
    const output = {
      layout: layoutGguf({ metadata: [], tensors: [{ name, shape, type: 'Q4_K' }] }),
      types: new Map([[name, 'Q4_K' as const]]),
      isRefined: true,
    };
    const { tasks, outputs } = planRun({
      ...{ sha256, fileDigests: new Map([['m', 'aa']]) },
      gramOf: () => ({ digest: new Uint8Array(32), heads: undefined }),
      tensors: [{ name, shape, keepF32: false, source }],
      importance: new Map([[name, { weights, digests }]]),
      outputs: [{ ...output, file: 'one.gguf' }],
    });
    const made = tasks.flatMap(({ extents }) => [...extents]);
    return outputs.map(({ extents }) =>
      extents.map(({ unit }) => made.find((extent) => extent.unit === unit)?.isRefined),
    );
  };
  const all = [true, true];
  expect(refinedOf('blk.0.ffn_down_exps.weight', 1e6)).toEqual([[true, undefined]]);
  expect(refinedOf('blk.0.ffn_down_exps.weight', 1e4)).toEqual([all]);
  expect(refinedOf('blk.0.ffn_up_exps.weight', 1e6)).toEqual([all]);
});

test('the rows of an extent are whole blocks of its type', () => {
  const plan = planOf(['Q6_K']);
  for (const { extents, group, columns } of plan.tasks) {
    for (const { type, bytes } of extents) expect(bytes).toBe(group.rows * rowBytes(type, columns));
  }
});

test('planning lets the event loop run, however many tensors there are', async () => {
  const [sample] = await fc.sample(anyTensor, { seed: 1, numRuns: 1 });
  const tensors = Array.from({ length: 500 }, (_, layer) => ({
    ...(sample as ModelTensor),
    name: `blk.${layer}.ffn_up.weight`,
    shape: [32, 1],
  }));
  const type = 'Q8_0' as const;
  const layout = layoutGguf({ metadata: [], tensors: tensors.map((each) => ({ ...each, type })) });
  const types = new Map(tensors.map(({ name }) => [name, type]));
  // Each digest takes a millisecond of this clock.
  let [nowMs, pausedMs, longestMs] = [0, 0, 0];
  const request = {
    ...{ tensors, outputs: [{ file: 'model.gguf', layout, types }] },
    fileDigests: new Map([0, 1].map((shard) => [`shard-${shard}.safetensors`, 'ab'])),
    sha256: (bytes: Uint8Array): Uint8Array => {
      longestMs = Math.max(longestMs, ++nowMs - pausedMs);
      return sha256(bytes);
    },
  };
  const after = (_: number, work: () => void): void => {
    pausedMs = nowMs;
    work();
  };
  const plan = await inTurns(planning(request), { now: () => nowMs, after });
  expect(nowMs).toBeGreaterThan(500);
  expect(longestMs).toBeLessThan(100);
  expect(plan).toEqual(planRun(request));
});
