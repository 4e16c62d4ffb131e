import { createHash } from 'node:crypto';
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import {
  downloadRecord,
  journalHead,
  journalRecords,
  readExtentJournal,
  type StoredExtent,
} from './extent-journal.ts';

const sha256 = (bytes: Uint8Array): Uint8Array => createHash('sha256').update(bytes).digest();
const id = sha256(Uint8Array.of(1));
const EXTENTS = 50;

const anyExtents = fc.array(
  fc.record({
    extent: fc.integer({ min: 0, max: EXTENTS - 1 }),
    digest: fc.uint8Array({ minLength: 32, maxLength: 32 }),
  }),
);

function journalOf(extents: readonly { extent: number; digest: Uint8Array }[]): Uint8Array {
  const records = journalRecords(sha256, extents as readonly StoredExtent[]);
  return Uint8Array.from([...journalHead(sha256, id, EXTENTS), ...records]);
}

test('records are read back, and the last record of an extent counts', async () => {
  await fc.assert(
    fc.property(anyExtents, (extents) => {
      const bytes = journalOf(extents);
      const journal = readExtentJournal(sha256, bytes, id, EXTENTS);
      expect(journal?.wholeBytes).toBe(bytes.length);
      expect(journal?.extents).toEqual(
        new Map(extents.map(({ extent, digest }) => [extent, digest])),
      );
    }),
  );
});

// Goal: a crash while appending costs the torn record and nothing before it.
test('a truncated journal keeps its complete records', () => {
  const extents = [4, 9, 2].map((extent) => ({
    extent,
    digest: Uint8Array.from(sha256(Uint8Array.of(extent))),
  }));
  const bytes = journalOf(extents);
  const head = journalHead(sha256, id, EXTENTS).length;
  const record = (bytes.length - head) / 3;
  for (let length = 0; length <= bytes.length; length++) {
    const journal = readExtentJournal(sha256, bytes.subarray(0, length), id, EXTENTS);
    if (length < head) expect(journal).toBeUndefined();
    else expect(journal?.extents.size).toBe(Math.floor((length - head) / record));
  }
});

test('the journal header records the kernels if they differ from those of 0.1.0', () => {
  const stored = { extent: 7, digest: Uint8Array.from(sha256(id)) } as unknown as StoredExtent;
  const arithmetic = 'ab'.repeat(32);
  const head = journalHead(sha256, id, EXTENTS, arithmetic);
  const bytes = Uint8Array.from([...head, ...journalRecords(sha256, [stored])]);
  const journal = readExtentJournal(sha256, bytes, id, EXTENTS);
  expect(journal).toMatchObject({ arithmetic, wholeBytes: bytes.length });
  expect([...(journal?.extents.keys() ?? [])]).toEqual([7]);
  // Torn there, it has no blocks that another version could take for its own.
  const torn = readExtentJournal(sha256, bytes.subarray(0, head.length - 1), id, EXTENTS);
  expect(torn).toMatchObject({ arithmetic: undefined, extents: new Map() });
  expect(readExtentJournal(sha256, journalOf([]), id, EXTENTS)?.arithmetic).toBeUndefined();
});

test('reading stops at a flipped bit, and the journal of another output is not accepted', () => {
  const bytes = journalOf(
    [3, 1].map((extent) => ({ extent, digest: Uint8Array.from(sha256(Uint8Array.of(extent))) })),
  );
  const flipped = bytes.slice();
  flipped[journalHead(sha256, id, EXTENTS).length + 10] = (flipped[58] ?? 0) ^ 0x10;
  expect(readExtentJournal(sha256, flipped, id, EXTENTS)?.extents.size).toBe(0);
  expect(readExtentJournal(sha256, bytes, sha256(id), EXTENTS)).toBeUndefined();
  expect(readExtentJournal(sha256, bytes, id, EXTENTS + 1)).toBeUndefined();
});

test('unverified extents count only for the run that continues their download', () => {
  const [download, other] = ['ab'.repeat(32), 'cd'.repeat(32)];
  const stored = journalOf([{ extent: 3, digest: id }]);
  const marked = Uint8Array.from([...stored, ...downloadRecord(sha256, download)]);
  const read = (bytes: Uint8Array, continued?: string) =>
    readExtentJournal(sha256, bytes, id, EXTENTS, continued);
  expect(read(marked, download)).toMatchObject({ extents: { size: 1 }, isUnverified: true });
  const empty = { extents: { size: 0 }, isUnverified: false, wholeBytes: journalOf([]).length };
  expect(read(marked, other)).toMatchObject(empty);
  expect(read(marked)).toMatchObject(empty);
  const verified = Uint8Array.from([...marked, ...downloadRecord(sha256, undefined)]);
  expect(read(verified)).toMatchObject({ extents: { size: 1 }, isUnverified: false });
});
