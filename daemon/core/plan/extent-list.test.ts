import { expect, expectTypeOf, test } from 'vitest';
import {
  type OutputExtentIndex,
  type OutputExtents,
  outputExtentIndex,
  type TaskExtentIndex,
  type TaskExtents,
} from './extent-list.ts';

// Goal: the type check refuses one kind of index where the other is meant. It is what runs these lines.
test('task and output extent indexes are incompatible types', () => {
  expectTypeOf<TaskExtentIndex>().not.toExtend<OutputExtentIndex>();
  expectTypeOf<OutputExtentIndex>().not.toExtend<TaskExtentIndex>();
  expectTypeOf<number>().not.toExtend<TaskExtentIndex>();
  expectTypeOf<OutputExtentIndex>().not.toExtend<keyof TaskExtents<string>>();
  expectTypeOf<TaskExtentIndex>().not.toExtend<keyof OutputExtents<string>>();
});

test('an untrusted extent index is accepted only if it is in range', () => {
  expect([0, 2, 3, 2 ** 32 - 1].map((run) => outputExtentIndex(run, 3))).toEqual([
    0,
    2,
    undefined,
    undefined,
  ]);
});
