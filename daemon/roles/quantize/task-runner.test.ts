/** Goal: tasks that are made ahead give the same blocks, read the source once and stay within memory. */

import { createHash } from 'node:crypto';
import { afterAll, expect, test } from 'vitest';
import { addonPath } from '../../../cluster-tests/support/built.ts';
import { loadKernels } from '../../adapters/native/kernels.ts';
import type { BlockTypeName } from '../../core/gguf/block-types.ts';
import { layoutGguf } from '../../core/gguf/layout.ts';
import { planRun } from '../../core/plan/plan.ts';
import { TaskRunner } from './task-runner.ts';

const kernels = loadKernels({ addonPath, threads: 2 });
afterAll(() => {
  kernels.close();
});

const sha256 = (bytes: Uint8Array): Uint8Array => createHash('sha256').update(bytes).digest();
const signal = new AbortController().signal;

const ROWS = 96;
const COLUMNS = 64;
const names = Array.from({ length: 12 }, (_, layer) => `blk.${layer}.attn_q.weight`);
const bytesOfOne = ROWS * COLUMNS * 2;
const content = new Uint8Array(names.length * bytesOfOne);
// BF16 of about one, none of them infinite.
for (let at = 0; at < content.length; at += 2) content.set([(at * 7) % 251, 0x3f], at);

const tensors = names.map((name, index) => {
  const shape = [COLUMNS, ROWS];
  const place = { file: 'w', offset: index * bytesOfOne, bytes: bytesOfOne };
  const part = { name, dtype: 'BF16', shape, ...place } as const;
  return {
    ...{ name, shape, keepF32: false },
    source: { kind: 'checkpoint' as const, dtype: 'BF16' as const, parts: [part] },
  };
});

function outputOf(type: BlockTypeName) {
  const layout = layoutGguf({ metadata: [], tensors: tensors.map((each) => ({ ...each, type })) });
  return { file: `${type}.gguf`, types: new Map(names.map((name) => [name, type])), layout };
}
const outputs = [outputOf('Q8_0'), outputOf('Q4_0')];
const fileDigests = new Map([['w', Buffer.from(sha256(content)).toString('hex')]]);
const plan = planRun({ tensors, outputs, fileDigests, sha256 });

const unhashed = planRun({ tensors, outputs, fileDigests: new Map([['w', 'not read']]), sha256 });
const source = {
  read: async (_: string, offset: number, into: Uint8Array) =>
    into.set(content.subarray(offset, offset + into.length)),
};

/** Of every second task only one extent is wanted. */
async function makeAll(runner: TaskRunner): Promise<unknown[]> {
  const all: unknown[] = [];
  for (const [index, task] of plan.tasks.entries()) {
    await runner.run(
      task,
      [...task.extents.keys()].slice(index % 2),
      source,
      signal,
      async (made) => {
        all.push(
          made.map(({ extent, bytes, digest, sum }) => [extent, sha256(bytes), digest, sum].join()),
        );
      },
    );
  }
  return all;
}

// The blocks of a task take 9984 bytes.
test.each([
  [12, 1e6, signal],
  [5, 2e5, signal],
  [0, 5e4, signal],
  [0, 1e6, AbortSignal.abort()],
])('precomputes %i tasks within %i bytes', async (count, memoryBytes, stop) => {
  const runner = new TaskRunner(kernels);
  await runner.runAhead(unhashed.tasks, source, { leasesMax: 2, memoryBytes }, stop);
  expect(runner.sourceBytesRead).toBe(count * bytesOfOne);
  expect(await makeAll(runner)).toEqual(await makeAll(new TaskRunner(kernels)));
  expect(runner.sourceBytesRead).toBe(content.length);
});

test('a task whose precomputation fails is computed on demand', async () => {
  const runner = new TaskRunner(kernels);
  const broken = { read: () => Promise.reject(new Error('unreadable')) };
  await runner.runAhead(unhashed.tasks, broken, { leasesMax: 2, memoryBytes: 1e6 }, signal);
  expect(await makeAll(runner)).toEqual(await makeAll(new TaskRunner(kernels)));
});
