/** Goal: a piece that the hub does not send comes from the coordinator, except on a guest. */

import { expect, test } from 'vitest';
import { sha256 } from '../../../cluster-tests/simulator/sha256.ts';
import type { FragmentStore } from '../../ports/index.ts';
import { OriginPieces, type PieceHasher } from './origin-pieces.ts';

const ORIGIN = { hubUrl: 'http://hub', repository: 'org/name', commit: 'cd'.repeat(20) };
const PIECE = { file: 'a', fileDigest: 'ab'.repeat(32), offset: 0, bytes: 8 };

test.each([
  { isGuest: false, ways: ['hub', 'coordinator', 'coordinator'] },
  { isGuest: true, ways: ['hub', 'hub'] },
])(
  'after a failed download, only non-guests fall back to the coordinator (guest: $isGuest)',
  async ({ isGuest, ways }) => {
    const asked: string[] = [];
    const read = async (): Promise<void> => {
      if (asked.push('hub') === 1) throw new Error('it pauses');
    };
    const store = { path: () => '', read: async () => false, put: async () => undefined };
    const pieces = new OriginPieces({
      ...{ sha256, openOrigin: async () => ({ read }), isGuest: () => isGuest },
      store: store as unknown as FragmentStore,
      hasher: { sha256: async (bytes) => sha256(bytes) } as PieceHasher,
      clock: { now: () => 0, after: () => () => undefined },
    });
    const detour = async (): Promise<void> => void asked.push('coordinator');
    const { signal } = new AbortController();
    const provide = () => pieces.provide('', ORIGIN, PIECE, new Uint8Array(8), detour, signal);
    await provide().catch(() => undefined);
    await provide();
    expect(asked).toEqual(ways);
  },
);
