/** Hashes pieces of a file without the addon, for tests that open a hub themselves. */

import { readFile } from 'node:fs/promises';
import type { FileHasher } from '../../../daemon/adapters/disk/direct-hash.ts';
import { firstState } from '../../../daemon/core/plan/file-segments.ts';
import { hashInPieces } from './chain-hash.ts';

export const hashPieces: FileHasher['sha256Pieces'] = async ({ path, offset, pieces, chain }) => {
  const end = pieces.reduce((sum, bytes) => sum + bytes, offset);
  return hashInPieces(chain ?? firstState(), (await readFile(path)).subarray(offset, end), pieces);
};
