/** Goal: damage to a slice is noticed, whether on the keeper's disk or on the way. */

import { createHash } from 'node:crypto';
import { expect, test } from 'vitest';
import type { FragmentStore, Network } from '../../ports/index.ts';
import { pullSlice, readSlice } from './fragment-slices.ts';

const sha256 = (bytes: Uint8Array): Uint8Array => createHash('sha256').update(bytes).digest();
const piece = Uint8Array.from({ length: 200 }, (_, at) => at);
const wanted = {
  run: 'run',
  key: new Uint8Array(32),
  fragmentOffset: 100,
  fragmentBytes: 100,
  fragmentDigest: sha256(piece.subarray(100)),
  start: 90,
};

function transfer(length: number, stored = piece, deliver = (reply: Uint8Array) => reply) {
  const readPart: FragmentStore['readPart'] = async (_run, _key, offset, into) => {
    into.set(stored.subarray(offset, offset + into.length));
    return true;
  };
  const kernels = { sha256: async (bytes: Uint8Array) => sha256(bytes) };
  const pull: Network['pull'] = async (_peers, blob, into) => {
    const reply =
      blob.kind === 'slice' && (await readSlice({ store: { readPart }, kernels, sha256 }, blob));
    if (!reply) throw new Error('refused');
    into.set(deliver(reply));
  };
  const { signal } = new AbortController();
  return pullSlice({ network: { pull }, sha256 }, 'keeper', wanted, length, signal);
}

test('returns the requested bytes, up to the end of the fragment', async () => {
  expect([...(await transfer(3))]).toEqual([190, 191, 192]);
  expect(await transfer(10)).toEqual(piece.subarray(190));
  await expect(transfer(11)).rejects.toThrow('refused');
});

test('the keeper refuses a fragment that has changed on its disk', async () => {
  await expect(transfer(3, piece.with(191, 0))).rejects.toThrow('refused');
});

test('rejects a slice that was damaged on the way', async () => {
  await expect(transfer(3, piece, (reply) => reply.with(-1, 0))).rejects.toThrow('digest');
});
