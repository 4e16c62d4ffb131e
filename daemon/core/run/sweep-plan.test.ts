/**
 * Goal: in any layout, a sweep has each window's bytes when it runs, hashes every file in order, and stays within its space.
 * Method: random layouts, whose transfers are replayed on a model of the disk; and the layouts of published checkpoints.
 */

import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import type { SourceRange } from '../checkpoint/checkpoint.ts';
import { contains, endOf, totalBytes } from './byte-ranges.ts';
import { cutIntoPieces, cutSegments, type Segment } from './segments.ts';
import { planSweep, type SweepPlan, type SweepRequest, type Transfer } from './sweep-plan.ts';

const MIB = 2 ** 20;
const HEADER_BYTES = 100;

/** @param layout for each file, the windows that read each of its tensors of 1 MiB */
function describeSweep(
  layout: readonly (readonly number[])[][],
  options?: Partial<SweepRequest>,
): SweepRequest {
  const windows = Array.from({ length: 1 + Math.max(0, ...layout.flat(2)) }, (_, from) => {
    return { from, to: from + 1, tensors: [], ranges: [] as SourceRange[] };
  });
  const files = layout.map((tensors, index) => {
    const file = `shard-${index}`;
    for (const [at, readers] of tensors.entries()) {
      const range = { file, offset: HEADER_BYTES + at * MIB, bytes: MIB };
      for (const reader of readers) windows[reader]?.ranges.push(range);
    }
    return { file, bytes: HEADER_BYTES + tensors.length * MIB };
  });
  const segments = cutSegments(windows, files);
  const space = { spaceBytes: Infinity, keptBytes: 0 };
  return {
    segments,
    windows,
    prefetches: false,
    stored: new Set(),
    hashed: new Map(),
    pooled: new Set(),
    ...space,
    ...options,
  };
}

/** Checks each transfer, and the plan's own figures. */
function replay(request: SweepRequest): SweepPlan {
  const { segments, windows, prefetches } = request;
  const plan = planSweep(request);
  const [disk, checked] = [new Set(request.stored), new Set<Segment>()];
  const hashedTo = (file: string) =>
    totalBytes(segments.get(file)?.slice(0, request.hashed.get(file) ?? 0) ?? []);
  const positions = new Map([...segments.keys()].map((file) => [file, hashedTo(file)]));
  const seen = { peakBytes: totalBytes([...disk]), downloadBytes: 0 };
  const apply = (kind: Transfer['kind'], segment: Segment): void => {
    if (kind !== 'download') expect(disk.has(segment)).toBe(true);
    else if (!disk.has(segment)) seen.downloadBytes += segment.bytes;
    disk.add(segment);
    seen.peakBytes = Math.max(seen.peakBytes, totalBytes([...disk]));
    if (kind === 'check') checked.add(segment);
    if (kind === 'delete') for (const set of [disk, checked]) set.delete(segment);
    if (kind !== 'hash') return;
    expect(segment.offset).toBe(positions.get(segment.file));
    positions.set(segment.file, endOf(segment));
  };
  const isReady = (step: number) =>
    (windows[step]?.ranges ?? []).every((range) =>
      [...checked].some((each) => contains(each, range)),
    );
  for (const [step, transfers] of [...plan.steps, plan.ending].entries()) {
    for (const { kind, segments: own } of transfers) {
      for (const segment of own) apply(kind, segment);
      if (prefetches && step < windows.length) expect(isReady(step - 1)).toBe(true);
    }
    expect(isReady(step)).toBe(true);
    const readLater = windows
      .slice(step + 1)
      .flatMap(({ ranges }) => ranges.map(({ file }) => file));
    const begun = [
      ...request.hashed.keys(),
      ...(windows[step]?.ranges ?? []).map(({ file }) => file),
    ];
    for (const file of begun.filter((each) => !readLater.includes(each)))
      expect(positions.get(file)).toBe(totalBytes(segments.get(file) ?? []));
  }
  expect(plan).toMatchObject(seen);
  expect(totalBytes([...disk])).toBeLessThanOrEqual(request.keptBytes);
  return plan;
}

const layouts = fc.array(fc.array(fc.uniqueArray(fc.nat(7), { maxLength: 2 }), { minLength: 1 }), {
  minLength: 1,
  maxLength: 3,
});

test('a sweep exceeds its space only as far as its windows must', async () => {
  await fc.assert(
    fc.property(layouts, fc.boolean(), fc.nat(12), fc.nat(6), (layout, prefetches, space, kept) => {
      const least = replay(describeSweep(layout, { prefetches, spaceBytes: 0 }));
      const request = describeSweep(layout, {
        prefetches,
        spaceBytes: space * MIB,
        keptBytes: kept * MIB,
      });
      const { stored, hashed, peakBytes } = replay(request);
      const second = replay({ ...request, stored, hashed, keptBytes: 0 });
      expect(Math.max(peakBytes, second.peakBytes)).toBeLessThanOrEqual(
        Math.max(space * MIB, least.peakBytes),
      );
    }),
  );
});

test('with space for the whole shards that are in use, every byte is downloaded once', async () => {
  await fc.assert(
    fc.property(layouts, (layout) => {
      const bytesAt = (step: number): number =>
        layout
          .filter((file) => Math.min(...file.flat()) <= step && step <= Math.max(...file.flat()))
          .reduce((sum, file) => sum + HEADER_BYTES + file.length * MIB, 0);
      const request = describeSweep(layout, {
        spaceBytes: Math.max(0, ...layout.flat(2).map(bytesAt)),
      });
      expect(replay(request).downloadBytes).toBe(totalBytes([...request.segments.values()].flat()));
    }),
  );
});

test('a resumed sweep finishes every hash that was begun, also without windows', async () => {
  await fc.assert(
    fc.property(layouts, fc.nat(8), fc.nat(5), (layout, done, count) => {
      const { segments, windows, ...request } = describeSweep(layout, { prefetches: true });
      const hashed = new Map([...segments].map(([file, own]) => [file, count % own.length]));
      const stored = new Set([...segments.values()].flat().filter((_, at) => at % 3 === 1));
      replay({ ...request, segments, windows: windows.slice(done), hashed, stored });
    }),
  );
});

const inNameOrder = (length: number): number[][] =>
  Array.from({ length }, (_, layer) => `${layer}.`)
    .sort()
    .map((name) => [Number(name)]);

function countLayers(request: SweepRequest) {
  const { peakBytes, downloadBytes } = replay(request);
  return { stored: Math.floor(peakBytes / MIB), downloaded: Math.floor(downloadBytes / MIB) };
}

test('30 layers in name order keep 8 for the hash, or download them again', () => {
  const layout = [inNameOrder(30)];
  expect(countLayers(describeSweep(layout))).toEqual({ stored: 9, downloaded: 30 });
  expect(countLayers(describeSweep(layout, { spaceBytes: 0 }))).toEqual({
    stored: 2,
    downloaded: 38,
  });
});

test('an lm_head at the start of a file is hashed early, so the layers need not wait for it', () => {
  expect(countLayers(describeSweep([[[9], ...inNameOrder(9)]]))).toEqual({
    stored: 2,
    downloaded: 10,
  });
});

test('the second sweep does not download the layers that the first has kept', () => {
  const request = describeSweep([inNameOrder(30)], { keptBytes: 5 * MIB });
  const { stored, hashed } = replay(request);
  expect(countLayers({ ...request, stored, hashed, keptBytes: 0 })).toEqual({
    stored: 5,
    downloaded: 25,
  });
});

test('segments that workers keep are downloaded once, and need space only for one window', () => {
  const request = describeSweep([inNameOrder(30)], { spaceBytes: 0 });
  const all = [...request.segments.values()].flat();
  const pooled = new Set(all.filter(({ readers }) => readers.size > 0));
  const { stored, hashed, downloadBytes, peakBytes } = planSweep({ ...request, pooled });
  expect([downloadBytes, peakBytes]).toEqual([totalBytes(all), HEADER_BYTES + MIB]);
  expect(planSweep({ ...request, pooled, stored, hashed }).downloadBytes).toBe(0);
});

test('the pieces of a segment cover it exactly, even if row groups overlap or leave gaps', () => {
  const at = (offset: number, bytes: number) => ({ file: 'shard', offset, bytes });
  const wanted = [at(0, 10), at(10, 20), at(10, 20), at(20, 20), at(50, 5), at(58, 5)];
  expect(cutIntoPieces(at(10, 50), wanted)).toEqual([at(10, 20), at(30, 20), at(50, 5), at(55, 5)]);
});
