/**
 * Goal: no block is uploaded twice, quick ones not at all, and only bytes with the delivered digest are written.
 * Method: two outputs in memory, whose extents are single bytes.
 */

import { createHash } from 'node:crypto';
import { expect, test } from 'vitest';
import type { Task } from '../../core/plan/plan.ts';
import type { TaskRunner } from '../quantize/task-runner.ts';
import type { Progress } from '../shared/progress.ts';
import { type CollectedOutput, MissingBlocks } from './missing-blocks.ts';
import type { Senders } from './senders.ts';

const [SHARED, QUICK, SLOW] = [1, 2, 3];
const FILES = [
  [SHARED, QUICK],
  [SHARED, SLOW],
];
const extentAt = (output: number, extent: number) => ({
  bytes: 1,
  placements: [{ output, extent }],
});
const TASKS = [
  { extents: [{ type: 'Q4_K', isRefined: true, ...extentAt(0, 0) }] },
  {
    extents: [
      { type: 'Q8_0', ...extentAt(0, 1) },
      { type: 'IQ2_S', ...extentAt(1, 1) },
    ],
  },
] as unknown as Task[];

const hashByte = (byte: number): Buffer =>
  createHash('sha256').update(Uint8Array.of(byte)).digest();

function openOutput(file: readonly number[], index: number, written: number[]): CollectedOutput {
  const assembler = {
    output: { extents: file.map((_, offset) => ({ offset, bytes: 1 })) },
    heldDigest: () => undefined,
    write: async (extent: number, [byte = 0]: Uint8Array) => {
      written[extent] = byte;
    },
  };
  const delivered = {
    sha256: `${index}`,
    extents: file.map((byte) => hashByte(byte).toString('hex')),
  };
  return { assembler, delivered } as unknown as CollectedOutput;
}

/** @param remake computes the quick extent on the coordinator. @returns the bytes that were uploaded */
async function collect(remake?: () => number): Promise<number[]> {
  const written = FILES.map((): number[] => []);
  const outputs = FILES.map((file, at) => openOutput(file, at, written[at] ?? []));
  const uploaded: number[] = [];
  const readAll: Senders['readAll'] = async (parts, use) => {
    for (const part of parts) {
      const byte = FILES[Number(part.fileDigest)]?.[part.offset] ?? 0;
      uploaded.push(byte);
      await use(part, Uint8Array.of(byte));
    }
  };
  const senders = { readAll } as Senders;
  const missing = new MissingBlocks(outputs, { add: () => undefined } as unknown as Progress);
  if (remake !== undefined) {
    const run: TaskRunner['run'] = (_task, wanted, _source, _signal, keep) => {
      const byte = remake();
      return keep(
        wanted.map((extent) => ({ extent, bytes: Uint8Array.of(byte), digest: hashByte(byte) })),
      );
    };
    await missing.pullAndRemake(senders, {
      tasks: TASKS,
      runner: { run } as TaskRunner,
      source: { read: async () => undefined },
      drain: new AbortController().signal,
    });
  }
  await missing.pull(senders);
  expect(written).toEqual(FILES);
  return uploaded;
}

test('uploads a block once, however many outputs have it', async () => {
  expect(await collect()).toEqual([SHARED, QUICK, SLOW]);
});

test('does not upload a block that the coordinator makes quickly', async () => {
  expect(await collect(() => QUICK)).toEqual([SHARED, SLOW]);
});

test('uploads that block after all if the hub fails or sends wrong rows', async () => {
  const fail = (): never => {
    throw new Error('the hub is down');
  };
  expect(await collect(fail)).toEqual([SHARED, SLOW, QUICK]);
  expect(await collect(() => 9)).toEqual([SHARED, SLOW, QUICK]);
});
