/** Goal: a file counts as verified only if every download of each of its segments had the right bytes. */

import { createHash } from 'node:crypto';
import { expect, test } from 'vitest';
import { hashInPieces } from '../../../cluster-tests/support/hub/chain-hash.ts';
import type { Segment } from '../../core/run/segments.ts';
import type { PartialFiles } from '../../ports/index.ts';
import { SegmentProof, WrongSegment } from './segment-proof.ts';

const CONTENT = Uint8Array.from({ length: 300 }, (_, at) => at);
const segmentAt = (offset: number): Segment => ({
  file: 'model',
  offset,
  bytes: 100,
  readers: new Set(),
});
const [first, second, third] = [segmentAt(0), segmentAt(100), segmentAt(200)];
const { signal } = new AbortController();

/**
 * Uses the second segment before the hash reaches it, hashes the file, and uses it in another sweep.
 * @returns the downloads of that segment that had been made when the proof failed
 */
async function stream(wrongDownloads: readonly number[]): Promise<number | 'verified'> {
  let download = 1;
  const hashSegment: PartialFiles['hashSegment'] = async ({ offset, bytes }, state) => {
    const served = wrongDownloads.includes(download) ? CONTENT.with(150, 0) : CONTENT;
    return hashInPieces(state, served.subarray(offset, offset + bytes), []);
  };
  const proof = new SegmentProof({
    source: { digest: async () => createHash('sha256').update(CONTENT).digest('hex') },
    partial: {} as PartialFiles,
    store: {
      hashSegment,
      deleteSegment: async () => void download++,
      fetchSegments: async () => {},
    },
    segments: new Map([['model', [first, second, third]]]),
    record: { id: '', layout: '', files: [] },
  });
  try {
    await proof.check(second, signal);
    await proof.delete(second);
    for (const segment of [first, second, third]) await proof.extend(segment, signal);
    await proof.delete(second);
    await proof.check(second, signal);
  } catch (error) {
    expect(error).toBeInstanceOf(WrongSegment);
    expect(proof.unverified).toEqual(download === 3 ? [] : ['model']);
    return download;
  }
  expect(proof.unverified).toEqual([]);
  return 'verified';
}

test('correct segments are verified in any order of use', async () => {
  expect(await stream([])).toBe('verified');
});

test.each([
  ['that was used but not hashed', [1], 2],
  ['that was hashed but not used', [2], 2],
  ['in every download', [1, 2, 3], 2],
  ['in a later sweep', [3], 3],
])('a wrong byte %s is detected', async (_, wrongDownloads, failed) => {
  expect(await stream(wrongDownloads)).toBe(failed);
});
