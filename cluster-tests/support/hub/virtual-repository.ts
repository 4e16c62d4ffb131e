/** Serves a virtual checkpoint in any layout, with the real SHA-256 of each shard. */

import { createHash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import { root } from '../built.ts';
import type { Layout } from '../checkpoints/layouts.ts';
import {
  layOut,
  readChunks,
  type VirtualCheckpoint,
  type VirtualShard,
} from '../checkpoints/virtual.ts';
import {
  generatedRepository,
  memoryRepository,
  type Repository,
  repositoryOf,
} from './repository.ts';

// Hashing 50 GB takes minutes, so the digests of large shards are cached.
const CACHE = join(root, 'build/shard-digests');
const CACHED_BYTES_MIN = 1e9;
const SAMPLE_BYTES = 1 << 16;

export async function virtualRepository(
  name: string,
  checkpoint: VirtualCheckpoint,
  layout: Layout,
): Promise<Repository> {
  const { smallFiles, shards } = layOut(checkpoint, layout);
  const hashed = await Promise.all(
    shards.map(async (shard) => ({ ...shard, sha256: await findDigest(shard) })),
  );
  const files = [...memoryRepository(smallFiles).files, ...generatedRepository(hashed).files];
  return repositoryOf(files, { name });
}

async function findDigest(shard: VirtualShard): Promise<string> {
  if (shard.bytes < CACHED_BYTES_MIN) return await hash(readChunks(shard));
  // Another seed, shape, order or generator changes how some part ends.
  const samples = shard.parts.map(({ bytes, read }) =>
    read(Math.max(0, bytes - SAMPLE_BYTES), Math.min(bytes, SAMPLE_BYTES)),
  );
  const file = join(CACHE, await hash(samples));
  if (!existsSync(file)) {
    await mkdir(CACHE, { recursive: true });
    await writeFile(file, await hash(readChunks(shard)));
  }
  return await readFile(file, 'utf8');
}

async function hash(chunks: Iterable<Uint8Array>): Promise<string> {
  const sha256 = createHash('sha256');
  for (const chunk of chunks) {
    sha256.update(chunk);
    await setImmediate();
  }
  return sha256.digest('hex');
}
