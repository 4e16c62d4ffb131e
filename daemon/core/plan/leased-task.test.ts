import { createHash } from 'node:crypto';
import * as fc from 'fast-check';
import { assert, expect, test } from 'vitest';
import { encodePeerMessage, mostOf } from '../../../proto/peer/peer-codec.ts';
import {
  FRAGMENT_BYTES,
  type LeasedTask,
  type SourcePiece,
} from '../../../proto/peer/peer-messages.ts';
import { layoutGguf } from '../gguf/layout.ts';
import { numberBytes } from '../importance/weights.ts';
import type { ModelTensor } from '../models/family.ts';
import type { TaskExtentIndex } from './extent-list.ts';
import { batchTasks, listInlineVectors } from './lease-batches.ts';
import { BadLease, describeTask, leaseOf, readLease } from './leased-task.ts';
import { type Plan, planRun, type Task } from './plan.ts';

const sha256 = (bytes: Uint8Array): Uint8Array => createHash('sha256').update(bytes).digest();

/** Experts of two parts in different files, with importance, in two types. */
function samplePlan(columns: number, rows: number, slices: number): Plan {
  const bytes = columns * rows * slices * 2;
  const half = Math.floor(bytes / 4) * 2;
  const part = (file: string, offset: number, length: number) => ({
    ...{ name: file, dtype: 'BF16' as const, shape: [length / 2] },
    ...{ file, offset, bytes: length },
  });
  const tensor: ModelTensor = {
    name: 'blk.3.ffn_up_exps.weight',
    shape: [columns, rows, slices],
    keepF32: false,
    source: {
      kind: 'checkpoint',
      dtype: 'BF16',
      parts: [part('a.safetensors', 64, half), part('b.safetensors', 0, bytes - half)],
    },
  };
  const outputs = (['Q4_K', 'Q8_0'] as const).map((type) => ({
    file: `${type}.gguf`,
    types: new Map([[tensor.name, type]]),
    layout: layoutGguf({
      metadata: [],
      tensors: [{ name: tensor.name, shape: tensor.shape, type }],
    }),
  }));
  const weights = new Float32Array(columns * slices).fill(1);
  const digests = Array.from({ length: slices }, (_, slice) => sha256(new Uint8Array([slice])));
  return planRun({
    tensors: [tensor],
    outputs,
    fileDigests: new Map([
      ['a.safetensors', 'aa'.repeat(32)],
      ['b.safetensors', 'bb'.repeat(32)],
    ]),
    importance: new Map([[tensor.name, { weights, digests }]]),
    sha256,
  });
}

// No piece is longer than a fragment.
const fragments = Array.from({ length: 8 }, () => [new Uint8Array(32)]);
const terms = { run: '0'.repeat(32), sources: ['p'], assemblers: ['q'] };

const send = (plan: Plan, task: number, extents: readonly number[]): LeasedTask =>
  describeTask(plan, { task, extents: extents as TaskExtentIndex[] }, fragments);

function receive(leased: LeasedTask): Task {
  const [task] = readLease(leaseOf([leased], terms), sha256);
  assert(task !== undefined, 'the lease has a task');
  return task;
}

test('a lease lists no more output holders than a message allows', () => {
  const assemblers = Array.from(
    { length: 2 * mostOf('Lease', 'assemblers') },
    (_, index) => `peer ${index}`,
  );
  const lease = leaseOf([send(samplePlan(256, 4, 1), 0, [0])], { ...terms, assemblers });
  expect(lease.assemblers).toEqual(assemblers.slice(0, mostOf('Lease', 'assemblers')));
});

test('a lease read on another machine is the same task, unit by unit', async () => {
  await fc.assert(
    fc.property(
      fc.integer({ min: 1, max: 4 }),
      fc.integer({ min: 1, max: 40 }),
      fc.integer({ min: 1, max: 3 }),
      (blocks, rows, slices) => {
        const plan = samplePlan(blocks * 256, rows, slices);
        plan.tasks.forEach((task, index) => {
          const all = task.extents.map((_, extent) => extent);
          for (const wanted of [all, all.slice(0, 1), all.slice(1)]) {
            const read = receive(send(plan, index, wanted));
            expect(read.extents.map(({ unit }) => unit)).toEqual(
              wanted.map((extent) => task.extents[extent]?.unit),
            );
            expect(read.group).toEqual(task.group);
            expect(read.columns).toBe(task.columns);
          }
        });
      },
    ),
    { numRuns: 60 },
  );
});

test('a lease for a bias with permuted heads round-trips', () => {
  const part = {
    name: 'b',
    dtype: 'BF16',
    shape: [64],
    file: 'a.safetensors',
    offset: 64,
  } as const;
  const tensor: ModelTensor = {
    ...{ name: 'blk.3.attn_q.bias', shape: [64], keepF32: true, headRows: 32 },
    source: { kind: 'checkpoint', dtype: 'BF16', parts: [{ ...part, bytes: 128 }] },
  };
  const plan = planRun({
    tensors: [tensor],
    outputs: [
      {
        file: 'x.gguf',
        types: new Map([[tensor.name, 'F32']]),
        layout: layoutGguf({ metadata: [], tensors: [{ ...tensor, type: 'F32' }] }),
      },
    ],
    fileDigests: new Map([[part.file, 'aa'.repeat(32)]]),
    sha256,
  });
  const read = receive(send(plan, 0, [0]));
  expect(read).toMatchObject({ columns: 1, group: { rows: 64 }, tensor: { headRows: 32 } });
  expect(read.extents.map(({ unit }) => unit)).toEqual(
    plan.tasks[0]?.extents.map(({ unit }) => unit),
  );
});

test('importance is requested only if the blocks depend on it', () => {
  const plan = samplePlan(256, 4, 1);
  expect(send(plan, 0, [0]).importance).toEqual(plan.tasks[0]?.importance?.digest);
  expect(send(plan, 0, [1]).importance).toBeUndefined();
});

test('a lease for FP8 weights round-trips with the scale factors of each row group', () => {
  const range = { file: 'a.safetensors', offset: 64, bytes: 8 };
  const shape = [4096, 3000];
  const part = { ...range, name: 'w', dtype: 'F8_E4M3', shape: [3000, 4096], bytes: 3000 * 4096 };
  const factors = { ...range, offset: 2 ** 30, bytes: 24 * 32 * 2 };
  const scaling = { type: 'BF16', rows: 128, columns: 128, factors: [factors] } as const;
  const tensor: ModelTensor = {
    ...{ name: 'blk.0.ffn_up.weight', shape, keepF32: false },
    source: { kind: 'checkpoint', dtype: 'BF16', parts: [part], scaling },
  };
  const plan = planRun({
    tensors: [tensor],
    outputs: [
      {
        file: 'x.gguf',
        types: new Map([[tensor.name, 'Q4_K']]),
        layout: layoutGguf({ metadata: [], tensors: [{ ...tensor, type: 'Q4_K' }] }),
      },
    ],
    fileDigests: new Map([[part.file, 'aa'.repeat(32)]]),
    sha256,
  });
  expect(plan.tasks.map(({ group }) => group.ranges.at(-1))).toEqual([factors, factors, factors]);
  for (const [index, task] of plan.tasks.entries()) {
    const fragmentsOf = ({ bytes }: { readonly bytes: number }): Uint8Array[] =>
      Array.from({ length: Math.ceil(bytes / FRAGMENT_BYTES) }, () => new Uint8Array(32));
    const wanted = { task: index, extents: [0 as TaskExtentIndex] };
    const sent = describeTask(plan, wanted, task.group.ranges.map(fragmentsOf));
    const read = receive(sent);
    expect(read.group).toEqual(task.group);
    expect(read.extents.map(({ unit }) => unit)).toEqual(task.extents.map(({ unit }) => unit));
    const other = { ...scaling, rows: 64 };
    expect(() => receive({ ...sent, scaling: other })).toThrow(BadLease);
  }
});

const lease = (changes: Partial<LeasedTask>): LeasedTask => ({
  ...send(samplePlan(256, 4, 2), 1, [0, 1]),
  ...changes,
});
const changed = (change: (piece: SourcePiece) => Partial<SourcePiece>): Partial<LeasedTask> => ({
  pieces: lease({}).pieces.map((piece) => ({ ...piece, ...change(piece) })),
});
const swapped = lease({}).extents.map((extent, at, extents) => ({
  ...extent,
  unit: extents[1 - at]?.unit ?? '',
}));
const longer = lease({}).extents.map((extent) => ({ ...extent, bytes: extent.bytes + 1 }));

test.each<[string, Partial<LeasedTask>]>([
  ['another tensor under the same ids', { tensor: 'blk.4.ffn_up_exps.weight' }],
  ['other rows under the same ids', { rowStart: 0 }],
  ['other weights under the same ids', { importance: new Uint8Array(32) }],
  ['rows beyond the tensor', { rowStart: 8 }],
  ['rows of two experts', { rowStart: 2, rows: 4 }],
  ['no shape', { shape: [] }],
  ['no rows', { rows: 0 }],
  ['an unknown type', { element: 'toString' }],
  ['rows that are not whole blocks', { element: 'Q4_K', shape: [100, 4, 2] }],
  ['fewer source bytes than the rows have', { pieces: [] }],
  ['a fragment too few', changed(() => ({ fragments: [] }))],
  [
    'a fragment too many',
    changed(({ fragments }) => ({ fragments: [...fragments, ...fragments] })),
  ],
  ['a piece that ends above 2^53', changed(() => ({ offset: Number.MAX_SAFE_INTEGER }))],
  ['no extents', { extents: [] }],
  ['an extent of the wrong length', { extents: longer }],
  ['the id of another unit', { extents: swapped }],
  ['more source bytes than a row group may have', { shape: [2 ** 30, 4, 2] }],
])('rejects a lease with %s', (_, changes) => {
  expect(() => receive(lease(changes))).toThrow(BadLease);
});

test('the limits on memory apply to all tasks of a lease together', () => {
  const large = lease(changed(() => ({ bytes: 9 * FRAGMENT_BYTES })));
  const read = (tasks: LeasedTask[]) => () => readLease(leaseOf(tasks, terms), sha256);
  expect(read(new Array(8).fill(large))).toThrow('too many source bytes');
  expect(read([])).toThrow('no tasks');
});

test.each([
  { experts: 'Granite 3.1', columns: 1024, rows: 512, sizes: [8, 2] },
  { experts: 'Qwen3 30B', columns: 2048, rows: 768, sizes: [2, 2, 2, 2, 2] },
  { experts: 'few rows and long vectors', columns: 3072, rows: 4, sizes: [4, 4, 2] },
])('experts of $experts share leases that fit in a frame', ({ columns, rows, sizes }) => {
  const plan = samplePlan(columns, rows, 10);
  const wanted = plan.tasks.map(({ extents }, task) => ({ task, extents: [...extents.keys()] }));
  const batches = batchTasks(plan, wanted);
  expect(batches.flat()).toEqual(wanted);
  expect(batches.map(({ length }) => length)).toEqual(sizes);
  for (const batch of batches) {
    const tasks = batch.map((each) => describeTask(plan, each, fragments));
    const inline = batch.flatMap(({ task }) => plan.tasks[task] ?? []).flatMap(listInlineVectors);
    const vectors = inline.map(({ values }) => numberBytes(values));
    const request = { ...leaseOf(tasks, terms), inline: { vectors } };
    expect(() => encodePeerMessage({ kind: 'call', id: 1, request })).not.toThrow();
  }
});
