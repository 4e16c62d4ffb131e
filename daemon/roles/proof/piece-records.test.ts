import { createHash } from 'node:crypto';
import { expect, test } from 'vitest';
import type { DurableFiles } from '../../ports/index.ts';
import { PieceRecords } from './piece-records.ts';

const sha256 = (bytes: Uint8Array): Uint8Array => createHash('sha256').update(bytes).digest();

// Goal: whoever has waited for the records knows that all of them are on the disk. Method: the disk is
// full when they are written by themselves, and has space again when somebody waits for them.
test('records that failed to be written are included in the next write', async () => {
  const files = new Map<string, Uint8Array>();
  let isFull = false;
  const disk: DurableFiles = {
    list: async () => [...files.keys()],
    read: async (name) => files.get(name),
    write: async (name, bytes) => {
      if (isFull) throw new Error('no room');
      files.set(name, bytes);
    },
    remove: async (name) => void files.delete(name),
    drop: async () => files.clear(),
  };
  let writeDue: () => void = () => undefined;
  const clock = {
    now: () => 0,
    after: (_: number, work: () => void) => {
      writeDue = work;
      return () => undefined;
    },
  };
  const pieceAt = (offset: number) => ({ fileDigest: 'ab'.repeat(32), offset, bytes: 10 });
  const fragments = [sha256(new Uint8Array(1))];
  const records = await PieceRecords.open(disk, sha256, clock);

  isFull = true;
  records.add(pieceAt(0), fragments, 'a');
  writeDue();
  records.add(pieceAt(10), fragments, 'b');
  await expect(records.write()).rejects.toThrow('no room');
  isFull = false;
  await records.write();

  const read = await PieceRecords.open(disk, sha256, clock);
  expect(read.get(pieceAt(0))?.holders).toEqual(['a']);
  expect(read.get(pieceAt(10))?.holders).toEqual(['b']);
  await records.write();
  expect(files.size).toBe(1);
});
